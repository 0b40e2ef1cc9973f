"""Detect numbers that stand for a missing value, such as 999 among ages or 9 among the grades 1 to 4.

The survey and a site's draft of its offer use this. A number counts if it is a customary code, lies at
one end of the column, and is isolated from the rest. So 99 counts among ages up to 60, but not among ages up to 97.
All functions take the numbers of one column, without NaN.
"""

from collections.abc import Collection
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import MIN_CELL

_NINES: Final = (99.9, 99.99, 999.9, 999.99, 9999.9, *(10**digits - 1 for digits in range(1, 10)))
_SEVENS: Final = (7, 77, 777, 7777, 77777, 97, 997, 9997, 99997)
_EIGHTS: Final = (8, 88, 888, 8888, 88888, 98, 998, 9998, 99998)
_POSITIVE_CODES: Final = (*_NINES, *_SEVENS, *_EIGHTS)
_CODES: Final = frozenset({-1, *_POSITIVE_CODES, *(-code for code in _POSITIVE_CODES)})
_TAIL: Final = 10
"""The number of extreme values whose spacing shows how far a further one may lie."""
_HEAP: Final = 3
"""So many rows with the same extreme value are a *heap*, which is unlikely to be chance."""


def missing_codes(numbers: Array, valid_keys: Collection[str] = ()) -> list[float]:
    """Return the numbers that seem to be codes for a missing value and are not declared valid, in ascending order."""
    if len(numbers) <= _TAIL:
        return []
    codes: set[float] = set()
    for sign, end in ((1, float(numbers.max())), (-1, float(numbers.min()))):
        if sign * end > 0 and end in _CODES and (rows := _count_coded_rows(sign * numbers, sign)):
            outward = np.sort(sign * numbers)  # the coded end comes last
            extremes = sign * outward[-rows:]
            codes.update(extremes.tolist())
    return sorted(code for code in codes if value_key(code) not in valid_keys)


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
        if other_rows < max(rows, _TAIL):  # the other rows must be at least half, and enough to show their spacing
            break
        # A lone 7 or 88 is probably a measurement, unlike a lone 99 or 888.
        is_typical = rows >= _HEAP or code in _NINES or code > 100
        if is_typical and _is_isolated(code, rows, values[:position], counts[:position]):
            coded_rows = rows
    return coded_rows


def _is_isolated(code: float, rows: int, values: Array, counts: Array) -> bool:
    """Return whether a code lies apart from the distinct ``values`` below it, which have ``counts`` rows each."""
    largest = values[-1]
    distance = code - largest
    value_range = largest - values[0]
    is_short_scale = code < 10 and len(values) < _TAIL
    if is_short_scale:
        # Grades from 1 to 4 end with many rows, so a 9 is a code. A count, as of children, thins out and may reach 9.
        is_consecutive = len(values) > 1 and (np.diff(values) == 1).all()
        is_largest_common = counts[-1] >= MIN_CELL
        ends_abruptly = is_largest_common and (rows >= _HEAP or len(values) <= 3)
        is_code_common = rows >= MIN_CELL
        return bool(is_consecutive and distance >= 4 and (ends_abruptly or is_code_common))
    if distance > 5 * value_range:
        # Any number is far from a constant, so beside one only a long code such as 999 counts.
        is_constant = value_range == 0
        return not is_constant or code > 100
    if len(values) < _TAIL:
        return False
    repeats = np.minimum(counts[-_TAIL:], _TAIL)
    tail = np.repeat(values[-_TAIL:], repeats)[-_TAIL:]  # the largest rows, with ties
    # The step from the largest value of an exponential tail to the next is about the mean excess in that tail.
    mean_excess = tail.mean() - tail[0]
    mean_spacing = np.diff(values[-_TAIL:]).mean()
    steps = distance / max(mean_excess, mean_spacing)
    if rows >= _HEAP:  # the more rows share the code, the nearer it may lie
        return bool(steps > 1.5 and rows * steps > 10)
    has_other_sign = largest <= 0  # such as -1 among positive numbers
    is_implausible = distance > value_range or has_other_sign
    return bool(steps > 10 and is_implausible)
