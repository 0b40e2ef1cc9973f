"""The axis of a forest plot."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from fedjob_operator._report.document import Coefficient

WIDTH: Final = 240
MARGIN: Final = 16
_WIDEST: Final = math.log(100)
"""Ratios beyond this get an arrow, so that one wild interval does not flatten the others."""
_RATIO_TICKS: Final = (
    (0.8, 0.9, 1, 1.1, 1.25),
    (0.5, 0.7, 1, 1.4, 2),
    (0.25, 0.5, 1, 2, 4),
    (0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20),
    (0.01, 0.1, 1, 10, 100),
)


@dataclass(frozen=True, slots=True)
class Axis:
    """A range of the linear predictor."""

    ticks: dict[float, str]
    """Labels by value; the first and last are the ends."""

    def x(self, value: float) -> float:
        """Return the position of a value, or of the end that it is beyond."""
        low, high = min(self.ticks), max(self.ticks)
        return round(MARGIN + (WIDTH - 2 * MARGIN) * min(max((value - low) / (high - low), 0), 1), 1)


def axis_for(coefficients: Sequence[Coefficient], *, is_ratio: bool) -> Axis:
    """Return an axis with round ends that has the intervals and "no effect"."""
    ends = [end or 0.0 for item in coefficients if item.column for end in (item.low, item.estimate, item.high)]
    low, high = min([0.0, *ends]), max([0.0, *ends])
    if is_ratio:
        reach = min(max(-low, high), _WIDEST)
        ratios = next(ticks for ticks in _RATIO_TICKS if math.log(ticks[-1]) >= reach)
        ticks = {math.log(ratio): f"{ratio:g}" for ratio in ratios}
        first = max((at for at in ticks if at < low), default=-math.inf)
        last = min((at for at in ticks if at > high), default=math.inf)
        return Axis({at: label for at, label in ticks.items() if first <= at <= last})
    rough = (high - low) / 4 or 1.0
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(power * factor for factor in (1, 2, 5, 10, 20) if power * factor >= rough)
    return Axis({at * step: f"{at * step:g}" for at in range(math.floor(low / step), math.floor(high / step) + 2)})
