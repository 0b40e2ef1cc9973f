"""Read dates as days since 1970. Neither the order of day and month nor the century is ever guessed.

The table reader calls this for columns that a job computes with, as for a follow-up time. A column is read in each
possible order, and accepted only if all orders that fit every cell agree. So ``13/02/2024`` settles its column, while
``01/02/2024`` alone needs a rule in ``recode``. *Serial* dates are numbers that count from a program's epoch.
"""

import datetime as dt
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.column_rule import ColumnRule
from fedjob_protocol._tables.keys import folded
from fedjob_workloads._tables.reading.grid import Arrow, Grid, as_numpy, distinct

DAY_SECONDS: Final = 86_400
SERIALS: Final = {
    "Excel": (-25_569, 1),
    "R": (0, 1),
    "SAS": (-3653, 1),
    "SPSS": (-141_428, DAY_SECONDS),
    "Stata": (-3653, 1),
    "Unix": (0, DAY_SECONDS),
}
"""By program: its day 0, in days since 1970, and the units that it counts per day."""
_ORDERS: Final = ("DMY", "MDY", "YMD")
_EPOCH: Final = dt.date(1970, 1, 1)
_MONTHS: Final = ("j[aä]n", "feb", "m[aä]r|mrz", "apr", "ma[iy]", "jun", "jul", "aug", "sep", "o[ck]t", "nov", "de[cz]")
_CLOCK: Final = re.compile(
    r"(?<=\d),?[ t:]([01]?\d|2[0-4]):([0-5]\d)(?::(\d\d(?:[.,]\d+)?))? ?([ap]m)? ?(?:z|utc|([-+])(\d\d):?(\d\d)?)?$"
)
"""A time after a date, such as ``2:30:15 pm +01:00``."""
_PARTS: Final = re.compile(
    r"(?:[a-z]+,? )??(\d{1,4}(?!\d)|[a-zä]{3,9}\b)(?:st|nd|rd|th)?[-/. ]*"
    r"(\d\d?(?!\d)|[a-zä]{3,9})(?:st|nd|rd|th)?[-/., ]*(\d{1,4})"
)
"""The three parts of a date in any order, such as ``13.2.24`` or ``tue, feb 13th 2024``."""
_SERIAL: Final = re.compile(r"-?\d+([.,]\d+)?(e[-+]?\d+)?")


def read_days(grid: Grid, place: int, is_gap: Callable[[str], bool], notes: list[str]) -> Array | None:
    """Return the days of a column, or ``None`` if it has only months or times of the day; raise `DataError`."""
    texts, codes = distinct(grid.columns[place])  # row i has texts[codes[i]]
    rule = grid.facts_of(place).rule
    if (days := _iso_days(texts)) is not None:
        return np.asarray(days[codes])
    cells = ["" if is_gap(text) else folded(text) for text in texts.to_pylist()]
    if rule.dates is None and _are_from_excel(cells):
        rule = rule.model_copy(update={"dates": "Excel"})
        notes.append(f"column {grid.name(place)!r} is taken to count days as Excel does (data.parameters.recode)")
    filled = np.array(list(map(bool, cells)))
    orders = [rule.dates] if rule.dates in _ORDERS else _ORDERS
    readings = [np.array([_days(cell, str(order), rule) for cell in cells]) for order in orders]
    best = min(readings, key=lambda days: int(np.isnan(days).sum()))
    if (wrong := filled & np.isnan(best)).any():
        has_full_dates = any(_parts(_CLOCK.sub("", cell)) or _SERIAL.fullmatch(cell) for cell in cells)
        if rule.dates is None and not has_full_dates:
            return None
        row = int(wrong[codes].argmax())
        raise grid.refusal(row, place, _problem(grid, place, cells[codes[row]], rule))
    for other in readings:
        fits_every_cell = not np.isnan(other[filled]).any()
        differs = filled & (other != best)
        if fits_every_cell and differs.any():
            problem = f"does not show the order of day, month and year; {grid.advice(place, 'dates: DMY')}, MDY or YMD"
            raise grid.refusal(int(differs[codes].argmax()), place, problem)
    return np.asarray(best[codes])


