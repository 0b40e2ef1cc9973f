"""Replace the names of *derived columns* by their definitions.

With ``older`` defined as ``age >= 50``, the formula ``ill ~ arm * older`` becomes ``ill ~ arm * I(age >= 50)``. That is
a tree which the user could have typed, so every rule of a site applies to it unchanged. Only its text keeps the name.

A definition may use other derived columns, whether they are listed before or after it.
"""

from collections.abc import Iterable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.parser import MAX_CHARACTERS, check_size
from fedjob_workloads._tables.formula.tree import CONSTANTS, DerivedColumn, FormulaError, Node, call_of, column

MAX_DERIVED: Final = 100
MAX_NAME: Final = 63


def defined(named: Sequence[tuple[str, Node]]) -> tuple[DerivedColumn, ...]:
    """Return the derived columns, each after those that it uses; raise `FormulaError`."""
    _check_names([name for name, _ in named])
    definitions = dict(named)
    by_expression: dict[str, DerivedColumn] = {}
    for name in _in_order_of_use(definitions):
        try:
            derived = _derived_column(name, definitions[name], by_expression.values())
        except FormulaError as error:
            raise FormulaError(f"{name}: {error}") from None
        if twin := by_expression.get(derived.key):
            raise FormulaError(f"{twin.alias} and {name} have the same definition; keep one of them")
        by_expression[derived.key] = derived
    return tuple(by_expression.values())


def as_entries(derived: Any) -> Any:
    """Return the setting ``derived`` as a manifest has it: with a list in place of a mapping by name."""
    if not isinstance(derived, Mapping):
        return derived
    return [{"name": name, "expression": expression} for name, expression in derived.items()]


def resolved(tree: Node, derived: Iterable[DerivedColumn]) -> Node:
    """Return an expression with the derived columns in place of their names; raise `FormulaError` if it is too big."""
    by_key = {name_key(each.alias): each for each in derived}
    if tree.columns.isdisjoint(by_key):
        return tree
    full = _substituted(tree, by_key)
    # Definitions that each use the last one twice would double the work with every name.
    try:
        check_size(full)
    except FormulaError as error:
        raise FormulaError(f"with its derived columns written out, it {error}") from None
    if len(full.key) > MAX_CHARACTERS:
        raise FormulaError(f"with its derived columns written out, it has over {MAX_CHARACTERS} characters; shorten it")
    return full


def as_written(tree: Node) -> Node:
    """Undo `resolved`."""
    return column(tree.alias) if tree.alias else tree.with_arguments(map(as_written, tree.arguments))


def spelled_out(tree: Node) -> Node:
    """Return an expression whose text has the definitions in place of the names."""
    return tree.with_arguments(map(spelled_out, tree.arguments))


def visible_columns(node: Node) -> list[Node]:
    """Return the columns that the text of an expression names, whether they are derived or in the file."""
    if node.column_name:
        return [node]
    return [each for argument in node.arguments for each in visible_columns(argument)]


def as_groups(node: Node) -> Node:
    """Return a derived column of codes, such as ``ifelse(a, 1, 2)``, as a factor. Other expressions stay the same."""
    if not isinstance(node, DerivedColumn) or functions.source_column(node) or functions.has_levels(node):
        return node
    factor = _named(call_of("factor", node.with_arguments(node.arguments)), node.alias, node.written)
    functions.check(factor)
    return factor


def _in_order_of_use(definitions: Mapping[str, Node]) -> list[str]:
    names = {name_key(name): name for name in sorted(definitions)}
    uses = {}
    for key, name in names.items():
        if key in definitions[name].columns:
            raise FormulaError(f"{name} is defined by itself, or would hide a column of that name; choose a new name")
        uses[name] = sorted(names[used] for used in definitions[name].columns if used in names)
    try:
        return list(TopologicalSorter(uses).static_order())
    except CycleError as error:
        _, cycle = error.args
        raise FormulaError(f"{', '.join(cycle[1:])} are defined by each other; define one by other columns") from None


def _check_names(stated: Sequence[str]) -> None:
    if len(stated) > MAX_DERIVED:
        raise FormulaError(f"has more than {MAX_DERIVED} columns; define fewer")
    names: dict[str, str] = {}
    for name in stated:
        key = name_key(name)
        is_readable = name[:1].isalpha() and name.isprintable() and len(name) <= MAX_NAME
        # With these signs, a name could pass for a level, an interaction or a function in the results.
        if not is_readable or name in CONSTANTS or not set(name).isdisjoint("=:()`"):
            remedy = f"use up to {MAX_NAME} letters, digits and underscores, and begin with a letter"
            raise FormulaError(f"{name[:MAX_NAME]!r} cannot be a name; {remedy}")
        if key in names:
            raise FormulaError(f"{names[key]} and {name} count as the same name; rename one")
        names[key] = name


def _derived_column(name: str, definition: Node, earlier: Iterable[DerivedColumn]) -> DerivedColumn:
    tree = resolved(definition, earlier)
    functions.check(tree)
    if not tree.columns:
        raise FormulaError(f"{tree.text} reads no column; write the value where you need it")
    return _named(functions.as_variable(tree), name, definition)


def _named(tree: Node, name: str, definition: Node) -> DerivedColumn:
    fields = {field: getattr(tree, field) for field in Node.model_fields}
    return DerivedColumn(**fields, given_name=name, written=definition)


def _substituted(node: Node, by_key: Mapping[str, DerivedColumn]) -> Node:
    if node.kind == "Column":
        return by_key.get(name_key(node.name), node)
    return node.with_arguments(_substituted(argument, by_key) for argument in node.arguments)
