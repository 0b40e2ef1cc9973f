"""Find the conditions in a formula or subset that set a few of a site's patients apart, also deep inside a term.

The site refuses:

- a condition with a small side, as in ``I(age > 97)``, also one that a function hides, as in ``pmax(age, 97)``;
- two conditions on one column that differ in a small group, as in ``I(age > 60) + I(age > 60.1)``.
"""

from collections.abc import Collection, Iterable, Iterator
from itertools import combinations, permutations
from typing import Final, NamedTuple

from fedjob_client.data.dataset import Array
from fedjob_workloads._studies.site.project.parts import hidden_conditions, inner_breaks, parsed
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.functions import CONDITIONS, joined_conditions, operands, unwrapped
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import Node

_THRESHOLDS: Final = ("<", "<=", ">", ">=")


class _Threshold(NamedTuple):
    """A comparison within a variable, with the rows above it and the number of their patients."""

    variable: Node
    columns: frozenset[str]
    is_above: Array
    patients: int


def singling_subset(subset: Node, sample: Sample) -> Iterator[Node]:
    """Yield the parts of a subset that break the rule. One criterion, like ``age >= 18``, may leave out a few rows."""
    for part in joined_conditions(subset):
        if sum(not condition.is_call("!") for condition in _conditions(part)) > 1:
            yield from singling_variables([part], sample)


def singling_variables(variables: Iterable[Node], sample: Sample, described: Collection[Node] = ()) -> Iterator[Node]:
    """Yield the variables that break the rule, alone or with a threshold next to that of another.

    Those that are only ``described`` may have few patients at one end of a scale, since the site then withholds them.
    """
    thresholds: list[_Threshold] = []
    for variable in distinct(variables):
        can_be_withheld = variable in described and _only_divides_a_scale(variable)
        for condition in _conditions(variable):
            answers = sample.values(condition).data
            smaller_side = min(sample.count(answers == 1), sample.count(answers == 0))
            if 0 < smaller_side < sample.min_cell and not can_be_withheld:
                yield variable
            elif smaller_side and condition.is_call(*_THRESHOLDS):
                is_true_above = condition.is_call(">", ">=") == bool(condition.arguments[0].columns)
                is_above = answers == is_true_above
                thresholds.append(_Threshold(variable, condition.columns, is_above, sample.count(is_above)))
    for first, second in combinations(thresholds, 2):
        are_close = first.columns & second.columns and abs(first.patients - second.patients) < sample.min_cell
        if are_close and 0 < sample.count(first.is_above ^ second.is_above) < sample.min_cell:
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


def _conditions(variable: Node) -> tuple[Node, ...]:
    """Return the conditions within a variable, and those that its functions hide."""
    found: list[Node] = []
    for node in expressions(variable):
        if node.is_call(*CONDITIONS):
            found.append(node)
        elif node.is_call("cut"):  # the outer breaks only trim the ends of the scale, as a subset does
            found += inner_breaks(node)
        else:
            found += [*hidden_conditions(node), *_replaced_gaps(node)]
    return distinct(found)


def _replaced_gaps(call: Node) -> Iterator[Node]:
    """Yield the conditions under which ``na.rm`` takes one operand because the other is missing."""
    if call.is_call("pmin", "pmax") and functions.skips_missing(call):
        for absent, present in permutations(operands(call)):
            if absent.columns:
                yield parsed(f"is.na({absent.key}) & !is.na({present.key})")
