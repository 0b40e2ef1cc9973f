"""Read the imports of a module without running it.

The command line follows them from a user's trainer, to find the files that a job has to take along and the libraries
that it needs.
"""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from typing_extensions import override

_IS_MAIN: Final = "__name__ == '__main__'"


class ImportCertainty(IntEnum):
    """Certainty that a module is imported."""

    SPARE = 0
    """Only a computed import could reach it."""
    OPTIONAL = 1
    """The importer handles its absence."""
    LIKELY = 2
    """The import is in a function, or under a condition."""
    CERTAIN = 3


@dataclass(frozen=True, slots=True)
class References:
    """The things that a module names."""

    imports: list[tuple[str, ImportCertainty]]
    """Absolute names. The last part of one may be an attribute."""
    texts: set[str]
    """String constants, which may name files or modules."""
    computes_imports: bool
    """Whether it may import by a name that is only known when it runs."""


def references(source: bytes, path: str, *, is_main: bool = False) -> References:
    """Parse the module at a path below the import folder; raise `SyntaxError` or `ValueError` if it is invalid.

    ``is_main`` means that it runs as a script, with the body of its ``if __name__ == "__main__"``.
    """
    tree = ast.parse(source, path)
    texts = {node.value for node in ast.walk(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)}
    if is_main:
        tree = _AsMain().visit(tree)
    package = path.split("/")[:-1]
    imports = list(_imports(tree, package, ImportCertainty.CERTAIN))
    return References(imports, texts, computes_imports=b"import_module" in source or b"__import__" in source)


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
