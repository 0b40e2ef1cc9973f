"""Checks of a fitted regression that the strategy Newton and the studies with a formula apply alike.

They explain why a coefficient has no estimate, and decide when confounding by site deserves a warning.
All run after a fit, on totals. This module defines no strategy.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.preparation import INTERCEPT
from fedjob_workloads._studies.schemas.result import Effect

SEPARATED: Final = "it predicts the outcome of some rows perfectly, as in a group without events (separation)"
"""The reason of a coefficient whose likelihood has its maximum at infinity."""
LARGE_CHANGE: Final = 0.2
"""The share by which an estimate changes much, if the change is also more than its standard error."""


def aliasing_reasons(names: Sequence[str], directions: Floats, causes: Floats) -> dict[int, str]:
    """Return why each aliased (collinear) parameter has no estimate, by its position.

    Args:
        names: The names of all parameters.
        directions: ``(parameters, rank)``, in which the rows of aliased parameters are zero.
        causes: ``(aliased, parameters)``, with 1 for the parameters from which an aliased one follows.
    """
    aliased = np.flatnonzero(~directions.any(axis=1)).tolist()
    reasons = {}
    for position, flags in zip(aliased, causes, strict=True):
        sources = [name for name, is_cause in zip(names, flags, strict=True) if is_cause and name != INTERCEPT]
        if listed := shortened(sources, 4):
            reasons[position] = f"it follows from {listed}, whose estimates include its effect (collinear)"
        else:
            reasons[position] = "it does not vary among the rows that are compared"
    return reasons


def changes_much(pooled: Effect, within: Effect) -> bool:
    """Return whether an estimate within sites differs much from the one that leaves out the site."""
    if within.estimate is None or pooled.estimate is None:
        return False
    pooled_error = pooled.standard_error or 0.0
    within_error = within.standard_error or 0.0
    # Hausman's test: the variance of a change by chance alone is the difference of the two variances. It is large for
    # a variable that mostly differs between sites. If the sites explain much of the outcome, the error within them is
    # the smaller one. Then every variable changes by chance, even in a randomised trial, so more evidence is needed.
    critical_value = 2 if within_error > pooled_error else 3.5
    error_of_change = abs(within_error**2 - pooled_error**2) ** 0.5
    limit: float = max(LARGE_CHANGE * abs(pooled.estimate), pooled_error, critical_value * error_of_change)
    return abs(within.estimate - pooled.estimate) > limit
