"""Find the dates that seem to stand for a missing value, such as 1900-01-01 or 9999-12-31.

One such date ruins an age or a time of follow-up, so a site flags them after the survey of a study. A date counts if
it is impossible, if it is some program's day zero and unusually frequent, or if it lies years apart from the others.
"""

from datetime import date
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import MIN_CELL

_YEAR: Final = 365.25
_TAIL: Final = 10
"""The number of extreme dates whose spacing shows how far a further one may lie."""
_HEAP: Final = 3


def _day(year: int, month: int, day: int) -> int:
    return (date(year, month, day) - date(1970, 1, 1)).days


_ORIGINS: Final = (_day(1899, 12, 30), _day(1900, 1, 1), _day(1960, 1, 1), _day(1970, 1, 1))
"""The days that Excel, SQL Server, SAS and Unix show for zero. They may lie amid true dates of birth."""
_EARLIEST: Final = _day(1800, 1, 2)
_LATEST: Final = _day(2262, 1, 1)
"""Anonymised files move true dates far into the future, but not beyond the range of pandas."""


def is_placeholder_date(days: Array) -> Array:
    """Return a flag for each row, given its days since 1970 or NaN."""
    days = np.floor(days)
    dates, rows = np.unique(days[np.isfinite(days)], return_counts=True)
    if not len(dates):
        return np.zeros(len(days), dtype=bool)
    is_origin = np.isin(dates, _ORIGINS)
    # Only the year of a birth may be known, so the heap must exceed that of any other day.
    is_placeholder = is_origin & (rows >= max(MIN_CELL, 4 * rows[~is_origin].max(initial=0)))
    is_placeholder |= (dates < _EARLIEST) | (dates > _LATEST)
    latest = _count_isolated(dates, rows)
    earliest = _count_isolated(-dates[::-1], rows[::-1])
    is_placeholder[len(dates) - latest :] = True
    is_placeholder[:earliest] = True
    return np.asarray(np.isin(days, dates[is_placeholder]))


def _count_isolated(dates: Array, rows: Array) -> int:
    """Return how many of the last dates lie apart from the others, given ascending dates with their rows."""
    for first in np.flatnonzero(np.diff(dates) > 5 * _YEAR) + 1:
        beyond = len(dates) - int(first)
        if first < 3 or beyond >= first:
            continue
        distance = dates[first] - dates[first - 1]
        tail = dates[:first][-_TAIL:]
        # The step from the largest value of an exponential tail to the next is about the mean excess in that tail.
        steps = distance / (tail.mean() - tail[0])
        if first < _TAIL and distance < 50 * _YEAR:  # few dates say little about their spacing
            continue
        is_heap = beyond <= 2 and rows[first:].max() >= max(_HEAP, 2 * rows[:first][-_TAIL:].max())
        if is_heap and steps > 1.5 and steps * rows[first:].sum() > 10:
            return beyond
        if distance > 25 * _YEAR and steps > 10:
            return beyond
    return 0
