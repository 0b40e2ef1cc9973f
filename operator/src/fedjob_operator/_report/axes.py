"""Choose the axes of a report's figures: ticks at round values, and the position of a value in pixels.

A `Scale` is an axis of a line chart. An `Axis` is that of a forest plot, which draws each coefficient of a regression
with its interval. The SVG templates call their methods while they draw.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from fedjob_operator._report.document import Coefficient
from fedjob_protocol.algorithms import Curve

WIDTH: Final = 240
"""The width of a forest plot in pixels, with a `MARGIN` on each side."""
MARGIN: Final = 16
_WIDEST_LOG_RATIO: Final = math.log(100)
"""Ratios beyond this get an arrow, so that one wild interval does not flatten the others."""
_RATIO_TICKS: Final = (
    (0.8, 0.9, 1, 1.1, 1.25),
    (0.5, 0.7, 1, 1.4, 2),
    (0.25, 0.5, 1, 2, 4),
    (0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20),
    (0.01, 0.1, 1, 10, 100),
)
_LARGEST: Final = 1e300
"""Points beyond this are drawn at the edge, so that the span of an axis is finite."""


@dataclass(frozen=True, slots=True)
class Scale:
    """An axis of a line chart."""

    ticks: tuple[float, ...]
    """The labelled values in ascending order; the first and last are the ends."""

    def at(self, value: float, length: int) -> float:
        """Return the position of a value on an axis of ``length`` pixels."""
        return round(length * _share(value, self.ticks[0], self.ticks[-1]), 1)


@dataclass(frozen=True, slots=True)
class Axis:
    """The axis of a forest plot. Its values are coefficients, so an odds ratio lies at its logarithm."""

    ticks: dict[float, str]
    """The labels by value; the first and last are the ends."""

    def x(self, value: float) -> float:
        """Return the position of a value, or of the end that it is beyond."""
        share = _share(value, min(self.ticks), max(self.ticks))
        return round(MARGIN + (WIDTH - 2 * MARGIN) * share, 1)


def scale_of(curve: Curve, coordinate: int) -> Scale:
    """Return a scale of about six steps that has all points; the ``coordinate`` is 0 for x, and 1 for y."""
    return scale_for([point[coordinate] for line in curve.lines.values() for point in line])


def scale_for(numbers: Sequence[float]) -> Scale:
    """Return a scale of about six steps that has all numbers."""
    values = [_clamped(number, -_LARGEST, _LARGEST) for number in numbers]
    low = min(values, default=0.0)
    high = max(values, default=1.0)
    span = high - low
    if span == 0:
        span = abs(high) or 1.0
    smallest_legible_step = abs(high) * 1e-5  # labels have six digits, which have to tell the ticks apart
    step = _round_step(max(span / 6, smallest_legible_step, 1 / _LARGEST))
    # The tolerance keeps a rounding error from adding a tick at either end.
    first = math.floor(low / step + 1e-9)
    last = math.ceil(high / step - 1e-9)
    if first == last:
        first -= 1
        last += 1
    return Scale(tuple(multiple * step for multiple in range(first, last + 1)))


def round_scale(curve: Curve) -> Scale:
    """Return the horizontal scale of a curve by round, which has only whole numbers."""
    ticks = scale_of(curve, coordinate=0).ticks
    return Scale(tuple(round(tick) for tick in ticks if abs(tick - round(tick)) < 1e-6))


def axis_for(coefficients: Sequence[Coefficient], *, is_ratio: bool) -> Axis:
    """Return an axis with round ends that has the intervals and "no effect"."""
    values = [0.0]  # no effect
    for coefficient in coefficients:
        is_intercept = not coefficient.column
        if not is_intercept:
            values += filter(None, (coefficient.low, coefficient.estimate, coefficient.high))
    low = min(values)
    high = max(values)
    if is_ratio:
        return _ratio_axis(low, high)
    step = _round_step((high - low) / 4 or 1.0)
    first = math.floor(low / step)
    last = math.floor(high / step) + 1
    multiples = range(first, last + 1)
    return Axis({multiple * step: f"{multiple * step:g}" for multiple in multiples})


def _ratio_axis(low: float, high: float) -> Axis:
    """Return a logarithmic axis for ratios whose logarithms lie from ``low`` to ``high``.

    It has the narrowest set of ticks that reaches both, cut at the first tick beyond each. Ratios from 0.8 to 3 get
    the ticks 0.5, 1, 2 and 4.
    """
    reach = min(max(-low, high), _WIDEST_LOG_RATIO)
    ratios = next(ticks for ticks in _RATIO_TICKS if math.log(ticks[-1]) >= reach)
    labels = {math.log(ratio): f"{ratio:g}" for ratio in ratios}
    first = max((tick for tick in labels if tick < low), default=-math.inf)
    last = min((tick for tick in labels if tick > high), default=math.inf)
    return Axis({tick: label for tick, label in labels.items() if first <= tick <= last})


def _round_step(rough: float) -> float:
    """Round up to 1, 2 or 5 times a power of ten."""
    power = 10.0 ** math.floor(math.log10(rough))
    return next(power * factor for factor in (1, 2, 5, 10, 20) if power * factor >= rough)


def _share(value: float, low: float, high: float) -> float:
    """Return how far a value lies along a range, from 0 to 1."""
    return _clamped((value - low) / (high - low), 0, 1)


def _clamped(value: float, low: float, high: float) -> float:
    return min(max(value, low), high)
