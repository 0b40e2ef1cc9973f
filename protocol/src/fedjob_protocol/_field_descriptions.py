"""Read the descriptions of a pydantic model's fields from the docstrings below them.

Python discards such docstrings, so the source has to be parsed. pydantic's ``use_attribute_docstrings`` does that
whenever a class is defined, which slows the start of every process. These functions run only when a JSON schema is
written: for the CRD, an OpenAPI document or the reference.
"""

import ast
import inspect
import sys
from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise

from pydantic import BaseModel


def field_descriptions(model: type[BaseModel]) -> dict[str, str]:
    """Return the description of each field that has one. ``Field(description=...)`` wins over a docstring."""
    descriptions = {}
    for name, field in model.model_fields.items():
        description = field.description or _docstring_of_field(model, name)
        if description:
            descriptions[name] = description
    return descriptions


def _docstring_of_field(model: type[BaseModel], name: str) -> str | None:
    """Return the docstring from the nearest class that declares the field."""
    by_class = map(_docstrings_of_class, model.__mro__)
    return next((docstrings[name] for docstrings in by_class if name in docstrings), None)


@lru_cache(maxsize=64)
def _docstrings_of_class(kind: type) -> dict[str, str | None]:
    try:
        source = inspect.getsource(sys.modules[kind.__module__])
        return _docstrings_by_class(source)[kind.__qualname__]
    except (KeyError, OSError, SyntaxError, TypeError):  # it has no source, as in an interactive session
        return {}


@lru_cache(maxsize=128)
def _docstrings_by_class(source: str) -> dict[str, dict[str, str | None]]:
    return {name: _attribute_docstrings(node) for name, node in _classes(ast.parse(source))}


def _classes(parent: ast.AST, prefix: str = "") -> Iterator[tuple[str, ast.ClassDef]]:
    """Yield every class in a syntax tree, with its qualified name."""
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.ClassDef):
            yield prefix + node.name, node
            yield from _classes(node, f"{prefix}{node.name}.")
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield from _classes(node, f"{prefix}{node.name}.<locals>.")
        elif not isinstance(node, ast.expr):
            yield from _classes(node, prefix)


def _attribute_docstrings(node: ast.ClassDef) -> dict[str, str | None]:
    """Map each annotated attribute of a class to its docstring, or to ``None``."""
    docstrings: dict[str, str | None] = {}
    for statements in pairwise([*node.body, None]):
        match statements:
            case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                docstrings[name] = inspect.cleandoc(text)
            case ast.AnnAssign(ast.Name(name)), _:
                docstrings[name] = None
            case _:
                pass
    return docstrings
