"""Find the conditions in a formula or subset that set a few patients apart, also deep inside a term.

A site with a strict policy calls this before it accepts a study, with its rows as a `Sample`. The site refuses:

- a condition with a small side, as in ``I(age > 97)``, also one that a function hides, as in ``pmax(age, 97)``;
- two thresholds with a small group between them, as in ``I(age > 60) + I(age > 60.1)``;
- a guess at a rare value, as in ``weight == 83.4``. It is refused also if no row matches, since otherwise the refusal
  would confirm the value.

A *plain* condition is an ordinary criterion for inclusion, such as ``age >= 18``.
"""

from collections.abc import Collection, Iterable, Iterator
from itertools import combinations
from typing import Final, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.parser import parse
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._numerics.patients import patients_by_code
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._studies.site.shapes import has_pole, is_computed_number, is_dominated, rises_and_falls

_THRESHOLDS: Final = ("<", "<=", ">", ">=")
_CONDITIONS: Final = (*functions.COMPARISONS, "%in%", "is.na", "&", "|")


class _Threshold(NamedTuple):
    """A comparison within a variable that has rows on both sides."""

    variable: Node
    comparison: Node
    is_kink: bool
    """True if the variable only bends there, so that the rows exactly at the threshold are no group."""
    patients: int
    """The number of patients with a row above the threshold."""


def singling_subset(subset: Node, sample: Sample) -> Iterator[Node]:
    """Yield the parts of a subset that break the rule. A plain criterion may leave out any number of rows."""
    subset = unwrapped(subset)
    if not subset.columns:  # such as a choice of whole sites
        return
    if subset.is_call("&"):
        for part in subset.arguments:
            yield from singling_subset(part, sample)
    elif not _is_plain(subset, sample):
        condition = subset if _is_condition(subset) else _compared("!=", subset, 0)  # a number is true unless it is 0
        yield from singling_variables([condition], sample)
    elif any(_is_guess(node, sample) for node in expressions(subset)):
        yield subset


def singling_variables(variables: Iterable[Node], sample: Sample, described: Collection[Node] = ()) -> Iterator[Node]:
    """Yield the variables that break the rule, alone or with a threshold next to that of another.

    Those that are only ``described`` may have few patients at one end of a scale, since the site then withholds them.
    """
    thresholds: list[_Threshold] = []
    for variable in variables:
        can_be_withheld = variable in described and _only_divides_a_scale(variable)
        if not can_be_withheld and any(_singles_out(node, sample) for node in expressions(variable)):
            yield variable
        else:
            thresholds += _thresholds(variable, sample)
    for first, second in combinations(thresholds, 2):
        are_close = abs(first.patients - second.patients) < sample.min_cell
        if are_close and _enclose_few(first, second, sample):
            yield from (first.variable, second.variable)


def _only_divides_a_scale(variable: Node) -> bool:
    """Return whether each level of a variable is one range of a column, as with ``age > 90`` and ``cut(age, …)``."""
    node = unwrapped(variable)
    if node.is_call("cut"):
        joins_ranges = len(set(functions.labels(node))) < len(functions.breaks(node)) - 1
        if joins_ranges:
            return False
    elif not node.is_call(*_THRESHOLDS):
        return False
    return [unwrapped(operand).kind for operand in operands(node) if operand.columns] == ["Column"]


def _singles_out(node: Node, sample: Sample) -> bool:
    """Return whether the outermost function of an expression sets few patients apart."""
    if _is_guess(node, sample):
        return True
    if any(_has_small_side(condition, sample) for condition in _conditions(node, sample)):
        return True
    if not is_computed_number(node):
        return False
    if node.is_call("*") and not sample.finite(node).any():  # a product of conditions that no row meets
        is_each_met = all(sample.finite(factor).any() for factor in node.arguments)
        return is_each_met and sample.has_rare_values(node)
    return is_dominated(node, sample)


def _is_guess(node: Node, sample: Sample) -> bool:
    """Return whether an expression aims at a value that is not common, in columns that have rare ones."""
    has_constant = any(not argument.columns for argument in node.arguments)
    if node.is_call("==", "!=") and has_constant:
        result_if_equal = node.is_call("==")
        matching = sample.count(sample.values(node).data == result_if_equal)
    elif node.is_call("%in%"):
        value_list = node.arguments[1]
        matching = _patients_with_rarest(node, value_list, sample)
    elif node.is_call(*functions.FACTORS) and len(node.arguments) > 1:
        matching = _patients_with_rarest(node, functions.bound(node)["levels"], sample)
    else:
        # Arithmetic can aim at a value too: 1 / (weight - 83.4) has a pole there.
        return is_computed_number(node) and has_pole(node, sample) and sample.has_rare_values(node)
    return matching < sample.min_cell and sample.has_rare_values(node)


def _patients_with_rarest(call: Node, value_list: Node, sample: Sample) -> int:
    """Count the patients who have the rarest of the values that a function lists, up to ``sample.min_cell``."""
    (operand,) = operands(call)
    values = functions.literals(value_list)
    positions = sample.values(operand).positions(operand, values)
    codes = np.nan_to_num(positions, nan=-1).astype(int) + 1  # 0 is any other value
    counts = patients_by_code(codes, sample.patients, len(values) + 1)
    return int(counts[1:].min(initial=sample.min_cell))


