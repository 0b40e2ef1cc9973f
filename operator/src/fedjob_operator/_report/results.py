"""The tables, curves and texts of an algorithm, for a terminal and for a page."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from fedjob_operator._report.document import Report
from fedjob_operator._report.numerals import effect_text, p_text
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol.algorithms import Curve, Result, Table

MAX_PRINTED_ROWS: Final = 40
_LARGEST: Final = 1e300
"""Points beyond this are drawn at the edge, so that the span of an axis is finite."""


def cell_text(cell: float | str | None) -> str:
    """Format a cell. A sum arrives as a float, so a whole number keeps all its digits."""
    if not isinstance(cell, float):
        return "\N{EN DASH}" if cell is None else str(cell)
    return f"{cell:.0f}" if 1e5 <= abs(cell) < 1e15 else f"{cell:.6g}"


def result_lines(results: Sequence[Result]) -> Iterator[str]:
    """Yield the results as text; of a curve, only the ends of its lines."""
    for result in results:
        if isinstance(result, StudyResult):  # it has small counts; see `estimate_lines`
            continue
        yield f"result: {result.title}"
        if isinstance(result, Table):
            lines = _aligned([result.columns, *([*map(cell_text, row)] for row in result.rows)])
        else:
            lines = _curve_lines(result) if isinstance(result, Curve) else result.text.splitlines()
        yield from _indented(lines)


def estimate_lines(report: Report) -> Iterator[str]:
    """Yield the estimates of a formula."""
    yield f"result: {report.title}"
    terms = [item for item in report.coefficients if item.column is not None]
    ratio = report.ratio if terms else None
    if rows := [(item.term, effect_text(item, ratio), p_text(item.p)) for item in terms or report.coefficients]:
        lines = _aligned([("term", f"{ratio or 'coefficient'} (95 % CI)", "p"), *rows])
        yield from _indented([line.replace("\N{MINUS SIGN}", "-") for line in lines])


def _indented(lines: Sequence[str]) -> Iterator[str]:
    yield from (f"  {line}" for line in lines[:MAX_PRINTED_ROWS])
    if len(lines) > MAX_PRINTED_ROWS:
        yield f"  and {len(lines) - MAX_PRINTED_ROWS} more lines in the report"


def _aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    first, *widths = (max(map(len, column)) for column in zip(*rows, strict=True))
    return ["  ".join([row[0].ljust(first), *map(str.rjust, row[1:], widths)]).rstrip() for row in rows]


def _curve_lines(curve: Curve) -> list[str]:
    def point(x: float, y: float) -> str:
        return f"({cell_text(x)}, {cell_text(y)})"

    return [
        f"{name}: a curve from {point(*points[0])} to {point(*points[-1])}" if points else f"{name}: no points"
        for name, points in curve.lines.items()
    ]


@dataclass(frozen=True, slots=True)
class Scale:
    """An axis of a curve."""

    ticks: tuple[float, ...]
    """Round values; the first and last are the ends."""

    def at(self, value: float, length: int) -> float:
        """Return the position of a value."""
        low, high = self.ticks[0], self.ticks[-1]
        return round(length * min(max((value - low) / (high - low), 0), 1), 1)


def scale_of(curve: Curve, axis: int) -> Scale:
    """Return the scale that has all points: 0 is that of x, 1 that of y."""
    values = [min(max(point[axis], -_LARGEST), _LARGEST) for points in curve.lines.values() for point in points]
    low, high = min(values, default=0.0), max(values, default=1.0)
    rough = max((high - low or abs(high) or 1.0) / 6, abs(high) * 1e-5, 1 / _LARGEST)
    power = 10.0 ** math.floor(math.log10(rough))
    step = next(power * factor for factor in (1, 2, 5, 10, 20) if power * factor >= rough)
    first, last = math.floor(low / step + 1e-9), math.ceil(high / step - 1e-9)
    margin = first == last
    return Scale(tuple(at * step for at in range(first - margin, last + margin + 1)))
