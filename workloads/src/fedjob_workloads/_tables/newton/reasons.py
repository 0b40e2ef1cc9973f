"""Explain why a coefficient has no estimate, alike for the strategy Newton and for studies."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.preparation import INTERCEPT

SEPARATED: Final = "it predicts the outcome of some rows perfectly, as in a group without events (separation)"
"""The reason of a coefficient whose likelihood has its maximum at infinity."""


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
