"""The types of a study's expressions and derived columns.

A manifest has texts, and sites receive trees; both have the names of derived columns. Validation replaces each name by
its definition, so no rule can overlook one. For that, ``derived`` must be declared before every `Expression`.
"""

from collections.abc import Iterable
from typing import Annotated, TypeAlias

from pydantic import AfterValidator, BeforeValidator, GetPydanticSchema, ValidationInfo, WithJsonSchema, WrapSerializer

from fedjob_protocol.wire import Message
from fedjob_workloads._tables.formula.derived import as_written, defined, resolved
from fedjob_workloads._tables.formula.parser import parse, verified
from fedjob_workloads._tables.formula.tree import DerivedColumn, FormulaError, Node


def _parsed(value: object) -> object:
    if isinstance(value, Node):
        return as_written(value)
    if not isinstance(value, str | dict):
        raise FormulaError('is no text; write it in quotes and in the notation of R, such as "age >= 50"')
    return parse(value) if isinstance(value, str) else value


def _resolved(tree: Node, info: ValidationInfo) -> Node:
    return resolved(verified(tree), (info.data or {}).get("derived", ()))


class Definition(Message):
    """A derived column in a manifest."""

    name: str
    """The name by which formulas use the column."""
    expression: Annotated[Node, BeforeValidator(_parsed), AfterValidator(verified), WithJsonSchema({"type": "string"})]
    """Its definition in R's notation, such as `age >= 65`."""


def _as_definitions(value: object) -> object:
    if not isinstance(value, list | tuple):
        raise FormulaError('needs a name for each expression, such as {"older": "age >= 50"}')
    return tuple(
        Definition(name=each.alias, expression=each.written) if isinstance(each, DerivedColumn) else each
        for each in value
    )


def _defined(definitions: Iterable[Definition]) -> tuple[DerivedColumn, ...]:
    return defined([(each.name, each.expression) for each in definitions])


Expression: TypeAlias = Annotated[
    Node,
    BeforeValidator(_parsed),
    AfterValidator(_resolved),
    WrapSerializer(lambda tree, serialize: serialize(as_written(tree))),
    WithJsonSchema({"type": "string"}),
]
Derived: TypeAlias = Annotated[
    tuple[DerivedColumn, ...],
    GetPydanticSchema(lambda _, schema_of: schema_of(tuple[Definition, ...])),
    BeforeValidator(_as_definitions),
    AfterValidator(_defined),
    WrapSerializer(lambda derived, serialize: serialize(_as_definitions(derived))),
]