def _conditions(node: Node, sample: Sample) -> list[Node]:
    """Return the condition that a function is, or those that it hides."""
    if node.is_call("!"):
        return _numbers_as_conditions(operands(node))
    if node.is_call("ifelse"):
        test, *_ = operands(node)
        return _numbers_as_conditions([test])
    if node.is_call("&", "|"):
        return [*_numbers_as_conditions(operands(node)), node]
    if node.is_call("pmin", "pmax", "abs"):
        # pmin(x, 90) changes the rows with x > 90, pmax(x, 18) those with x < 18, and abs(x) those with x < 0.
        first, *others = operands(node)
        sign = ">" if node.is_call("pmin") else "<"
        limit: Node | float = others[0] if others else 0
        if functions.skips_missing(node):
            return [_compared(sign, first, limit), *_replaced_gaps(first, *others)]
        return [_compared(sign, first, limit)]
    if node.is_call("cut", "ns"):
        (operand,) = operands(node)
        points = functions.breaks(node) if node.is_call("cut") else functions.knots(node)
        sign = ">" if functions.flag(node, "right", default=True) else ">="
        # The outer points only trim the ends of a scale. But of (weight - 83.4)^2, the lowest picks out a value.
        if not rises_and_falls(operand, sample):
            points = points[1:-1]
        return [_compared(sign, operand, point) for point in points if np.isfinite(point)]
    return [node] if node.is_call(*_CONDITIONS) else []


def _replaced_gaps(first: Node, second: Node) -> Iterator[Node]:
    """Yield the conditions under which ``na.rm`` takes one operand because the other is missing."""
    for absent, present in ((first, second), (second, first)):
        if absent.columns:
            yield parse(f"is.na({absent.key}) & !is.na({present.key})")


def _numbers_as_conditions(tests: Iterable[Node]) -> list[Node]:
    """Return ``x != 0`` for each test that is a number. As in R, a number counts as true unless it is 0."""
    numbers = [test for test in map(unwrapped, tests) if test.columns and not _is_condition(test)]
    return [_compared("!=", number, 0) for number in numbers]


def _is_condition(node: Node) -> bool:
    return node.is_call("!", *_CONDITIONS)


def _compared(sign: str, left: Node, right: Node | float) -> Node:
    right = right if isinstance(right, Node) else Node(kind="Number", number=right)
    return Node(kind="Call", name=sign, arguments=(left, right))


def _has_small_side(condition: Node, sample: Sample) -> bool:
    """Return whether few patients meet a condition, or few fail it.

    A side without any patient counts too, or a refusal would tell "one" from "none". That is waived if the condition
    is plain, if one of its operands decides it alone, or if its columns have no rare values.
    """
    answers = sample.values(condition).data
    smaller_side = min(sample.count(answers == 1), sample.count(answers == 0))
    if smaller_side > 0:
        return smaller_side < sample.min_cell
    if condition.is_call("&", "|"):  # one operand may decide it alone
        constant_answer = sample.finite(condition).any()
        operand_answers = (sample.finite(operand) != 0 for operand in condition.arguments)
        is_explained = any((truths == constant_answer).all() for truths in operand_answers)
    else:
        is_explained = _is_plain(condition, sample) and not _is_guess(condition, sample)
    return not is_explained and sample.has_rare_values(condition)


def _is_plain(condition: Node, sample: Sample) -> bool:
    """Return whether a condition asks for missing values, for stated values, or for one end of a scale."""
    condition = unwrapped(condition)
    if condition.is_call("!"):
        return _is_plain(condition.arguments[0], sample)
    if condition.is_call(*_THRESHOLDS):
        left, right = condition.arguments
        has_inner_condition = any(map(_is_condition, [*expressions(left), *expressions(right)]))
        has_column_on_both_sides = bool(left.columns & right.columns)
        if has_inner_condition or has_column_on_both_sides:
            return False
        return not rises_and_falls(condition, sample)
    if condition.is_call("==", "!=", "%in%", "is.na"):
        varying = [unwrapped(operand) for operand in operands(condition) if operand.columns]
        return len(varying) == 1 and varying[0].kind == "Column"
    return condition.kind != "Call"


def _thresholds(variable: Node, sample: Sample) -> Iterator[_Threshold]:
    for node in expressions(variable):
        for condition in _conditions(node, sample):
            if not condition.is_call(*_THRESHOLDS):
                continue
            is_above = _above(condition, sample)
            has_rows_on_both_sides = 0 < is_above.sum() < len(sample.finite(condition))
            if has_rows_on_both_sides:
                yield _Threshold(variable, condition, is_kink=is_computed_number(node), patients=sample.count(is_above))


def _above(comparison: Node, sample: Sample) -> Array:
    """Flag the rows above a threshold, alike for ``age > 60``, ``60 < age`` and ``age <= 60``."""
    has_column_on_left = bool(comparison.arguments[0].columns)
    is_true_above = comparison.is_call(">", ">=") == has_column_on_left
    return np.asarray(sample.values(comparison).data == is_true_above)


def _enclose_few(first: _Threshold, second: _Threshold, sample: Sample) -> bool:
    """Return whether few patients, or none, lie between two different thresholds on a column with rare values."""
    one = first.comparison
    other = second.comparison
    if one.columns.isdisjoint(other.columns):
        return False
    is_same_point = [side.key for side in one.arguments] == [side.key for side in other.arguments]
    splits_ties_alike = one.is_call("<", ">=") == other.is_call("<", ">=")
    # Together, age > 60 and age >= 60 set apart the patients of exactly 60. A kink does not.
    separates_ties = not (splits_ties_alike or first.is_kink or second.is_kink)
    if is_same_point and not separates_ties:
        return False
    is_between = _above(one, sample) ^ _above(other, sample)
    return sample.count(is_between) < sample.min_cell and sample.has_rare_values(one)
