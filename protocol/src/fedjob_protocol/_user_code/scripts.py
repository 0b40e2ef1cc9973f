"""Find the file of a training script, so that checks, fingerprints and the client all mean the same one."""

import os
import re
import sys
from pathlib import Path

from fedjob_protocol._registry.references import SCRIPT_PATTERN


def find_script(reference: str, trainer_path: str | None = None) -> Path | None:
    """Return the absolute path of a script, from the first folder that has it.

    Args:
        reference: Its relative path.
        trainer_path: A folder, or several as in ``PYTHONPATH``. They come before those of the import path.
    """
    if not re.fullmatch(SCRIPT_PATTERN, reference):  # any other path could leave the folders
        return None
    path = trainer_path or ""
    folders = [path] if os.path.isdir(path) else path.split(os.pathsep)  # noqa: PTH112 - never raises
    files = (Path(folder, reference).absolute() for folder in (*folders, *sys.path) if folder)
    return next(filter(os.path.isfile, files), None)
