"""Match the sites' summaries column by column, and pool their counts and moments.

The survey and the report both use this. Columns and levels are matched by their keys.
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from fedjob_protocol._numerics.sums import centred
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.summary import UNUSABLE, ColumnSummary, Kind, SurveyedSite

BySite: TypeAlias = Mapping[str, ColumnSummary]
"""The parts of one column by the name of their site. A site that lacks the column is absent."""
_NOISE: Final = 1e-18
"""A standard deviation below this comes from the rounding of the sums."""


def by_column(sites: Sequence[SurveyedSite]) -> dict[str, BySite]:
    """Match the columns by their keys."""
    columns: dict[str, dict[str, ColumnSummary]] = {}
    for site in sites:
        for column in site.summary.columns:
            columns.setdefault(column.key, {})[site.name] = column
    return {key: columns[key] for key in in_order(columns)}


def is_left_out(column: BySite) -> bool:
    """Return whether some site cannot use a column, or none has values in it."""
    kinds = {part.kind for part in column.values()}
    return bool(kinds & UNUSABLE) or kinds == {Kind.EMPTY}


def filled_columns(sites: Sequence[SurveyedSite]) -> list[BySite]:
    """Return the inputs in which a model that cannot take gaps has some filled."""
    columns = (column for column in by_column(sites).values() if not is_left_out(column))
    return [column for column in columns if any(part.missing for part in column.values())]


def level_rows(parts: Iterable[ColumnSummary]) -> Counter[str]:
    """Add up the rows of each level. A site does not report its rare levels, so their rows are not included."""
    counts = Counter[str]()
    for part in parts:
        counts.update({level.key: level.rows for level in part.levels})
    return counts


def spread(parts: Collection[ColumnSummary], *, is_sample: bool = False) -> tuple[float, float]:
    """Return the pooled mean and standard deviation; zeros without numbers. ``is_sample`` divides by n - 1, not n."""
    count = sum(part.counted for part in parts)
    if not count:
        return 0.0, 0.0
    mean, squared_deviations = centred(count, sum(part.total for part in parts), sum(part.squares for part in parts))
    divisor = count - 1 if is_sample else count
    deviation = math.sqrt(squared_deviations / max(divisor, 1))
    return mean, deviation if deviation > _NOISE else 0.0
