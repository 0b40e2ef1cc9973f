"""Hash the source files behind a user's trainer or algorithm, without running them.

A client does this before it imports a job's code, so that the job can tell whether all clients run the same version.
Imports are followed in the text, so the result does not depend on what a process happens to have imported. fedjob's own
packages and other installed libraries are left out. A *home* is a folder that holds a top-level module or package.
"""

import ast
import os
import sys
import warnings
from codecs import BOM_UTF8
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from hashlib import sha256
from importlib.util import find_spec, resolve_name
from pathlib import Path
from typing import Final, NamedTuple

from fedjob_protocol._packages import is_our_module

MAX_MODULES: Final = 500
_LIBRARY_FOLDERS: Final = frozenset({"site-packages", "dist-packages"})

_IMPORTED: Final[dict[Path, str]] = {}
"""The digest that each file had before it was imported. Like `sys.modules`, this outlasts a member's job."""


class Sources(NamedTuple):
    """The modules that were found, with the SHA-256 of each by its name."""

    digests: dict[str, str]
    stale: list[str]
    """The modules that this process has imported from an earlier version of their file."""


def code_folders(trainer_path: str | None) -> list[Path]:
    """Split a job's ``trainerPath``, which has the form of ``PYTHONPATH``."""
    return [Path(folder) for folder in (trainer_path or "").split(os.pathsep) if folder]


def top_level_name(module: str) -> str:
    """Return the first part of a dotted module name."""
    return module.partition(".")[0]


def read_sources(entries: Iterable[str], folders: Sequence[Path] = ()) -> Sources:
    """Hash the modules named in ``entries``, and all that they import from their package, beside it or ``folders``."""
    pending = list(entries)
    homes = {top: _homes(top) for top in map(top_level_name, pending)}
    user_folders = list(folders)
    for entry_homes in homes.values():
        user_folders += [home for home in entry_homes if home.name not in _LIBRARY_FOLDERS]
    return _follow(pending, homes, user_folders)


def read_script(file: Path, folders: Sequence[Path] = ()) -> Sources:
    """Hash a script, and all that it imports from beside it or from ``folders``.

    None of that can be stale, since a script starts in a new process.
    """
    try:
        text = _text(file)
    except OSError:  # its start reports that
        return Sources(digests={}, stale=[])
    user_folders = [folder for folder in (file.parent, *folders) if folder.name not in _LIBRARY_FOLDERS]
    imported = _follow(list(_imports(text, "")), {}, user_folders)
    return Sources(digests={"__main__": sha256(text).hexdigest(), **imported.digests}, stale=[])


def _follow(pending: list[str], homes: dict[str, list[Path]], user_folders: Sequence[Path]) -> Sources:
    """Hash the pending modules and their imports. A name without known ``homes`` is sought in the user's folders."""
    sources = Sources(digests={}, stale=[])
    seen = {""}  # the parent of a top-level module
    while pending and len(sources.digests) < MAX_MODULES:
        name = pending.pop(0)
        if name in seen or is_our_module(name):
            continue
        seen.add(name)
        parent, _, _ = name.rpartition(".")
        pending.append(parent)
        top = top_level_name(name)
        if top not in homes:
            homes[top] = [folder for folder in user_folders if _is_home(folder, top)]
        file, text = _read(name, homes[top])
        is_stale = _is_stale(name)
        if is_stale:
            sources.stale.append(name)
        if file is None:
            continue
        sources.digests[name] = sha256(text).hexdigest()
        if not is_stale:
            _IMPORTED[file.resolve()] = sources.digests[name]
        package = name if file.stem == "__init__" else parent
        pending += _imports(text, package)
    return sources


def _is_stale(name: str) -> bool:
    """Return whether a module's file has changed or vanished since this process imported it."""
    imported = getattr(sys.modules.get(name), "__file__", None)
    if not isinstance(imported, str):
        return False
    file = Path(imported).resolve()
    if file not in _IMPORTED:
        return False
    try:
        return sha256(_text(file)).hexdigest() != _IMPORTED[file]
    except OSError:
        return True


def _text(file: Path) -> bytes:
    """Read a file without the byte order mark and line endings that differ between systems."""
    return b"\n".join(file.read_bytes().removeprefix(BOM_UTF8).splitlines())


def _homes(top: str) -> list[Path]:
    """Return the folders that hold a top-level module or package."""
    try:
        spec = find_spec(top)
    except (ImportError, ValueError):
        return []
    if spec is None:
        return []
    places = spec.submodule_search_locations or [spec.origin or ""]
    return [Path(place).parent for place in places if place]


def _is_home(folder: Path, top: str) -> bool:
    return os.access(folder / top, os.F_OK) or os.access(folder / f"{top}.py", os.F_OK)


def _read(name: str, folders: Iterable[Path]) -> tuple[Path | None, bytes]:
    """Return the file and text of a module, from the first folder that has it."""
    path = name.replace(".", "/")
    for folder in folders:
        for file in (folder / f"{path}/__init__.py", folder / f"{path}.py"):
            with suppress(OSError):
                return file, _text(file)
    return None, b""


@lru_cache(MAX_MODULES)
def _imports(text: bytes, package: str) -> tuple[str, ...]:
    """Return the names that a source file imports: ``from a import b`` gives ``a.b``, which may be no module.

    A file with a syntax error gives none. Its real import will report the error.
    """
    try:
        with warnings.catch_warnings(action="ignore"):
            return tuple(_imported_names(ast.parse(text), package))
    except (SyntaxError, ValueError, RecursionError):
        return ()


def _imported_names(node: ast.AST, package: str) -> Iterator[str]:
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        with suppress(ImportError):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)
    elif not isinstance(node, ast.expr):  # an expression cannot contain an import statement
        for child in ast.iter_child_nodes(node):
            yield from _imported_names(child, package)
