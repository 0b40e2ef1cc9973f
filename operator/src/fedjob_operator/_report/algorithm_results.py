"""Format the tables, curves and texts that an algorithm has reported, for the terminal after `fedjob run`.

The web page shows the same cells with `cell_text`. The algorithm alone decides what they contain: nothing is hidden.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_protocol._storage.text_table import aligned
from fedjob_protocol.algorithms import Curve, Result, Table, Text

MAX_PRINTED_ROWS: Final = 40


def cell_text(cell: float | str | None) -> str:
    """Format a cell to six digits. A count arrives as a float, so 1234567.0 keeps all its digits."""
    if cell is None:
        return "\N{EN DASH}"
    if not isinstance(cell, float):
        return str(cell)
    if 1e5 <= abs(cell) < 1e15:
        return f"{cell:.0f}"
    return f"{cell:.6g}"


def result_lines(results: Sequence[Result]) -> Iterator[str]:
    """Yield the results as lines of text. A curve is described by its first and last points."""
    for result in results:
        if isinstance(result, Table):
            rows = [[cell_text(cell) for cell in row] for row in result.rows]
            lines = aligned([result.columns, *rows], text_columns=1)
        elif isinstance(result, Curve):
            lines = [_line_summary(name, points) for name, points in result.lines.items()]
        elif isinstance(result, Text):
            lines = result.text.splitlines()
        else:  # a workload's own kind of result may have small counts, which only its report hides
            continue
        yield f"result: {result.title}"
        yield from indented(lines)


def indented(lines: Sequence[str]) -> Iterator[str]:
    """Yield the first lines of a result, indented below its title."""
    for line in lines[:MAX_PRINTED_ROWS]:
        yield f"  {line}"
    if len(lines) > MAX_PRINTED_ROWS:
        yield f"  and {len(lines) - MAX_PRINTED_ROWS} more lines in the report"


def _line_summary(name: str, points: Sequence[tuple[float, float]]) -> str:
    if not points:
        return f"{name}: no points"
    return f"{name}: a curve from {_point_text(*points[0])} to {_point_text(*points[-1])}"


def _point_text(x: float, y: float) -> str:
    return f"({cell_text(x)}, {cell_text(y)})"
