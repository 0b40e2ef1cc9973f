"""The folder of a recorded part."""

import json
import shutil
from pathlib import Path

from tests.released.releases import PLACEHOLDER, replace_folder


def add_program(folder, name):
    """Copy a program into the record, where it stays as it was written against the release."""
    folder.mkdir(exist_ok=True)
    shutil.copy(Path(__file__).with_name("programs") / name, folder)


def finish(folder, expected):
    """Store the release's answers, and remove tokens and the paths of this machine."""
    (folder / "expected.json").write_text(json.dumps(expected, indent=1).replace(str(folder), PLACEHOLDER) + "\n")
    for name in ("runs", "run", "logs", "tokens", "__pycache__"):
        for path in list(folder.rglob(name)):
            shutil.rmtree(path)
    replace_folder(folder, str(folder), PLACEHOLDER)
