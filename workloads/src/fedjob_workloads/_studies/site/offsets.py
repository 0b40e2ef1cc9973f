"""Find an offset that puts the weight of a fit on a few patients.

An offset is a term whose coefficient the formula chooses. In a model that is not linear, each row's weight depends on
it. With ``offset(60 * weight)``, only the patients of one weight count in the first sums, which then are their values.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import Node
from fedjob_protocol.declaration import Link
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.shapes import STEEP_SHARE

MAX_RANGE: Final = 25.0
"""The widest range of an offset. It allows for risks from 4 in a million to as close to certainty."""


def is_exposure(offsets: Sequence[Node]) -> bool:
    """Return whether the only offset is the logarithm of a column or a duration, in any unit."""
    if len(offsets) != 1:
        return False
    offset = unwrapped(offsets[0])
    return offset.is_call("log") and len(offset.arguments) == 1 and _is_amount(offset.arguments[0])


def _is_amount(node: Node) -> bool:
    node = unwrapped(node)
    if node.is_call("-", "difftime"):
        return all(operand.kind == "Column" for operand in operands(node))
    if node.is_call("*", "/", "as.numeric"):
        first, *others = operands(node)
        return _is_amount(first) and not distinct(others)
    return node.kind == "Column"


def has_steep_offset(frame: Frame, min_cell: int) -> bool:
    """Return whether the offsets of a frame with rows could leave fewer than ``min_cell`` patients with any weight."""
    formula = frame.selection.formula
    if not formula.offsets or is_exposure(formula.offsets) or _is_linear(frame):
        return False
    total = np.sum([frame.numbers(offset) for offset in formula.offsets], axis=0)
    if np.ptp(total) > MAX_RANGE:
        return True
    study = frame.selection.parameters
    if formula.time is None and not study.family.is_count:
        # The weights of the logit link are bounded. Those of other links have no rule.
        return study.model is not None and study.family.link is not Link.LOGIT
    # A rate has no upper bound, so the highest offsets can outweigh all others within a smaller range.
    weights = np.exp(total - total.max())
    if frame.patients is not None:
        weights = np.bincount(np.unique(frame.patients, return_inverse=True)[1], weights=weights)
    others = np.sort(weights)[::-1][min_cell - 1 :]
    return bool(others.sum() < STEEP_SHARE * (len(others) / len(weights)) ** 2 * weights.sum())


def _is_linear(frame: Frame) -> bool:
    selection = frame.selection
    if selection.parameters.model or selection.formula.time or selection.parameters.positive:
        return selection.parameters.family.is_linear
    outcome = frame.values[selection.formula.outcome.key]
    return outcome.kind == "Number" and not np.isin(outcome.data, (0, 1)).all()
