"""Draw the charts and forest plots that methods describe as `exhibits`.

This module chooses axes and computes coordinates, in pixels from the top left of the plot. The markup is in
``templates/exhibits.svg``.
"""

import math
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from fedjob_operator._report.axes import Scale, axis_for, scale_for
from fedjob_operator._report.document import Coefficient, Report
from fedjob_operator._report.drawing import Figure, macros
from fedjob_operator._report.templating import templates
from fedjob_workloads._studies.paper.exhibits import Chart, Exhibit, Forest, ForestLine, Series, interval_text

_WIDTH: Final = 500
_HEIGHT: Final = 260
_SQUARE: Final = 320


def exhibit_figures(report: Report, exhibits: Iterable[Exhibit], inset: str = "") -> Iterator[Figure]:
    """Yield the figure of each exhibit that has something to draw. Charts get ``inset`` at their bottom left."""
    draw = macros(report, templates(__package__).get_template("exhibits.svg"))
    for exhibit in exhibits:
        if isinstance(exhibit, Chart) and any(series.points for series in exhibit.series):
            yield exhibit.name, draw.chart(exhibit, _plane(exhibit), inset)
        elif isinstance(exhibit, Forest) and any(line.estimate is not None for line in exhibit.lines):
            yield exhibit.name, _forest(exhibit, draw)


def _on_axis(value: float, *, is_ratio: bool) -> float:
    return math.log(max(value, sys.float_info.min)) if is_ratio else value


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plane:
    """The area of a chart."""

    width: int
    height: int
    x_ticks: Sequence[float]
    y_ticks: Sequence[float]
    x_range: Scale
    y_range: Scale
    is_ratio: bool

    def x(self, value: float) -> float:
        return self.x_range.at(value, self.width)

    def y(self, value: float) -> float:
        return round(self.height - self.y_range.at(_on_axis(value, is_ratio=self.is_ratio), self.height), 1)

    def line(self, series: Series) -> str:
        return " ".join(self._corners(series, "y"))

    def band(self, series: Series) -> str:
        """Return the outline of the intervals: out along the upper limits, and back along the lower."""
        return " ".join(self._corners(series, "high") + self._corners(series, "low")[::-1])

    def _corners(self, series: Series, field: str) -> list[str]:
        corners: list[tuple[float, float]] = []
        for point in series.points:
            value = getattr(point, field)
            if corners and series.shape == "Steps":
                corners.append((self.x(point.x), corners[-1][1]))
            corners.append((self.x(point.x), self.y(point.y if value is None else value)))
        return [f"{x:g},{y:g}" for x, y in dict.fromkeys(corners)]


def _plane(chart: Chart) -> _Plane:
    points = [point for series in chart.series for point in series.points]
    xs = [point.x for point in points]
    ys = [value for point in points for value in (point.y, point.low, point.high) if value is not None]
    is_square = chart.guide == "Diagonal"
    if is_square:
        xs += ys
        ys = xs
    elif isinstance(chart.guide, float):
        ys.append(chart.guide)
    x_ticks = chart.x_ticks or scale_for(xs).ticks
    y_ticks = chart.y_ticks or (_ratio_ticks(ys) if chart.is_ratio else scale_for(ys).ticks)
    left = min(*x_ticks, *xs)
    right = max(*x_ticks, *xs)
    return _Plane(
        width=_SQUARE if is_square else _WIDTH,
        height=_SQUARE if is_square else _HEIGHT,
        x_ticks=x_ticks,
        y_ticks=y_ticks,
        x_range=Scale((left, right if right > left else left + 1)),
        y_range=Scale(tuple(_on_axis(tick, is_ratio=chart.is_ratio) for tick in y_ticks)),
        is_ratio=chart.is_ratio,
    )


def _ratio_ticks(ratios: Sequence[float]) -> tuple[float, ...]:
    span = _mark(ForestLine(label="", low=min(ratios), high=max(ratios)), is_ratio=True)
    return tuple(map(math.exp, axis_for([span], is_ratio=True).ticks))


def _mark(line: ForestLine, *, is_ratio: bool) -> Coefficient:
    """Return a line's figures on the scale of the axis, in the form that the common macros draw."""
    figures = line.model_dump(include={"estimate", "low", "high"}, exclude_none=True)
    scaled = {name: _on_axis(value, is_ratio=is_ratio) for name, value in figures.items()}
    return Coefficient.model_validate({"term": line.label, "column": "line", **scaled})


def _forest(forest: Forest, draw: Any) -> str:
    marks = [_mark(line, is_ratio=forest.is_ratio) for line in forest.lines]
    others = [*forest.guides, *(line.before for line in forest.lines if line.before is not None)]
    other_marks = [_mark(ForestLine(label="", estimate=value), is_ratio=forest.is_ratio) for value in others]
    axis = axis_for([*marks, *other_marks], is_ratio=forest.is_ratio)
    positions = {value: axis.x(_on_axis(value, is_ratio=forest.is_ratio)) for value in others}
    lines = list(zip(forest.lines, marks, map(_figures_text, forest.lines), strict=True))
    return str(draw.forest(forest, lines, axis, positions))


def _figures_text(line: ForestLine) -> str:
    if line.text or line.estimate is None:
        return line.text
    return interval_text(line.estimate, line.low, line.high)
