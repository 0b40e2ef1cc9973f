"""Find the expressions that set few rows apart, also deep inside a term.

Where a job could be guessing at a rare value, no matching row counts like one: otherwise the refusal would confirm it.
"""

from collections.abc import Iterable, Iterator
from itertools import combinations
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._tables.patients import patients_by_code
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._studies.site.shapes import has_pole, is_computed_number, is_dominated, turns

_THRESHOLDS: Final = ("<", "<=", ">", ">=")
_CONDITIONS: Final = (*functions.COMPARISONS, "%in%", "is.na", "&", "|")


class _Threshold(NamedTuple):
    variable: Node
    comparison: Node
    is_kink: bool
    """True if the variable only bends there, so that the rows exactly at the threshold are no group."""
    patients: int
    """Those with a row above it."""


def singling_subset(subset: Node, sample: Sample) -> Iterator[Node]:
    """Yield the parts of a subset that break the rule. A plain criterion may leave out any number of rows."""
    subset = unwrapped(subset)
    if subset.is_call("&"):
        for part in subset.arguments:
            yield from singling_subset(part, sample)
    elif not _is_plain(subset, sample):
        is_condition = subset.is_call("!", *_CONDITIONS)
        yield from singling_variables([subset if is_condition else _compared("!=", subset, 0)], sample)
    elif any(_is_guess(node, sample) for node in expressions(subset)):
        yield subset


def singling_variables(variables: Iterable[Node], sample: Sample) -> Iterator[Node]:
    """Yield the variables that break the rule, alone or with a threshold next to that of another."""
    thresholds: list[_Threshold] = []
    for variable in variables:
        if any(_singles_out(node, sample) for node in expressions(variable)):
            yield variable
        else:
            thresholds += _thresholds(variable, sample)
    for first, second in combinations(thresholds, 2):
        if abs(first.patients - second.patients) < sample.cell and _enclose_few(first, second, sample):
            yield from (first.variable, second.variable)


def _singles_out(node: Node, sample: Sample) -> bool:
    if _is_guess(node, sample) or any(_has_small_side(each, sample) for each in _conditions(node, sample)):
        return True
    if not is_computed_number(node):
        return False
    if node.is_call("*") and not sample.finite(node).any():  # a product of conditions that no row meets
        return all(sample.finite(each).any() for each in node.arguments) and sample.has_rare_values(node)
    return is_dominated(node, sample)


def _is_guess(node: Node, sample: Sample) -> bool:
    """Return whether an expression aims at a value that is not common, in columns that have rare ones."""
    if node.is_call("==", "!=") and not all(each.columns for each in node.arguments):
        fewest = sample.count(sample.values(node).data == node.is_call("=="))
    elif node.is_call("%in%") or (node.is_call(*functions.FACTORS) and len(node.arguments) > 1):
        (operand,) = operands(node)
        names = functions.literals(node.arguments[1] if node.is_call("%in%") else functions.bound(node)["levels"])
        places = np.nan_to_num(sample.values(operand).positions(operand, names), nan=-1).astype(int)
        fewest = patients_by_code(places + 1, sample.patients, len(names) + 1)[1:].min(initial=sample.cell)
    else:
        return is_computed_number(node) and has_pole(node, sample) and sample.has_rare_values(node)
    return fewest < sample.cell and sample.has_rare_values(node)


def _conditions(node: Node, sample: Sample) -> list[Node]:
    """Return the condition that a function is, or those that it hides."""
    if node.is_call("!", "ifelse", "&", "|"):  # as in R, a number counts as true unless it is 0
        tests = map(unwrapped, operands(node)[: 1 if node.is_call("ifelse") else None])
        hidden = [_compared("!=", each, 0) for each in tests if each.columns and not each.is_call("!", *_CONDITIONS)]
        return [*hidden, node] if node.is_call("&", "|") else hidden
    if node.is_call("pmin", "pmax", "abs"):
        first, *second = operands(node)
        return [_compared(">" if node.is_call("pmin") else "<", first, second[0] if second else 0)]
    if node.is_call("cut", "ns"):
        (x,), points = operands(node), functions.breaks(node) if node.is_call("cut") else functions.knots(node)
        sign = ">" if functions.flag(node, "right", default=True) else ">="
        points = points if turns(x, sample) else points[1:-1]
        return [_compared(sign, x, point) for point in points if np.isfinite(point)]
    return [node] if node.is_call(*_CONDITIONS) else []


def _compared(sign: str, left: Node, right: Node | float) -> Node:
    right = right if isinstance(right, Node) else Node(kind="Number", number=right)
    return Node(kind="Call", name=sign, arguments=(left, right))


def _has_small_side(condition: Node, sample: Sample) -> bool:
    truths = sample.finite(condition)
    answers = sample.values(condition).data
    if fewest := min(sample.count(answers == 1), sample.count(answers == 0)):
        return fewest < sample.cell
    if condition.is_call("&", "|"):
        is_explained = any(((sample.finite(each) != 0) == truths.any()).all() for each in condition.arguments)
    else:
        is_explained = _is_plain(condition, sample) and not _is_guess(condition, sample)
    return not is_explained and sample.has_rare_values(condition)


def _is_plain(condition: Node, sample: Sample) -> bool:
    """Return whether a condition asks for gaps, for stated values, or for one end of a scale."""
    condition = unwrapped(condition)
    if condition.is_call("!"):
        return _is_plain(condition.arguments[0], sample)
    if condition.is_call(*_THRESHOLDS):
        left, right = condition.arguments
        has_condition = any(each.is_call("!", *_CONDITIONS) for side in (left, right) for each in expressions(side))
        return not (has_condition or left.columns & right.columns or turns(condition, sample))
    if condition.is_call("==", "!=", "%in%", "is.na"):
        return [unwrapped(each).kind for each in operands(condition) if each.columns] == ["Column"]
    return condition.kind != "Call"


def _thresholds(variable: Node, sample: Sample) -> Iterator[_Threshold]:
    for node in expressions(variable):
        for each in _conditions(node, sample):
            if each.is_call(*_THRESHOLDS) and 0 < (is_above := _above(each, sample)).sum() < len(sample.finite(each)):
                yield _Threshold(variable, each, is_computed_number(node), sample.count(is_above))


def _above(comparison: Node, sample: Sample) -> Array:
    is_upward = comparison.is_call(">", ">=") == bool(comparison.arguments[0].columns)
    return np.asarray(sample.values(comparison).data == is_upward)


def _enclose_few(first: _Threshold, second: _Threshold, sample: Sample) -> bool:
    one, other = first.comparison, second.comparison
    is_one_point = [each.key for each in one.arguments] == [each.key for each in other.arguments]
    splits_ties_alike = first.is_kink or second.is_kink or one.is_call("<", ">=") == other.is_call("<", ">=")
    if one.columns.isdisjoint(other.columns) or (is_one_point and splits_ties_alike):
        return False
    return sample.count(_above(one, sample) ^ _above(other, sample)) < sample.cell and sample.has_rare_values(one)
