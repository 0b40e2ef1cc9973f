"""Find arithmetic in a formula that picks out rows without comparing anything.

A strict site calls this before it accepts a study. There are three shapes:

- A term is *dominated* if a few patients have nearly all its spread: the sum of ``age^200`` is the oldest patient's.
- It has a *pole* if it peaks or fails at a value that the job chooses, as ``1 / (weight - 83.4)`` does.
- It *rises and falls* if it changes direction along a column, as ``(weight - 83.4)^2`` does. That is harmless alone,
  but a threshold or a steep function of it picks a value amid the others.

Expressions are trees of `Node`. A group needs ``sample.min_cell`` patients.
"""

import math
from collections.abc import Sequence
from typing import Final

import numpy as np

from fedjob_protocol._formula.functions import has_levels, operands
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._numerics.patients import patient_total, patients_of
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.site.sample import Sample, expressions

LOGARITHMS: Final = ("log", "log2", "log10", "log1p")
MILD_DEGREE: Final = 4
"""Up to this power, a few dominant rows are the usual result of skewed values."""
MILD_SHARE: Final = 1e-10
"""The share of the squared deviations that the other rows must keep beside the few most extreme ones."""
STEEP_SHARE: Final = 0.1
"""The share of the squared deviations that must lie outside the most extreme rows, for a term above `MILD_DEGREE`."""
LARGEST: Final = 1e100
"""Larger numbers could overflow in the study's sums of products."""


def is_dominated(call: Node, sample: Sample) -> bool:
    """Return whether fewer patients than a group needs have nearly all the spread of computed numbers."""
    values = sample.finite(call)
    few = sample.min_cell - 1
    patients = patients_of(sample.patients, np.isfinite(sample.values(call).data))
    are_all_few = patient_total(len(values), patients) <= few
    if are_all_few or np.abs(values).max() > LARGEST:
        return len(values) > 0
    if patients is None:
        squares = np.square(values - np.median(values))
    else:
        _, first_rows, patient_of_row = np.unique(patients, return_index=True, return_inverse=True)
        median = np.median(values[first_rows])
        squares = np.bincount(patient_of_row, weights=np.square(values - median))
    squares = np.partition(squares, -few)  # one for each patient, with the largest at the end
    if _degree(call) <= MILD_DEGREE:
        required_share = MILD_SHARE
    else:
        # In a small sample, the few extreme patients rightly hold more of the spread, so less is required.
        share_of_others = 1 - few / len(squares)
        required_share = STEEP_SHARE * share_of_others**2
    return bool(squares[:-few].sum() < required_share * squares.sum())


def has_pole(call: Node, sample: Sample) -> bool:
    """Return whether a function could fail or peak at one value amid the others, whether or not a row has it."""
    if divisors := _divisors(call):
        return any(_may_vanish(divisor, sample) for divisor in divisors)
    is_unusual_power = call.is_call("^") and _exponent(call) not in range(MILD_DEGREE + 1)
    if is_unusual_power or call.is_call(*LOGARITHMS, "sqrt", "exp"):
        return any(rises_and_falls(operand, sample) for operand in operands(call))
    return call.is_call("*") and any(map(_is_extreme, operands(call)))


def rises_and_falls(node: Node, sample: Sample) -> bool:
    """Return whether some part of an expression both rises and falls with a column."""
    return any(_changes_direction(part, sample) for part in expressions(node) if is_computed_number(part))


def is_computed_number(node: Node) -> bool:
    """Return whether a node computes numbers, unlike a column, a condition, a factor or parentheses."""
    return node.kind == "Call" and not node.is_call("(", "I") and not has_levels(node)


def _changes_direction(call: Node, sample: Sample) -> bool:
    """Judge a function of one column by its values, and one of several columns by its form."""
    if len(call.columns) == 1:
        (key,) = call.columns
        column = sample.columns[key].data
        values = sample.values(call).data
        is_known = np.isfinite(column) & np.isfinite(values)
        ordered = values[is_known][np.argsort(column[is_known])]
        rises = (ordered[1:] > ordered[:-1]).any()
        falls = (ordered[1:] < ordered[:-1]).any()
        return bool(rises and falls)
    parts = operands(call)
    if call.is_call("abs", "^"):
        base = parts[0]
        return _crosses_zero(base, sample)
    # Any other function counts only if a column is in two operands and it is not linear, as in age * (weight - age).
    has_each_column_once = sum(len(part.columns) for part in parts) == len(call.columns)
    if has_each_column_once:
        return False
    if call.is_call("/"):
        return max(map(_degree, parts)) > 1
    return _degree(call) > 1


def _divisors(call: Node) -> Sequence[Node]:
    """Return the denominator of a division, or the base of a negative power."""
    if call.is_call("/"):
        return operands(call)[1:]
    if _exponent(call) < 0:
        return operands(call)[:1]
    return ()


def _may_vanish(divisor: Node, sample: Sample) -> bool:
    return _crosses_zero(divisor, sample) or rises_and_falls(divisor, sample) or _is_extreme(divisor)


def _crosses_zero(node: Node, sample: Sample) -> bool:
    values = sample.finite(node)
    return bool((values < 0).any() and (values > 0).any())


def _is_extreme(node: Node) -> bool:
    """Return whether a node is a constant so large or small that it could make chosen rows overflow."""
    if node.columns:
        return False
    magnitude = abs(float(evaluate(node, {}).data))
    return not 1 / LARGEST < magnitude < LARGEST


def _exponent(call: Node) -> float:
    """Return the stated exponent of a power; otherwise NaN."""
    if not call.is_call("^") or len(call.arguments) != 2:
        return math.nan
    _, exponent = call.arguments
    return math.nan if exponent.columns else float(evaluate(exponent, {}).data)


def _degree(node: Node) -> float:
    """Return the power with which an expression can grow; infinite if the job can make it as steep as it likes.

    It is 3 for ``weight / height^2``, and infinite for ``exp(age)`` and ``1 / (age - 18)``.
    """
    if not node.columns:
        return 0.0
    if node.kind != "Call":
        return 1.0
    exponent = _exponent(node)
    degrees = [_degree(operand) for operand in operands(node)]
    divisor_parts = [part for divisor in _divisors(node) for part in expressions(divisor)]
    has_shifted_divisor = any(part.is_call("+", "-", *LOGARITHMS) for part in divisor_parts)
    if has_shifted_divisor or node.is_call("exp"):
        return math.inf
    if node.is_call("^"):
        base_degree = degrees[0]
        return math.inf if math.isnan(exponent) else abs(exponent) * base_degree
    return sum(degrees) if node.is_call("*", "/") else max(degrees)
