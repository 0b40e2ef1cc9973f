"""Take the expressions of a formula apart, and write them as the columns of a project's ledger.

The ledger stores an expression's key, its text with normalised names.
"""

import math
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, TypeAlias

from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._tables.formula import functions, sites
from fedjob_workloads._tables.formula.functions import joined_conditions, operands, source_column, unwrapped
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.ledger import Column, Part

Grouping: TypeAlias = tuple[Column, ...]
CONDITIONS: Final = functions.CONDITIONS

parsed: Final = lru_cache(maxsize=4096)(parse)


def bare(node: Node) -> Node:
    """Return an expression without the functions that change no value, such as ``I()`` and ``factor()``."""
    key = source_column(node)
    return unwrapped(node) if key is None else column(key)


def value(node: Node) -> Column:
    """Return the numbers of an expression."""
    return (Part("value", bare(node).key),)


def missing(node: Node) -> Column:
    """Return the flag of the rows in which an expression has no value."""
    return (Part("missing", bare(node).key),)


def level_flags(node: Node, levels: Iterable[str] = (NO, YES)) -> Grouping:
    """Return a flag for each level of an expression; by default, for false and true."""
    return tuple((Part("level", bare(node).key, value_key(level)),) for level in levels)


def meeting(subset: Node) -> Iterator[Column]:
    """Yield the flag of each condition that a subset joins with ``&``.

    A choice of whole sites has no flag. Such a study is judged by site, and so holds for any of them.
    """
    for condition in joined_conditions(subset):
        if sites.names_sites(condition):
            continue
        if condition.is_call(*CONDITIONS):
            yield from level_flags(condition, [YES])
        else:  # as in R, a number is true unless it is 0
            yield from level_flags(_negated(condition), [NO])


def hidden_conditions(call: Node) -> list[Node]:
    """Return the conditions by which a function treats rows differently, such as ``age > 90`` for ``pmin(age, 90)``."""
    if call.is_call("ifelse"):
        test = unwrapped(operands(call)[0])
        return [test if test.is_call(*CONDITIONS) else _negated(test)]
    if call.is_call("pmin", "pmax"):
        first, second = sorted(operands(call), key=lambda operand: not operand.columns)
        # Both get the same condition, since the rows exactly at a bend are no group.
        is_above = f"{_operand(first)} > {_operand(second)}"
        if not functions.skips_missing(call):
            return [parsed(is_above)]
        # With na.rm, a missing value is the larger one for pmin, and the smaller one for pmax.
        deciding, other = (first, second) if call.is_call("pmin") else (second, first)
        return [parsed(f"is.na({deciding.key}) | !is.na({other.key}) & {is_above}")]
    if call.is_call("abs"):
        return _thresholds(call, ">", [0])
    if call.is_call("ns"):
        return _thresholds(call, ">", functions.knots(call)[1:-1])
    if call.is_call("cut"):
        sign, other_sign = (">", ">=") if functions.flag(call, "right", default=True) else (">=", ">")
        points = functions.breaks(call)
        has_closed_ends = functions.flag(call, "include.lowest", default=False)
        ends = [points[0], points[-1]] if has_closed_ends else []
        return _thresholds(call, sign, points) + _thresholds(call, other_sign, ends)
    return []


def inner_breaks(cut: Node) -> list[Node]:
    """Return the conditions that divide the intervals of ``cut`` from each other."""
    return _thresholds(cut, ">" if functions.flag(cut, "right", default=True) else ">=", functions.breaks(cut)[1:-1])


def arithmetic(node: Node) -> Iterator[Node]:
    """Yield an expression's parts from the inside out, but not those within a factor, whose levels show no more."""
    node = unwrapped(node)
    if not node.columns:
        return
    if node.kind == "Call" and not functions.has_levels(node):
        for operand in operands(node):
            yield from arithmetic(operand)
    yield node


def _thresholds(call: Node, sign: str, points: Iterable[float]) -> list[Node]:
    (operand,) = operands(call)
    return [parsed(f"{_operand(operand)} {sign} {point!r}") for point in points if math.isfinite(point)]


def _negated(node: Node) -> Node:
    return parsed(f"!{_operand(node)}")


def _operand(node: Node) -> str:
    node = unwrapped(node)
    return f"({node.key})" if node.kind == "Call" else node.key
