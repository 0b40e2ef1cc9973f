"""Follow the imports of a job's code without running it, to find the files and the libraries that it needs.

Only these files are sent with a job. A site shows the libraries to the person who approves the code.
"""

import ast
import posixpath
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import PurePosixPath
from typing import Final

from typing_extensions import override

_IS_MAIN: Final = "__name__ == '__main__'"
_IMPORTERS: Final = ("import_module", "importlib.import_module", "__import__")
_Folders = tuple[str, ...]
"""Those in which an import searches, in order."""


class ImportCertainty(IntEnum):
    """Certainty that a module is imported."""

    OPTIONAL = 1
    """The importer handles its absence."""
    LIKELY = 2
    """The import is in a function, or under a condition."""
    CERTAIN = 3


@dataclass(frozen=True, slots=True)
class Imported:
    """All that some modules and scripts import. Paths are relative to the folder of the code."""

    sources: dict[str, bytes] = field(default_factory=dict)
    """The files of the code that they reach, and their own."""
    certain: set[str] = field(default_factory=set)
    """Those of the `sources` without which they cannot start."""
    libraries: dict[str, ImportCertainty] = field(default_factory=dict)
    """The absolute names for which the code has no file. The last part of one may be an attribute."""
    errors: dict[str, str] = field(default_factory=dict)
    """The reason for each of the `sources` that this Python cannot parse."""


def follow_imports(
    read: Callable[[str], bytes | None],
    modules: Iterable[str],
    scripts: Iterable[str],
    *,
    roots: Sequence[str] = (),
    further: Iterable[str] = (),
) -> Imported:
    """Walk the imports from some modules and scripts. A chain of imports is as certain as its least certain link.

    Args:
        read: Returns the content of a relative path, or ``None`` if the code has no such file.
        modules: Their names.
        scripts: Their paths.
        roots: Further folders from which modules are imported.
        further: The paths of Python files that may be imported or run.
    """
    found = Imported()
    visited: dict[tuple[str, _Folders], ImportCertainty] = {}
    pending = [(module, ("", *roots), ImportCertainty.CERTAIN) for module in modules]

    def exists(path: str) -> bool:
        return read(path) is not None

    def visit(path: str, folders: _Folders, certainty: ImportCertainty, *, is_main: bool = False) -> None:
        if visited.get((path, folders), 0) < certainty and (source := read(path)) is not None:
            visited[path, folders] = certainty
            imports = _parse(path, source, found, is_main=is_main)
            pending.extend((name, folders, min(certainty, link)) for name, link in imports)
            if certainty is ImportCertainty.CERTAIN:
                found.certain.add(path)

    for script in scripts:
        visit(script, (posixpath.dirname(script), "", *roots), ImportCertainty.CERTAIN, is_main=True)
    for path in further:
        folders = ("", *roots, posixpath.dirname(path))
        visit(path, folders, ImportCertainty.OPTIONAL, is_main=True)
        for package in PurePosixPath(path).parents[:-1]:
            visit(f"{package}/__init__.py", folders, ImportCertainty.OPTIONAL)
    while pending:
        name, folders, certainty = pending.pop()
        files = next(filter(None, (module_files(exists, name, folder) for folder in folders)), [])
        for path in files:
            visit(path, folders, certainty)
        if not files:
            found.libraries[name] = max(certainty, found.libraries.get(name, certainty))
    return found


def module_files(exists: Callable[[str], bool], name: str, place: str = "") -> list[str]:
    """Return the files below a folder that importing a name runs. A package wins over a module, as on import."""
    files = []
    for part in name.split("."):
        place = posixpath.join(place, part)
        if exists(f"{place}/__init__.py"):
            files.append(f"{place}/__init__.py")
        elif exists(f"{place}.py"):
            return [*files, f"{place}.py"]
    return files


def syntax_tree(source: bytes, name: str = "<unknown>") -> ast.Module:
    """Parse the user's code as `ast.parse` does, but leave the warnings to Python, which gives them when it runs."""
    with warnings.catch_warnings(action="ignore"):
        return ast.parse(source, name)


def _parse(path: str, source: bytes, found: Imported, *, is_main: bool) -> list[tuple[str, ImportCertainty]]:
    """Record a file, and return its imports. A script also runs the body of its ``if __name__ == "__main__"``."""
    found.sources[path] = source
    try:
        tree = syntax_tree(source, path)
        package = path.split("/")[:-1]
        return list(_imports(_AsMain().visit(tree) if is_main else tree, package, ImportCertainty.CERTAIN))
    except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
        found.errors[path] = str(error)
        return []


class _AsMain(ast.NodeTransformer):
    """Replaces each test for being the main module by its body."""

    @override
    def visit_If(self, node: ast.If) -> ast.If | list[ast.stmt]:
        self.generic_visit(node)
        return node.body if ast.unparse(node.test) == _IS_MAIN else node


def _imports(node: ast.AST, package: list[str], certainty: ImportCertainty) -> Iterator[tuple[str, ImportCertainty]]:
    """Yield the imports within a node, given the certainty that the node itself runs."""
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.expr():  # contains no statement
            yield from ((name, ImportCertainty.OPTIONAL) for name in _named_modules(node))
            return
        case ast.Import():
            yield from ((alias.name, certainty) for alias in node.names)
        case ast.ImportFrom() if node.level <= len(package):
            # The level counts the dots: in the package a.b, `from ..c import d` gives a.c.d.
            base = package[: len(package) + 1 - node.level] if node.level else []
            module = [*base, node.module] if node.module else base
            yield from ((".".join([*module, alias.name]), certainty) for alias in node.names)
        case ast.If() if ast.unparse(node.test) in {"TYPE_CHECKING", "typing.TYPE_CHECKING", _IS_MAIN}:
            children = list(node.orelse)  # an import of this module never runs the body
        case ast.Try() if node.handlers:
            certainty = min(certainty, ImportCertainty.OPTIONAL)
        case ast.stmt() if not isinstance(node, ast.ClassDef):  # the body of a class always runs
            certainty = min(certainty, ImportCertainty.LIKELY)
        case _:
            pass
    for child in children:
        yield from _imports(child, package, certainty)


def _named_modules(expression: ast.expr) -> Iterator[str]:
    """Yield the modules that calls such as ``import_module("nets.wide")`` name in full."""
    for node in ast.walk(expression):
        match node:
            case ast.Call(function, [ast.Constant(str(name))]) if ast.unparse(function) in _IMPORTERS:
                if all(map(str.isidentifier, name.split("."))):
                    yield name
            case _:
                pass
