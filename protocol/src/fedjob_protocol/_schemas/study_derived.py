"""The types of a study's expressions and derived columns, and the variables that its parameters name.

A manifest has texts, and sites receive trees; both have the names of derived columns. Validation replaces each name by
its definition, so no rule can overlook one. For that, ``derived`` must be declared before every `Expression`.
"""

from collections.abc import Collection, Iterable
from typing import Annotated, TypeAlias

from pydantic import (
    AfterValidator,
    BeforeValidator,
    GetPydanticSchema,
    ValidationInfo,
    WithJsonSchema,
    WrapSerializer,
)

from fedjob_protocol._formula import functions
from fedjob_protocol._formula.derived import as_groups, as_written, defined, resolved
from fedjob_protocol._formula.parser import parse, verified
from fedjob_protocol._formula.tree import DerivedColumn, FormulaError, Node, call_of, column
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Message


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
    expression: Annotated[Node, BeforeValidator(_parsed), AfterValidator(verified), WithJsonSchema({"type": "string"})]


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


def grouping(text: str, derived: Collection[DerivedColumn], known_keys: Collection[str]) -> Node:
    """Return the variable that ``by`` stands for; raise `FormulaError`.

    The text is an expression if it forms groups, as ``age >= 50`` does. Anything else is a name, like ``Arm (ITT)``.
    So is a text among ``known_keys``, the columns that the study names elsewhere.
    """
    is_known = name_key(text) in {*known_keys, *(name_key(each.alias) for each in derived)}
    tree = None if is_known else _expression_of_groups(text)
    node = resolved(tree or column(text), derived)
    if node.column_name:
        return as_groups(node)
    functions.check(node)
    if not node.columns:
        raise FormulaError(f"{node.text} reads no column; write a condition such as age >= 50")
    node = functions.as_variable(node) if functions.has_levels(node) else call_of("factor", node)
    functions.check(node)
    return node


def _expression_of_groups(text: str) -> Node | None:
    try:
        tree = parse(text)
    except FormulaError:
        return None
    forms_groups = tree.is_call("I") or functions.unwrapped(tree).is_call(*functions.WITH_LEVELS, "ifelse")
    return tree if forms_groups or text.startswith("`") else None
