"""The record of the files that clients have left in and around a project's folder.

Such an output may hold one client's data, so no later client may take it for an input. The record is a file in the
home, with a line of JSON for each output. Lines are only appended, so runs side by side need no lock. A file that has
changed since its line was written is the user's own.
"""

import json
import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

RECORD_FILE: Final = ".fedjob-outputs"


def read_outputs(home: Path) -> dict[Path, str]:
    """Return the writer of each output. A folder counts if a run has created it, and all in it are outputs."""
    try:
        lines = (home / RECORD_FILE).read_bytes().splitlines()
    except OSError:
        return {}
    outputs: dict[Path, str] = {}
    for line in lines:
        with suppress(OSError, TypeError, ValueError):  # the file is gone, or a kill has cut the line
            name, version, writer = json.loads(line)
            path = Path(os.path.normpath(home / name))
            if _version(path) == version:
                outputs[path] = writer
    for path in sorted(outputs, reverse=True):  # a folder comes after its content
        with suppress(OSError):
            if _version(path) is None and any(entry not in outputs for entry in path.iterdir()):
                del outputs[path]
    return outputs


def record_output(home: Path, path: Path, writer: str, *, like: Path | None = None) -> None:
    """Record a file, or one that is about to be a copy of ``like``; raise `OSError`."""
    name = os.path.relpath(path, home) if path.anchor == home.anchor else str(path)
    line = json.dumps([name, _version(like or path), writer])
    with (home / RECORD_FILE).open("a", encoding="ascii") as record:
        record.write(f"{line}\n")


def place_output(home: Path, file: Path, target: Path, writer: str) -> None:
    """Make a client's file or empty folder appear at ``target``, in place of what is there; raise `OSError`."""
    is_folder = _version(file) is None
    folder = target if is_folder else target.parent
    for missing in reversed([path for path in (folder, *folder.parents) if not path.exists()]):
        record_output(home, missing, writer, like=home)
        missing.mkdir(exist_ok=True)
    if is_folder:
        return
    record_output(home, target, writer, like=file)  # first, so that no other job ever sees it as an input
    target.unlink(missing_ok=True)
    try:
        os.link(file, target, follow_symlinks=False)
    except OSError:
        shutil.copy2(file, target, follow_symlinks=False)
    record_output(home, target, writer)  # another file system may round the time, and readers look again


def _version(path: Path) -> list[int] | None:
    status = path.lstat()
    return None if stat.S_ISDIR(status.st_mode) else [status.st_size, status.st_mtime_ns]
