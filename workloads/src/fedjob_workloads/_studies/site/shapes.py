"""Find arithmetic that picks out rows without comparing: steep functions, and peaks at a chosen value."""

import math
from typing import Final

import numpy as np

from fedjob_protocol._formula.functions import levels, operands
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._tables.patients import patient_total, patients_of
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.site.sample import Sample, expressions

LOGARITHMS: Final = ("log", "log2", "log10", "log1p")
MILD_DEGREE: Final = 4
"""Up to this power, a few dominant rows are the usual result of skewed values."""
MILD_SHARE: Final = 1e-10
STEEP_SHARE: Final = 0.1
"""The share of the squared deviations that the other rows must keep beside the few most extreme ones."""
LARGEST: Final = 1e100


def is_dominated(call: Node, sample: Sample) -> bool:
    """Return whether fewer patients than a group needs have nearly all the spread of computed numbers."""
    values, few = sample.finite(call), sample.cell - 1
    patients = patients_of(sample.patients, np.isfinite(sample.values(call).data))
    if patient_total(len(values), patients) <= few or np.abs(values).max() > LARGEST:
        return len(values) > 0
    if patients is None:
        squares = np.square(values - np.median(values))
    else:
        _, first_rows, owners = np.unique(patients, return_index=True, return_inverse=True)
        squares = np.bincount(owners, np.square(values - np.median(values[first_rows])))
    squares = np.partition(squares, -few)
    share = MILD_SHARE if _degree(call) <= MILD_DEGREE else STEEP_SHARE * (1 - few / len(squares)) ** 2
    return bool(squares[:-few].sum() < share * squares.sum())


def has_pole(call: Node, sample: Sample) -> bool:
    """Return whether a function could fail or peak at one value amid the others, whether or not a row has it."""
    first, *others = operands(call)
    exponent = _exponent(call)
    if call.is_call("/") or exponent < 0:
        divisors = others if call.is_call("/") else [first]
        return any(_crosses_zero(each, sample) or turns(each, sample) or _is_extreme(each) for each in divisors)
    if call.is_call(*LOGARITHMS, "sqrt", "exp") or (call.is_call("^") and exponent not in range(MILD_DEGREE + 1)):
        return any(turns(each, sample) for each in (first, *others))
    return call.is_call("*") and any(map(_is_extreme, (first, *others)))


def turns(node: Node, sample: Sample) -> bool:
    """Return whether some part of an expression both rises and falls with a column."""
    return any(_turns(each, sample) for each in expressions(node) if is_computed_number(each))


def is_computed_number(node: Node) -> bool:
    """Return false for a column, a condition, a factor, and parentheses."""
    is_call = node.kind == "Call" and not node.is_call("(", "I", "factor", "as.factor", "ordered", "relevel")
    return is_call and levels(node, lambda _: None) is None


def _turns(call: Node, sample: Sample) -> bool:
    if len(call.columns) == 1:
        column, values = sample.columns[min(call.columns)].data, sample.values(call).data
        is_known = np.isfinite(column) & np.isfinite(values)
        ordered = values[is_known][np.argsort(column[is_known])]
        return bool((ordered[1:] > ordered[:-1]).any() and (ordered[1:] < ordered[:-1]).any())
    parts = operands(call)
    if call.is_call("abs", "^"):
        return _crosses_zero(parts[0], sample)
    if sum(len(part.columns) for part in parts) == len(call.columns):
        return False
    return (max(map(_degree, parts)) if call.is_call("/") else _degree(call)) > 1


def _crosses_zero(node: Node, sample: Sample) -> bool:
    values = sample.finite(node)
    return bool((values < 0).any() and (values > 0).any())


def _is_extreme(node: Node) -> bool:
    return not node.columns and not 1 / LARGEST < abs(float(evaluate(node, {}).data)) < LARGEST


def _exponent(call: Node) -> float:
    """Return the stated exponent of a power; otherwise NaN."""
    is_stated = call.is_call("^") and len(call.arguments) == 2 and not call.arguments[1].columns
    return float(evaluate(call.arguments[1], {}).data) if is_stated else math.nan


def _degree(node: Node) -> float:
    """Return the power with which an expression can grow; infinite if the job can make it as steep as it likes."""
    if node.kind != "Call" or not node.columns:
        return float(bool(node.columns))
    parts, exponent = operands(node), _exponent(node)
    degrees = [*map(_degree, parts)]
    divisors = parts[1:] if node.is_call("/") else parts[:1] if exponent < 0 else []
    is_shifted = any(each.is_call("+", "-", *LOGARITHMS) for part in divisors for each in expressions(part))
    if is_shifted or node.is_call("exp") or (node.is_call("^") and math.isnan(exponent)):
        return math.inf
    if node.is_call("^"):
        return abs(exponent) * degrees[0]
    return sum(degrees) if node.is_call("*", "/") else max(degrees)
