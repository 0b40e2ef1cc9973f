"""Write the file of ``fedjob init``. Even ``--force`` replaces only a manifest, so a slip cannot destroy data."""

from pathlib import Path
from typing import Final

from fedjob._errors import UsageError, file_errors
from fedjob_operator._api.v1alpha1 import KIND

_HEAD_BYTES: Final = 1 << 20


def check_new_manifest(file: Path, advice_for_data: str, *, force: bool = False) -> Path:
    """Return the absolute folder of a manifest to write; raise `UsageError` if there is none, or the file must stay.

    ``advice_for_data`` is shown for an existing file that looks like data.
    """
    may_replace = force and is_replaceable(file)
    if file.exists() and not may_replace:
        advice = "name a new one, as in `fedjob init other.yaml …`, or remove it"
        if is_replaceable(file):
            advice += ", or replace it with --force"
        elif file.suffix.lower() not in (".yaml", ".yml", ".json"):
            advice = advice_for_data
        if force:
            advice += " (--force replaces only a manifest)"
        raise UsageError(f"{file} already exists; {advice}")
    if not (folder := file.parent.resolve()).is_dir():
        raise UsageError(f"there is no folder {file.parent}; create it first")
    return folder


def is_replaceable(file: Path) -> bool:
    """Return whether a file is a manifest.

    If the user forgets ``--table`` in ``fedjob init --table north.csv``, the file to write is the site's data.
    """
    if not file.is_file():
        return False
    with file_errors(file), file.open("rb") as stream:
        return KIND.encode() in stream.read(_HEAD_BYTES)


def write_manifest(file: Path, text: str, *, force: bool) -> None:
    """Write a file that `check_new_manifest` has accepted."""
    with file_errors(file), file.open("w" if force else "x", encoding="utf-8") as stream:
        stream.write(text)
