"""Hash the source files behind a trainer or an algorithm, without running them.

Imports are followed in the text, so the result does not depend on what a process happens to have imported.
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

MAX_MODULES: Final = 500
_BUILT_IN: Final = frozenset({"fedjob", "fedjob_client", "fedjob_protocol", "fedjob_aggregator", "fedjob_operator"})
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})

_IMPORTED: Final[dict[Path, str]] = {}
"""By file: its digest before it was imported. Like `sys.modules`, this outlasts a member's job."""


class Sources(NamedTuple):
    """Modules by name."""

    digests: dict[str, str]
    stale: list[str]
    """Those that this process has imported from an earlier version of their file."""


def read_sources(entries: Iterable[str], folders: Sequence[Path] = ()) -> Sources:
    """Hash some modules, and all that they import from their package, from beside it, or from ``folders``."""
    pending, sources = list(entries), Sources({}, [])
    homes = {top: _homes(top) for top in (entry.partition(".")[0] for entry in pending)}
    shared = [*folders, *(home for each in homes.values() for home in each if home.name not in _INSTALLED)]
    seen = {""}
    while pending and len(sources.digests) < MAX_MODULES:
        name = pending.pop(0)
        if name in seen or (top := name.partition(".")[0]) in _BUILT_IN:
            continue
        seen.add(name)
        pending.append(parent := name.rpartition(".")[0])
        if top not in homes:
            homes[top] = [each for each in shared if any(os.access(each / at, os.F_OK) for at in (top, f"{top}.py"))]
        file, text = _read(name, homes[top])
        digest = sha256(text).hexdigest()
        if _is_stale(name):
            sources.stale.append(name)
        elif file is not None:
            _IMPORTED[file.resolve()] = digest
        if file is not None:
            sources.digests[name] = digest
            pending += _imports(text, name if file.stem == "__init__" else parent)
    return sources


def _is_stale(name: str) -> bool:
    imported = getattr(sys.modules.get(name), "__file__", None)
    if not isinstance(imported, str) or (file := Path(imported).resolve()) not in _IMPORTED:
        return False
    try:
        return sha256(_text(file)).hexdigest() != _IMPORTED[file]
    except OSError:
        return True


def _text(file: Path) -> bytes:
    return b"\n".join(file.read_bytes().removeprefix(BOM_UTF8).splitlines())


def _homes(top: str) -> list[Path]:
    """Return the folders that hold a top-level module or package."""
    try:
        spec = find_spec(top)
    except (ImportError, ValueError):
        return []
    places = (spec.submodule_search_locations or [spec.origin or ""]) if spec else []
    return [Path(place).parent for place in places if place]


def _read(name: str, folders: Iterable[Path]) -> tuple[Path | None, bytes]:
    path = name.replace(".", "/")
    for file in (folder / each for folder in folders for each in (f"{path}/__init__.py", f"{path}.py")):
        with suppress(OSError):
            return file, _text(file)
    return None, b""


@lru_cache(MAX_MODULES)
def _imports(text: bytes, package: str) -> tuple[str, ...]:
    """Return the names that may be modules. A mistake in the text is for the import to report."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return tuple(_names(ast.parse(text), package))
    except (SyntaxError, ValueError, RecursionError):
        return ()


def _names(node: ast.AST, package: str) -> Iterator[str]:
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        with suppress(ImportError):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)
    elif not isinstance(node, ast.expr):
        for child in ast.iter_child_nodes(node):
            yield from _names(child, package)
