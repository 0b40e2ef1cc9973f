"""Detect numbers that stand for a missing value, such as 999 among ages or 9 among the grades 1 to 4.

The survey and a site's draft of its offer use this for warnings. A number counts if it is a customary code, lies at
one end of the column, and is isolated from the rest. So 99 counts among ages up to 60, but not among ages up to 97.
All functions take the numbers of one column, without NaN.
"""

from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import MIN_CELL

_NINES: Final = (99.9, 99.99, 999.9, 999.99, 9999.9, *(10**digits - 1 for digits in range(1, 10)))
_SEVENS: Final = (7, 77, 777, 7777, 77777, 97, 997, 9997, 99997)
_EIGHTS: Final = (8, 88, 888, 8888, 88888, 98, 998, 9998, 99998)
_POSITIVE_CODES: Final = (*_NINES, *_SEVENS, *_EIGHTS)
_CODES: Final = frozenset({-1, *_POSITIVE_CODES, *(-code for code in _POSITIVE_CODES)})
_TAIL: Final = 10
"""The number of extreme values whose spacing shows how far a further one may lie."""
_HEAP: Final = 3
"""The number of rows with one extreme value that is unlikely to be chance."""


def missing_code_rows(numbers: Array) -> int:
    """Return the number of rows that seem to have a code for a missing value."""
    return sum(rows for _, rows in _coded_ends(numbers))


def missing_codes(numbers: Array) -> list[float]:
    """Return the numbers that seem to be codes for a missing value, in ascending order."""
    codes: set[float] = set()
    for sign, rows in _coded_ends(numbers):
        if rows:
            extremes = sign * np.sort(sign * numbers)[-rows:]
            codes.update(extremes.tolist())
    return sorted(codes)


def _coded_ends(numbers: Array) -> Iterator[tuple[int, int]]:
    """Yield 1 for the upper end and -1 for the lower one, each with the number of its rows that have codes."""
    if len(numbers) <= _TAIL:
        return
    highest = float(numbers.max())
    if highest > 0 and highest in _CODES:
        yield 1, _count_coded_rows(numbers, sign=1)
    lowest = float(numbers.min())
    if lowest < 0 and lowest in _CODES:
        yield -1, _count_coded_rows(-numbers, sign=-1)


def _count_coded_rows(numbers: Array, sign: int) -> int:
    """Count the rows of the largest numbers, as far as these are isolated codes. All were multiplied by ``sign``."""
    values, counts = np.unique(numbers, return_counts=True)
    coded_rows = 0
    for position in range(len(values) - 1, 0, -1):
        code = float(values[position])
        if code <= 0 or sign * code not in _CODES:
            break
        rows = int(counts[position:].sum())
        other_rows = len(numbers) - rows
        if other_rows < max(rows, _TAIL):
            break
        is_typical = rows >= _HEAP or code in _NINES or code > 100
        if is_typical and _is_isolated(code, rows, values[:position], counts[:position]):
            coded_rows = rows
    return coded_rows


def _is_isolated(code: float, rows: int, values: Array, counts: Array) -> bool:
    """Return whether a code lies apart from the distinct ``values`` below it, which have ``counts`` rows each."""
    distance = code - values[-1]
    value_range = values[-1] - values[0]
    if code < 10 and len(values) < _TAIL:  # unlike a count, a list of codes ends abruptly
        is_list = len(values) > 1 and (np.diff(values) == 1).all()
        is_abrupt = counts[-1] >= MIN_CELL and (rows >= _HEAP or len(values) <= 3)
        return bool(is_list and distance >= 4 and (is_abrupt or rows >= MIN_CELL))
    if distance > 5 * value_range:
        return bool(value_range or code > 100)
    if len(values) < _TAIL:
        return False
    tail = np.repeat(values[-_TAIL:], np.minimum(counts[-_TAIL:], _TAIL))[-_TAIL:]
    # The step from the largest value of an exponential tail to the next is about the mean excess in that tail.
    mean_excess = tail.mean() - tail[0]
    mean_spacing = np.diff(values[-_TAIL:]).mean()
    steps = distance / max(mean_excess, mean_spacing)
    if rows >= _HEAP:
        return bool(steps > 1.5 and rows * steps > 10)
    return bool(steps > 10 and (distance > value_range or values[-1] <= 0))
