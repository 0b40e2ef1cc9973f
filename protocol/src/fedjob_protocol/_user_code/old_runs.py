"""Read the clients' files that runs of 0.5.0 have left: in their folder, in the user's cache, and in the home."""

import hashlib
import json
import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from fedjob_protocol._runtime.user import compiled_code_folder

WORK_PREFIX: Final = ".fedjob-work"
"""The beginning of the names of temporary working folders."""
PARENT: Final = "__parent__"
"""The placeholder for ``..`` among a client's files."""


def old_outputs(home: Path) -> set[Path]:
    """Return the unchanged outputs that such runs have put into the home. Each may hold one client's data."""
    outputs = set()
    with suppress(OSError):
        for line in (home / ".fedjob-outputs").read_bytes().splitlines():
            with suppress(OSError, TypeError, ValueError):  # the file is gone, or a kill has cut the line
                name, version, _ = json.loads(line)
                path = Path(os.path.normpath(home / name))
                if version is None or _version(path) == version:  # a folder has no version
                    outputs.add(path)
    for path in sorted(outputs, reverse=True):  # a folder comes after its content
        if path.is_dir() and not outputs.issuperset(path.iterdir()):
            outputs.remove(path)
    return outputs


def killed_folders(run: Path) -> list[Path]:
    """Return the working folders of a killed run, which consist of links and the clients' files."""
    digest = hashlib.sha256(os.fsencode(run.resolve())).hexdigest()[:16]
    return [*run.glob(WORK_PREFIX), *compiled_code_folder(os.environ, "work").glob(f"{WORK_PREFIX}-{digest}-*")]


def collect_files(kept: Path, home: Path) -> None:
    """Bring the clients' files of a killed run to ``kept``, where a stopped one has them, and make them independent."""
    for work in killed_folders(kept.parent):
        for client in work.glob("clients/*"):
            for folder, subfolders, files in os.walk(client):
                for file in (Path(folder, name) for name in (*subfolders, *files)):
                    source = home.anchor / file.relative_to(client)
                    parts = [
                        PARENT if part == os.pardir else part for part in Path(os.path.relpath(source, home)).parts
                    ]
                    if _is_clients(file, source):
                        (target := kept.joinpath(client.name, *parts)).parent.mkdir(parents=True, exist_ok=True)
                        shutil.move(file, target)
        shutil.rmtree(work)
    for file in list(kept.rglob("*")):
        if file.name.startswith(WORK_PREFIX):
            file.unlink()
        elif not file.is_symlink() and file.is_file() and file.stat().st_nlink > 1:  # its other name is in the home
            Path(shutil.copy2(file, file.with_name(WORK_PREFIX))).replace(file)


def _is_clients(file: Path, source: Path) -> bool:
    if file.is_symlink():
        return not os.readlink(file).startswith("/./")  # noqa: PTH115 - Path would drop this mark of links to inputs
    is_copy = source.is_file() and (file.suffix == ".py" or _version(file) == _version(source))
    return file.is_file() and not is_copy and "__pycache__" not in file.parts


def _version(path: Path) -> list[int]:
    status = path.lstat()
    return [status.st_size, status.st_mtime_ns]
