"""Align the columns of a table for a terminal."""

from collections.abc import Sequence


def aligned(
    rows: Sequence[Sequence[str]], *, text_columns: int | None = None, gap: int = 2, max_width: int | None = None
) -> list[str]:
    """Return a line for each row. Columns after the first ``text_columns`` are aligned to the right; by default none.

    A cell that is longer than ``max_width`` stays whole, and shifts only the rest of its own line.
    """
    widths = [max(len(cell[:max_width]) for cell in column) for column in zip(*rows, strict=True)]
    lines = []
    for row in rows:
        cells = list(map(str.rjust, row, widths))
        cells[:text_columns] = map(str.ljust, row[:text_columns], widths)
        lines.append((" " * gap).join(cells).rstrip())
    return lines
