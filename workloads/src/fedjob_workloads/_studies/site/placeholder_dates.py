"""Find the dates that seem to stand for a missing value, such as 1900-01-01 or 9999-12-31.

One such date ruins an age or a time of follow-up, so a site flags them after the survey of a study. A date counts if
it is impossible, if it is some program's day zero and unusually frequent, or if it lies years apart from the others.
"""

from collections.abc import Collection
from datetime import date
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import MIN_CELL

_YEAR: Final = 365.25
_TAIL: Final = 10
"""The number of extreme dates whose spacing shows how far a further one may lie."""
_HEAP: Final = 3
"""The fewest rows on one date that form a *heap*, as a placeholder does."""


def _day(year: int, month: int, day: int) -> int:
    return (date(year, month, day) - date(1970, 1, 1)).days


_ORIGINS: Final = (_day(1899, 12, 30), _day(1900, 1, 1), _day(1960, 1, 1), _day(1970, 1, 1))
"""The days that Excel, SQL Server, SAS and Unix show for zero. They may lie amid true dates of birth."""
_EARLIEST: Final = _day(1800, 1, 2)
_LATEST: Final = _day(2262, 1, 1)
"""Anonymised files move true dates far into the future, but not beyond the range of pandas."""


def is_placeholder_date(days: Array, valid_dates: Collection[str] = ()) -> Array:
    """Return a flag for each row, given its days since 1970 or NaN, and the dates that are declared true."""
    days = np.floor(days)
    dates, rows = np.unique(days[np.isfinite(days)], return_counts=True)
    if not len(dates):
        return np.zeros(len(days), dtype=bool)
    is_origin = np.isin(dates, _ORIGINS)
    # If only the years of birth are known, every 1 January is frequent. So an origin must far exceed all other days.
    most_rows_elsewhere = rows[~is_origin].max(initial=0)
    is_placeholder = is_origin & (rows >= max(MIN_CELL, 4 * most_rows_elsewhere))
    is_placeholder |= (dates < _EARLIEST) | (dates > _LATEST)
    latest = _count_isolated(dates, rows)
    earliest = _count_isolated(-dates[::-1], rows[::-1])  # mirrored, so that the earliest come last
    is_placeholder[len(dates) - latest :] = True
    is_placeholder[:earliest] = True
    suspects = [day for day in dates[is_placeholder] if str(np.datetime64(int(day), "D")) not in valid_dates]
    return np.asarray(np.isin(days, suspects))


def _count_isolated(dates: Array, rows: Array) -> int:
    """Return how many of the last dates lie apart from the others, given ascending dates with their rows."""
    after_long_pauses = np.flatnonzero(np.diff(dates) > 5 * _YEAR) + 1
    for first in after_long_pauses:  # `first` is also the number of dates before the pause
        beyond = len(dates) - int(first)
        if first < 3 or beyond >= first:  # most dates must come before it, and at least three
            continue
        distance = dates[first] - dates[first - 1]
        tail = dates[:first][-_TAIL:]
        # If dates thin out exponentially, the next one is expected about as far beyond the last as the tail's mean is
        # beyond its beginning.
        expected_step = tail.mean() - tail[0]
        steps = distance / expected_step
        if first < _TAIL and distance < 50 * _YEAR:  # few dates say little about their spacing
            continue
        most_rows_in_tail = rows[:first][-_TAIL:].max()
        rows_beyond = rows[first:]
        is_heap = beyond <= 2 and rows_beyond.max() >= max(_HEAP, 2 * most_rows_in_tail)
        # The more rows a heap has, the less distance it needs.
        is_distant_heap = is_heap and steps > 1.5 and steps * rows_beyond.sum() > 10
        is_very_distant = distance > 25 * _YEAR and steps > 10
        if is_distant_heap or is_very_distant:
            return beyond
    return 0
