"""List what belongs in a copy of a job's folder, and refuse a folder that is too large.

Like a submitted bundle, a copy has the Python files and what the job declares. Any other file may be a cache that the
code has left while it ran alone, and would stand in for each client's data.

All names are relative to the *home*, the folder in which the job's relative paths start. They may begin with ``..``.
"""

import glob
import os
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from fedjob_protocol._user_code.old_runs import WORK_PREFIX, old_outputs

COPIES_FOLDER: Final = "client-files"
"""The subfolder of a run, or of a site's job, that holds the copies."""
MAX_FILES: Final = 200_000
"""The files among which the code is searched."""
MAX_BYTES: Final = 1_100_000_000
"""It leaves room for the largest commit that `git_tree` accepts."""
MAX_DATA_FILES: Final = 1_000
MAX_DATA_BYTES: Final = 100_000_000
"""Up to these limits, each process has its own copy of inputs. Larger ones are *shared*, and can only be read."""
_CODE_SUFFIXES: Final = (".py", *EXTENSION_SUFFIXES)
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
    is_shared: bool
    size: int = 0
    """The bytes to copy for each process."""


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
        return not is_left_out(os.path.join(home, name)) and is_searched(os.path.dirname(name))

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
    home: Path, *, code: Sequence[str], inputs: Sequence[Sequence[str]], left_out: Sequence[str], is_whole: bool
) -> list[Entry]:
    """Return the entries of a copy.

    Args:
        home: The resolved home.
        code: The names of further folders with code.
        inputs: The names of other files and folders, in lists that each count together for the limits of data.
        left_out: The names of what is missing from the copy, unless it is an input.
        is_whole: Also take the files that are no code, from the home and the folders of code.

    Raises:
        TooLargeError: The files other than the inputs exceed a limit.
    """
    folders = [os.curdir, *code]
    declared = [name for names in inputs for name in names]
    others = {*declared, *folders}
    skipped = {*others, *left_out, *(os.path.relpath(path, home) for path in old_outputs(home))}
    found = (entry for name in dict.fromkeys(folders) if name not in declared for entry in _tree(home, name, skipped))
    searched = list(islice(found, MAX_FILES + 1))
    entries = [entry for entry in searched if is_whole or (entry.name.endswith(_CODE_SUFFIXES) and not entry.is_folder)]
    _check_size(home, searched, entries)
    small = {name for names in inputs for name in _small(home, names, others)}
    return entries + [entry for name in declared for entry in _tree(home, name, others, is_shared=name not in small)]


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
    home: Path, name: str, skipped: set[str], *, is_shared: bool = False, above: tuple[str, ...] = ()
) -> Iterator[Entry]:
    """Yield a file, or a folder and its content. The user's links are followed."""
    path = os.path.normpath(os.path.join(home, name))
    with suppress(OSError):  # the user's code could not read it either
        if os.path.isfile(path):
            yield Entry(name, is_folder=False, is_shared=is_shared, size=os.path.getsize(path))
            return
        real = os.path.realpath(path)
        if any(Path(folder).is_relative_to(real) for folder in above):  # the link leads in a circle
            return
        children = sorted(os.scandir(path), key=lambda child: child.name)
        yield Entry(name, is_folder=True, is_shared=is_shared)
        for child in children:
            below = child.name if name == os.curdir else f"{name}{os.sep}{child.name}"
            if name.endswith(os.pardir) and home.is_relative_to(child.path):  # it leads back to the home
                below = os.path.relpath(child, home)
            if below in skipped or child.name in _TOOLS:
                continue
            with suppress(OSError):  # a broken link must not hide the files after it
                if child.is_file():
                    size = 0 if is_shared else child.stat().st_size
                    yield Entry(below, is_folder=False, is_shared=is_shared, size=size)
                elif child.is_dir() and not is_left_out(child.path):
                    yield from _tree(home, below, skipped, is_shared=is_shared, above=(*above, real))


def is_left_out(folder: str) -> bool:
    """Return whether a folder is an environment, or that of a run, a server, a hub, a site's state or a trial."""
    if is_environment(folder) or os.path.basename(folder).startswith((COPIES_FOLDER, WORK_PREFIX)):
        return True
    return _has(folder, *PRIVATE_MARKERS) or is_run(folder)


def _has(folder: str | Path, *names: str) -> bool:
    return any(os.path.lexists(os.path.join(folder, name)) for name in names)


def _check_size(home: Path, searched: Sequence[Entry], copied: Sequence[Entry]) -> None:
    size = sum(entry.size for entry in copied)
    if len(searched) > MAX_FILES or size > MAX_BYTES:
        found = f"{size // 10**6:,} MB of code" if size > MAX_BYTES else f"over {MAX_FILES:,} files"
        ((largest, _),) = Counter(entry.name.partition(os.sep)[0] for entry in searched).most_common(1)
        raise TooLargeError(
            f"each process gets a copy of the code in {home}, which has {found}; most files are in {largest}. "
            "Move what the job does not need, and list what it reads in `inputs`"
        )
