"""The true counts of a site's column, as far as they follow from the survey."""

from collections.abc import Sequence

from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import ColumnSummary


def rows_by_level(part: ColumnSummary, keys: Sequence[str], rows: int) -> list[int] | None:
    """Return the rows of each value, without the gaps; `OTHER` has all values that ``keys`` lacks."""
    told = {level.key: level.rows for level in part.levels} | (part.rare_rows or {})
    counts = {key: told.get(key, 0) for key in keys}
    if OTHER in counts:
        counts[OTHER] = sum(told.values()) - sum(counts.values())
    if rest := rows - part.missing - sum(counts.values()):
        possible = [key for key in keys if key not in told and (key == OTHER or part.rare_rows is None)]
        if len(possible) != 1:
            return None
        counts[possible[0]] += rest
    return [*counts.values()]
