"""Flag the likely mistakes that only a site can see in its rows: codes among numbers, and repeated patients.

The survey adds these flags, called *signs*, to a site's summary, and the operator turns them into warnings. No value
leaves with them. A finding about fewer patients than the site's limit goes only to its own log. A *coding* is the
first and last code of a short scale, such as (1, 2) for a column that another site codes as (0, 1).
"""

import logging
from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.missing_codes import missing_code_rows, missing_codes
from fedjob_client._tables.reading.selected_rows import Rows
from fedjob_client._tables.site_table import SiteTable
from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients, patients_by_code, patients_of
from fedjob_protocol._survey.rules import CODINGS, ENOUGH_ROWS
from fedjob_protocol._survey.warnings import missing_code, repeated
from fedjob_protocol._tables.columns import spread
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import MIN_CELL, UNUSABLE, ColumnSummary, Kind, Sign

_THIS_SITE: Final = "this site (not in the survey)"
_WITHHELD_NAME: Final = "(withheld)"
_MOST_CODES: Final = 7

_log = logging.getLogger(__name__)


class Inspection:
    """Inspects the training rows of a job. With ``logs``, it logs the findings that may not leave the site."""

    def __init__(self, site: SiteTable, train: Rows, limits: Disclosure, *, logs: bool) -> None:
        self._site = site
        self._train = train
        self._logs = logs
        self._min_cell = limits.min_cell
        # One 999 ruins a slope, and the job's owner has the files of its own clients.
        self._fewest_to_flag = 1 if limits == OWN_CLIENT else limits.min_cell
        self._data_use = site.data_use
        self._slope_keys = self._data_use.slope_columns()
        self._time_keys = self._data_use.time_columns()
        self._ordered_keys = self._data_use.ordered_columns()
        self._stated_numeric_keys = set(map(name_key, site.settings.numeric))

    def fields(self, column: Column, summary: ColumnSummary) -> dict[str, object]:
        """Return ``signs`` and ``coding`` for the summary of a column that has only the training rows."""
        key = column.key
        if column.kind in UNUSABLE or not key:
            return {}
        numbers = self._known_numbers(column)
        patients = patients_of(self._train.patients, ~gaps(column)) if len(numbers) else None
        code_counts = _count_short_scale(numbers, patients)
        common_codes = sum(count >= max(self._min_cell, MIN_CELL) for count in code_counts.values())

        signs = []
        if self._flags_missing_code(column, numbers, patients):
            signs.append(Sign.MISSING_CODE)
        if common_codes > 2 and key in self._slope_keys and key not in self._stated_numeric_keys:
            signs.append(Sign.PER_UNIT)
        if summary.missing > 0 and key in self._slope_keys:
            signs.append(Sign.FILLED)
        if key in self._time_keys:
            signs.append(Sign.TIME)
        if self._data_use.is_left_out(key):
            signs.append(Sign.UNUSED)
        coding = _coding(summary, code_counts, self._min_cell) if column.kind is Kind.NUMBER else None
        return {"signs": tuple(sign.value for sign in signs) or None, "coding": coding}

    def repeated(self) -> Iterator[str]:
        """Yield the keys of the identifiers that several rows share, unless the model allows for that."""
        rows = self._data_use.independent_rows(self._train)
        if rows is None:
            return
        table = self._train.table
        grouping_keys = self._data_use.grouping_columns()
        for key, codes in table.identifiers.items():
            if key in grouping_keys:
                continue
            rows_by_identifier = np.bincount(codes[rows] + 1)[1:]  # -1 is a missing value
            repeated_patients = np.count_nonzero(rows_by_identifier > 1)
            may_flag = repeated_patients >= self._fewest_to_flag
            if may_flag and self._site.offers(key):
                yield key
            elif may_flag and table.patients is not None:
                yield _WITHHELD_NAME
            elif repeated_patients and self._logs:
                _log.warning("%s", repeated(_THIS_SITE, [repr(key)], self._site.design))

    def _flags_missing_code(self, column: Column, numbers: Array, patients: Array | None) -> bool:
        if not missing_code_rows(numbers):
            return False
        affected = count_patients(np.isin(numbers, missing_codes(numbers)), patients)
        if 0 < affected < self._fewest_to_flag and self._logs:
            _log.warning("%s", missing_code(_THIS_SITE, repr(column.name)))
        return affected >= self._fewest_to_flag

    def _known_numbers(self, column: Column) -> Array:
        """Return the numbers that are not missing. A category has some only if the model takes them in order."""
        if column.kind is not Kind.CATEGORY:
            is_missing = np.isnan(column.values)
            return column.values[~is_missing] if is_missing.any() else column.values
        if column.key in self._ordered_keys and all(map(is_number, column.levels)):
            level_numbers = np.array([float(level) for level in column.levels])
            return np.asarray(level_numbers[column.values[column.values >= 0]])
        return np.zeros(0)


def _count_short_scale(numbers: Array, patients: Array | None) -> dict[int, int]:
    """Count the patients who have each number, if all are among a few whole ones from -1 to 9."""
    for sample in (numbers[:100], numbers):  # the first rows rule out most columns
        if not len(sample) or sample.min() < -1 or sample.max() > 9:
            return {}
        if (sample != sample.astype(np.int8)).any():
            return {}
    sizes = patients_by_code(numbers.astype(np.int8) + 1, patients)
    counts = {code: size for code, size in enumerate(sizes.tolist(), start=-1) if size}
    return counts if len(counts) <= _MOST_CODES else {}


def _coding(summary: ColumnSummary, counts: dict[int, int], min_cell: int) -> tuple[int, int] | None:
    """Return the first and last code of a column, if they are evident and tell of no rare value."""
    if summary.is_masked:  # the mean tells the usual number, and the rare ones must not matter
        is_mostly_two = summary.counted >= ENOUGH_ROWS and spread([summary])[0] == 2
        return (1, 2) if is_mostly_two else None
    low = min(counts, default=0)
    high = max(counts, default=0)
    if (low, high) not in CODINGS or (low < 0 and 0 in counts):
        return None
    if min(counts[low], counts[high]) < min_cell and not summary.levels:  # levels tell that there are only 0 and 1
        return None
    # A few rows of a longer scale lack its first or last code by chance.
    distinctive_code = high if low == 1 else low
    has_enough_patients = sum(counts.values()) >= ENOUGH_ROWS * (len(counts) - 1)
    if counts[distinctive_code] >= MIN_CELL and has_enough_patients:
        return low, high
    return None
