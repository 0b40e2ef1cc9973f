"""Find the imports of libraries in a job's scripts and modules, and in the job's own modules that those import.

The job's own files are only read, since importing one may parse arguments, open the data or begin to train.
"""

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.imports import module_files, syntax_tree

_OUTSIDE_PATH: Final = re.compile(rb"""sys\.path\.(append\(|insert\(\d+,)\s*(["']/|os\.(environ|getenv))""")
"""Adds a folder that the preparing pod may lack, such as one on the volume with the data."""
_MAIN_TESTS: Final = ("__name__ == '__main__'", "'__main__' == __name__")


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """An import of a library, or the setting of an environment variable that a later import may read."""

    code: str
    place: str
    module: str | None = None
    """The top-level module that it imports."""
    is_certain: bool = True
    """False within a function, a condition or a ``try``, where the program may do without it."""


def library_imports(
    files: Path, scripts: Sequence[str], modules: Sequence[str], projects: Sequence[str] = ()
) -> dict[str, list[Statement]]:
    """Return the statements of each script and module, in the order in which Python would run them.

    Args:
        files: The folder of the code. A script that it lacks is in the image, and is skipped.
        scripts: Their paths in it.
        modules: The names of modules, which may also belong to a library.
        projects: The folders in it that are installed as packages.

    Raises:
        CodeError: A file that is certain to be imported is no valid Python.
    """
    roots = [files, *(files / project / folder for project in projects for folder in ("", "src"))]
    found = {}
    for script in scripts:
        if (files / script).is_file():
            reader = _Reader(files, [(files / script).parent, *roots], main=files / script)
            found[script] = list(reader.file(files / script, is_certain=True))
    for module in modules:
        reader = _Reader(files, list(roots))
        found[module] = list(reader.absolute(module, None, f"the module {module}", is_certain=True))
    return found


@dataclass
class _Reader:
    files: Path
    roots: list[Path]
    """The folders from which the job's own modules are imported."""
    main: Path | None = None
    changes_path: bool = False
    has_outside_path: bool = False
    seen: set[tuple[Path, bool]] = field(default_factory=set)

    def file(self, path: Path, *, is_certain: bool) -> Iterator[Statement]:
        if (path, True) in self.seen or (path, is_certain) in self.seen:
            return
        self.seen.add((path, is_certain))
        source = path.read_bytes()
        self.changes_path |= b"sys.path" in source
        self.has_outside_path |= _OUTSIDE_PATH.search(source) is not None
        try:
            tree = syntax_tree(source)
        except (SyntaxError, ValueError) as error:
            if is_certain:
                problem = f"the image's Python cannot read {path.relative_to(self.files)}: {quoted(str(error))}"
                raise CodeError(Reason.INVALID_CODE, f"{problem}; correct it, or name another image") from None
            return
        for node in tree.body:
            yield from self._node(node, path, is_certain=is_certain)

    def _node(self, node: ast.stmt, path: Path, *, is_certain: bool) -> Iterator[Statement]:
        place = f"{path.relative_to(self.files)}, line {node.lineno}"
        match node:
            case ast.Import(names):
                for name in names:
                    yield from self.absolute(name.name, None, place, is_certain=is_certain)
            case ast.ImportFrom(str(module), names, 0):
                for name in names:
                    yield from self.absolute(module, name.name, place, is_certain=is_certain)
            case ast.ImportFrom(module, names, level) if level <= len(path.relative_to(self.files).parents):
                for name in names:
                    parts = [*(module.split(".") if module else ()), name.name]
                    yield from self._own(_files_of(path.parents[level - 1], parts), is_certain=is_certain)
            case ast.If(test, body) if path == self.main and ast.unparse(test) in _MAIN_TESTS:
                for child in body:
                    yield from self._node(child, path, is_certain=is_certain)
            case _ if is_certain and _sets_variable(node):
                yield Statement(code=f"import os; {ast.unparse(node)}", place=place)
            case _:
                for child in _inner_imports(node):
                    yield from self._node(child, path, is_certain=False)

    def absolute(self, module: str, name: str | None, place: str, *, is_certain: bool) -> Iterator[Statement]:
        top, *_ = parts = [*module.split("."), *([name] if name else [])]
        if top in ("__future__", "__main__"):
            return
        for root in self.roots:
            if own := _files_of(root, parts):
                yield from self._own(own, is_certain=is_certain)
                return
        if self.has_outside_path or (self.changes_path and top in self._own_names):
            is_certain = False  # it may be one of the job's own modules, on a path that only a run would tell
        code = f"from {module} import {name}" if name else f"import {module}"
        yield Statement(code=code, place=place, module=top, is_certain=is_certain)

    @cached_property
    def _own_names(self) -> set[str]:
        paths = (path.relative_to(self.files).with_suffix("") for path in self.files.rglob("*.py"))
        return {part for path in paths if PACKAGES_FOLDER not in path.parts for part in path.parts}

    def _own(self, paths: Sequence[Path], *, is_certain: bool) -> Iterator[Statement]:
        for path in paths:
            yield from self.file(path, is_certain=is_certain)


def _files_of(folder: Path, parts: Sequence[str]) -> list[Path]:
    """Return the files that the import of a dotted name runs. Its last part may be a name within a module."""
    return [folder / name for name in module_files(lambda name: (folder / name).is_file(), ".".join(parts))]


def _inner_imports(node: ast.stmt) -> Iterator[ast.stmt]:
    return (child for child in ast.walk(node) if child is not node and isinstance(child, ast.Import | ast.ImportFrom))


def _sets_variable(node: ast.stmt) -> bool:
    """Return whether a statement gives an environment variable a constant value, such as ``KERAS_BACKEND``."""
    match node:
        case ast.Assign([ast.Subscript(mapping, ast.Constant(str()))], ast.Constant(str())):
            return ast.unparse(mapping) == "os.environ"
        case ast.Expr(ast.Call(function, [ast.Constant(str()), ast.Constant(str())], [])):
            return ast.unparse(function) == "os.environ.setdefault"
        case _:
            return False
