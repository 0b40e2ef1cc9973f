"""Derive the true counts of a site's category from its summary, for totals over all sites.

A summary omits the levels that few patients have. If only one level is omitted, its count follows from the site's
number of rows: with 100 rows and 97 non-smokers, 3 smoke.
"""

from collections.abc import Sequence

from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import ColumnSummary


def rows_by_level(part: ColumnSummary, keys: Sequence[str], rows: int) -> list[int] | None:
    """Return the rows of each level, or ``None`` if they do not follow from the summary.

    Args:
        part: One site's summary of the column.
        keys: The normalised names of the levels over all sites. `OTHER` stands for all levels that are not listed.
        rows: The site's number of rows.
    """
    reported = {level.key: level.rows for level in part.levels} | (part.rare_rows or {})
    counts = {key: reported.get(key, 0) for key in keys}
    if OTHER in counts:
        counts[OTHER] = sum(reported.values()) - sum(counts.values())
    unassigned = rows - part.missing - sum(counts.values())
    if unassigned:
        candidates = [key for key in keys if key not in reported]
        if part.rare_rows is not None:  # the site has also counted its rare levels, so only OTHER can lack rows
            candidates = [key for key in candidates if key == OTHER]
        if len(candidates) != 1:
            return None
        counts[candidates[0]] += unassigned
    return list(counts.values())
