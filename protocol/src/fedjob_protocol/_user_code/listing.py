"""List what belongs in a copy of a job's folder, and refuse a folder that is too large.

All names are relative to the *home*, the folder in which the job's relative paths start. They may begin with ``..``.
"""

import glob
import json
import os
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from fedjob_protocol._user_code.old_runs import WORK_PREFIX, old_outputs

COPIES_FOLDER: Final = "client-files"
"""The subfolder of a run, or of a site's job, that holds the copies."""
MAX_FILES: Final = 20_000
MAX_BYTES: Final = 1_100_000_000
"""Both leave room for the largest commit that `git_tree` accepts."""
MAX_DATA_FILES: Final = 1_000
MAX_DATA_BYTES: Final = 100_000_000
"""A process's own data are copied up to these limits, and linked beyond them."""
_RUN_MARKERS: Final = (
    ("lock", "job.json"),
    ("lock", "logs"),
    ("lock", "aggregator"),
    ("aggregator", "job.json"),  # Windows deletes a lock when it is released
    ("aggregator", "logs", "run"),
)
PRIVATE_MARKERS: Final = ("serve/lock", "party.key", "_federation/site.json", "_used_rows.sqlite", "_fingerprints")
"""Files by which the folder of a hub and the state folder of a site are known."""
_TOOLS: Final = frozenset(
    {".git", ".ipynb_checkpoints", "__pycache__", "node_modules", "site-packages"}
    | {".mypy_cache", ".pytest_cache", ".ruff_cache"}
)


class TooLargeError(OSError):
    """A folder is too large to copy."""


class Entry(NamedTuple):
    """A file or folder of a copy."""

    name: str
    is_folder: bool
    is_input: bool
    """True if it is only read, so that a link can stand for it."""
    size: int = 0
    """The bytes to copy."""
    is_link: bool = False
    """True for an input that is a symbolic link to a folder."""


def is_environment(path: str | Path) -> bool:
    """Return whether a path is a Python environment, or the folder of Git or another tool."""
    return os.path.basename(path) in _TOOLS or _has(path, "pyvenv.cfg", "conda-meta")


def is_run(folder: str | Path) -> bool:
    """Return whether a folder is that of a run or a server. The user may have a file with any one of their names."""
    return any(all(_has(folder, name) for name in names) for names in _RUN_MARKERS)


def matches(home: Path, patterns: Iterable[str]) -> list[str]:
    """Return the existing paths for some names or patterns. A pattern finds nothing in environments and runs."""

    @cache
    def is_searched(name: str) -> bool:
        if os.path.basename(name) in ("", os.curdir, os.pardir):
            return True
        return not _is_left_out(os.path.join(home, name)) and is_searched(os.path.dirname(name))

    names = []
    for pattern in patterns:
        if _has(home, pattern):
            names.append(pattern)
        else:
            found = map(os.path.normpath, glob.glob(pattern, root_dir=home, recursive=True))
            names += [name for name in found if is_searched(name if (home / name).is_dir() else os.path.dirname(name))]
    return names


def names_of(home: Path, paths: Iterable[str], within: Sequence[Path] | None = None) -> list[str]:
    """Return the names of the paths that exist. With ``within``, an absolute path counts only in these folders."""
    names = set()
    for path in paths:
        real = Path(os.path.realpath(os.path.dirname(path)), os.path.basename(path)) if os.path.isabs(path) else None
        if _has(home, path) and (real is None or within is None or any(map(real.is_relative_to, within))):
            with suppress(ValueError):  # it is on another drive of Windows
                names.add(os.path.relpath(real or home / path, home))
    return sorted(names)


def listing(
    home: Path, *, code: Sequence[str], inputs: Sequence[str], own_data: Sequence[str], left_out: Sequence[str]
) -> list[Entry]:
    """Return the entries of a copy, each folder before its content.

    Args:
        home: The resolved home.
        code: The names of further folders to copy.
        inputs: The names of what does not count for the limits, and is linked.
        own_data: Those of the inputs that the code may write into. They are copied if they are small.
        left_out: The names of what is missing from the copy, unless it is an input.

    Raises:
        TooLargeError: The files other than the inputs exceed a limit.
    """
    folders = [os.curdir, *code]
    skipped = {*folders, *inputs, *left_out, *(os.path.relpath(path, home) for path in old_outputs(home))}
    copied = (entry for name in dict.fromkeys(folders) if name not in inputs for entry in _tree(home, name, skipped))
    entries = list(islice(copied, 10 * MAX_FILES))  # these suffice to name the large folders
    _check_size(home, entries)
    others = {*inputs, *folders}
    small = _small(home, own_data, others)
    linked = [entry for name in inputs for entry in _tree(home, name, others, is_input=name not in small)]
    links = tuple(f"{entry.name}{os.sep}" for entry in linked if entry.is_link)  # a link brings all that is below it
    return entries + [entry for entry in linked if not entry.name.startswith(links)]


