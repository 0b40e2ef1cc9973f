"""Read the imports of a module without running it.

The command line follows them from a user's trainer, to find the files that a job has to take along and the libraries
that it needs.
"""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum


class ImportCertainty(IntEnum):
    """Certainty that a module is imported."""

    SPARE = 0
    """Only a computed import could reach it."""
    OPTIONAL = 1
    """The importer handles its absence."""
    LIKELY = 2
    """In a function, or under a condition."""
    CERTAIN = 3


@dataclass(frozen=True, slots=True)
class References:
    """The things that a module names."""

    imports: list[tuple[str, ImportCertainty]]
    """Absolute names. The last part of one may be an attribute."""
    texts: set[str]
    """String constants, which may name files or modules."""
    computes_imports: bool


def references(source: bytes, path: str) -> References:
    """Parse the module at a path below the import folder; raise `SyntaxError` or `ValueError` if it is invalid."""
    tree = ast.parse(source, path)
    texts = {node.value for node in ast.walk(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)}
    imports = list(_imports(tree, path.split("/")[:-1], ImportCertainty.CERTAIN))
    return References(imports, texts, b"import_module" in source or b"__import__" in source)


def _imports(node: ast.AST, package: list[str], need: ImportCertainty) -> Iterator[tuple[str, ImportCertainty]]:
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.expr():
            return
        case ast.Import():
            yield from ((alias.name, need) for alias in node.names)
        case ast.ImportFrom() if node.level <= len(package):
            base = package[: len(package) + 1 - node.level] if node.level else []
            yield from ((".".join(filter(None, [*base, node.module, alias.name])), need) for alias in node.names)
        case ast.If() if ast.unparse(node.test) in {"TYPE_CHECKING", "typing.TYPE_CHECKING", "__name__ == '__main__'"}:
            children = list(node.orelse)
        case ast.Try() if node.handlers:
            need = min(need, ImportCertainty.OPTIONAL)
        case ast.stmt() if not isinstance(node, ast.ClassDef):
            need = min(need, ImportCertainty.LIKELY)
        case _:
            pass
    for child in children:
        yield from _imports(child, package, need)