def _iso_days(texts: Arrow) -> Array | None:
    """Return the days if all texts follow ISO 8601, which pyarrow reads fast. Fractions are cut to microseconds."""
    filled = pc.if_else(pc.is_in(texts, pa.array(["", "NA"])), None, texts)
    filled = pc.replace_substring_regex(filled, r"(\.\d{6})\d+", r"\1")
    for kind in (pa.timestamp("us"), pa.timestamp("us", "UTC")):
        with suppress(pa.ArrowInvalid):
            filled[:20].cast(kind)  # fail early: a cast of all cells would go on slowly after its first error
            return as_numpy(filled.cast(kind).cast(pa.int64())) / (DAY_SECONDS * 1e6)
    return None


def _are_from_excel(cells: list[str]) -> bool:
    """Return whether numbers are Excel's serial dates. Those of other programs stay below 30,000 until 2042."""
    numbers = [float(cell.replace(",", ".")) for cell in cells if _SERIAL.fullmatch(cell)]
    return bool(numbers) and min(numbers) > 10_000 and 30_000 < max(numbers) < 60_000


def _problem(grid: Grid, place: int, cell: str, rule: ColumnRule) -> str:
    """Return why a cell cannot be read as a date, and the rule of ``recode`` that may help."""
    with_century = rule.model_copy(update={"last_year": 2030})
    may_lack_century = not re.search(r"\d{4}", cell) and rule.last_year is None
    if may_lack_century and any(not np.isnan(_days(cell, order, with_century)) for order in _ORDERS):
        advice = grid.advice(place, "dates: DMY, lastYear: 2030")
        return f"has no century; {advice}, with its order (DMY, MDY or YMD) and the latest year that it may have"
    gap = f"if it means a missing value, {grid.advice(place, 'missing: [VALUE]')}"
    if _SERIAL.fullmatch(cell):
        return f"is a number; if it is a date, {grid.advice(place, 'dates: Excel')}, R, SAS, SPSS, Stata or Unix; {gap}"
    return f"is no date, or has another order than the column's other dates; correct it, or {gap}"


def _parts(text: str, order: str | None = None) -> tuple[str, ...] | None:
    """Split a date into its three parts, in the written order. Digits such as 13022024 need a stated ``order``."""
    if text.isdecimal() and order in {"DMY", "MDY"} and len(text) in {7, 8}:
        return text[:-6], text[-6:-4], text[-4:]
    match = re.fullmatch(r"((?:19|20)\d\d)(\d\d)(\d\d)", text) or _PARTS.fullmatch(text)
    return match.groups() if match else None


def _days(cell: str, order: str, rule: ColumnRule) -> float:
    """Return NaN for a cell that is no date in this order."""
    if rule.dates in SERIALS and _SERIAL.fullmatch(cell):
        origin, steps = SERIALS[rule.dates]
        return origin + float(cell.replace(",", ".")) / steps
    clock = _CLOCK.search(cell)
    date_text = cell[: clock.start()] if clock else cell
    parts = _parts(date_text, rule.dates)
    if not parts:
        return np.nan
    if parts[0].isalpha():
        order = "MDY"
    elif len(parts[0]) == 4:
        order = "YMD"
    year, month, day = (parts[order.index(letter)] for letter in "YMD")
    month = _month_number(month)
    if len(year) == 2 and rule.last_year:
        # The latest year with these digits: up to 2030, 29 is 2029, and 31 is 1931.
        year = str(rule.last_year - (rule.last_year - int(year)) % 100)
    if len(year) == 4:
        with suppress(ValueError):
            days = (dt.date(int(year), int(month), int(day)) - _EPOCH).days
            return (days * DAY_SECONDS + (_seconds(clock) if clock else 0)) / DAY_SECONDS
    return np.nan


def _month_number(month: str) -> str:
    """Return "3" for "march" or "märz"; a text that names no month is returned as it is."""
    numbers = (str(number) for number, pattern in enumerate(_MONTHS, 1) if re.match(pattern, month))
    return next(numbers, month) if month.isalpha() else month


def _seconds(clock: re.Match[str]) -> float:
    """Return the seconds since midnight of a match of `_CLOCK`; in UTC if it has a time zone."""
    hour, minute, second, am_or_pm, sign, zone_hours, zone_minutes = clock.groups(default="0")
    hours = int(hour)
    if am_or_pm == "am":
        hours %= 12
    elif am_or_pm == "pm":
        hours = hours % 12 + 12
    minutes_ahead = (60 * int(zone_hours) + int(zone_minutes)) * (-1 if sign == "-" else 1)
    return 60 * (60 * hours + int(minute) - minutes_ahead) + float(second.replace(",", "."))