def _small(home: Path, names: Sequence[str], skipped: set[str]) -> list[str]:
    """Return names whose files are together within the limits for data."""
    small = []
    sizes: list[int] = []
    for name in names:
        together = sizes + [entry.size for entry in islice(_tree(home, name, skipped), MAX_DATA_FILES + 1)]
        if len(together) <= MAX_DATA_FILES and sum(together) <= MAX_DATA_BYTES:
            small.append(name)
            sizes = together
    return small


def _tree(
    home: Path, name: str, skipped: set[str], *, is_input: bool = False, above: tuple[str, ...] = ()
) -> Iterator[Entry]:
    """Yield a file, or a folder and its content. The user's links are followed, except among the inputs."""
    path = os.path.normpath(os.path.join(home, name))
    with suppress(OSError):  # the user's code could not read it either
        is_file = os.path.isfile(path)
        if is_file or (is_input and os.path.islink(path)):
            yield Entry(name, is_folder=False, is_input=is_input, size=os.path.getsize(path), is_link=not is_file)
            return
        real = os.path.realpath(path)
        if any(Path(folder).is_relative_to(real) for folder in above):  # the link leads in a circle
            return
        children = sorted(os.scandir(path), key=lambda child: child.name)
        yield Entry(name, is_folder=True, is_input=is_input)
        for child in children:
            below = child.name if name == os.curdir else f"{name}{os.sep}{child.name}"
            if name.endswith(os.pardir) and home.is_relative_to(child.path):  # it leads back to the home
                below = os.path.relpath(child, home)
            if below in skipped or child.name in _TOOLS:
                continue
            with suppress(OSError):  # a broken link must not hide the files after it
                if child.is_file():
                    yield Entry(below, is_folder=False, is_input=is_input, size=0 if is_input else child.stat().st_size)
                elif child.is_dir() and not _is_left_out(child.path):
                    yield from _tree(home, below, skipped, is_input=is_input, above=(*above, real))


def _is_left_out(folder: str) -> bool:
    """Return whether a folder is an environment, or that of a run, a server, a hub, a site's state or a trial."""
    if is_environment(folder) or os.path.basename(folder).startswith((COPIES_FOLDER, WORK_PREFIX)):
        return True
    return _has(folder, *PRIVATE_MARKERS) or is_run(folder)


def _has(folder: str | Path, *names: str) -> bool:
    return any(os.path.lexists(os.path.join(folder, name)) for name in names)


def _check_size(home: Path, entries: Sequence[Entry]) -> None:
    files = Counter[str]()
    sizes = Counter[str]()
    for entry in entries:
        parts = entry.name.split(os.sep)
        top = "/".join(parts[: parts.count(os.pardir) + 1])
        files[top] += 1
        sizes[top] += entry.size
    large = []
    for counts, limit in ((files, MAX_FILES), (sizes, MAX_BYTES)):
        total = counts.total()
        for top, count in counts.most_common():
            if total <= limit:
                break
            total -= count
            large.append(top)
    if large:
        found = f"over {MAX_FILES:,} files" if files.total() > MAX_FILES else f"{sizes.total() // 10**6:,} MB"
        names = list(dict.fromkeys(large))
        if len(names) > 5:
            names = list(dict.fromkeys(f"*{Path(name).suffix}" if Path(name).suffix else name for name in names))[:5]
        raise TooLargeError(
            f"each process gets a copy of {home}, which has {found}; the limits are {MAX_FILES:,} files and "
            f"{MAX_BYTES // 10**6} MB. Move what the job does not need, or list what it only reads: "
            f"inputs: {json.dumps(names, ensure_ascii=False)}"
        )
