"""Median and trimmed mean of each element, which limit the effect of a few wrong updates.

Yin et al., "Byzantine-Robust Distributed Learning: Towards Optimal Statistical Rates", ICML 2018, Definitions 1 and 2.
Updates are not weighted by examples, since a malicious client can claim any number of them.

If five clients change an element by 1, 2, 3, 4 and 100, a ``trimFraction`` of 0.2 drops 1 and 100, and the result is 3.
The aggregator calls `combine` for one slice of the model at a time, with an array of shape (updates, elements).
"""

from collections.abc import Mapping
from math import ceil
from typing import Annotated, Final

import numpy as np
from pydantic import Field
from typing_extensions import override

from fedjob_protocol.aggregator_api import Verdict
from fedjob_protocol.declaration import FlowerArithmetic, built_in
from fedjob_protocol.strategies.strategy import Finding, Floats, RobustStrategy, Values
from fedjob_protocol.wire import Message, Number

FAR: Final = 2.0
"""An outlier is this many times as far from the result as the median update."""
ROUNDING: Final = 1e-9
"""Tolerance when a share of n is rounded up: in floating point, 0.28 * 25 is a little more than 7."""


class TrimmedMeanParameters(Message):
    """``strategy.parameters`` of TrimmedMean."""

    # Not lt=0.5: with an exclusive maximum that is a fraction, Kubernetes' API server refuses the integer 0.
    trim_fraction: Annotated[Number, Field(ge=0, le=0.5)] = 0.2
    """Share of the values to leave out at each end; one half leaves the median (TrimmedMean)."""
    flower_arithmetic: FlowerArithmetic = False


@built_in("TrimmedMean", TrimmedMeanParameters)
class TrimmedMean(TrimmedMeanParameters, RobustStrategy):
    """Take the mean of each element without its largest and smallest values: Yin et al., ICML 2018, Definition 2.

    Of n updates, k = ceil(beta n) are left out at each end, but never all: beta = `trim_fraction`.
    """

    def trimmed(self, count: int) -> int:
        """Return how many of ``count`` values are left out at each end."""
        share = self.trim_fraction * count
        wanted = int(share) if self.flower_arithmetic else ceil(share - ROUNDING)
        leaving_median = (count - 1) // 2
        return min(wanted, leaving_median)

    @override
    def combine(self, values: Values) -> Floats:
        cut = self.trimmed(values.shape[0])
        ordered = np.sort(values, axis=0)
        mean: Floats = ordered[cut : values.shape[0] - cut].mean(axis=0, dtype=np.float64)
        return mean

    @override
    def review(self, distances: Floats) -> Mapping[int, Finding]:
        # Outliers only get a remark, since the rule leaves no update out as a whole.
        limit = FAR * float(np.median(distances))
        return {
            position: Finding(verdict=Verdict.OUTLIER, evidence={"distance": float(distance), "limit": limit})
            for position, distance in enumerate(distances)
            if distance > limit
        }


@built_in("Median")
class Median(TrimmedMean):
    """Take the median of each element, or the mean of the two in the middle: Yin et al., ICML 2018, Definition 1."""

    trim_fraction: float = 0.5
