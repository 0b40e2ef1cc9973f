"""Flag the likely mistakes that only a site can see in its rows: codes among numbers, and repeated patients.

The survey adds these flags, called *signs*, to a site's summary, and the operator turns them into findings. No value
leaves with them. A finding about fewer patients than the site's limit goes only to its own log. A *coding* is the
first and last code of a short scale, such as (1, 2) for a column that another site codes as (0, 1).

A *slope column* enters a regression as a number, with one coefficient. That is a mistake if its numbers are codes for
categories.
"""

import logging
from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.offer import offer_of
from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients, patients_by_code, patients_of
from fedjob_protocol._tables.keys import is_number, value_key
from fedjob_protocol._tables.summary import MIN_CELL, UNUSABLE, ColumnSummary, Kind, Sign
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.site.missing_codes import missing_codes
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import column_keys
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.survey.columns import spread
from fedjob_workloads._tables.survey.rules import CODINGS, ENOUGH_ROWS, has_many_gaps
from fedjob_workloads._tables.survey.warnings import missing_code, repeated

_THIS_SITE: Final = "this site (not in the data check)"
_MOST_CODES: Final = 7
"""The most distinct numbers of a short scale."""
_EVIDENT_PATIENTS: Final = MIN_CELL
"""The fewest patients who show that a code is in real use, however low the site's own limit is."""

_log = logging.getLogger(__name__)


class Inspection:
    """Inspects the training rows of a job. With ``logs``, it logs the findings that may not leave the site."""

    def __init__(self, site: SiteTable, train: Rows, limits: Disclosure, *, logs: bool) -> None:
        self._site = site
        self._train = train
        self._logs = logs
        self._min_cell = limits.min_cell
        # A single 999 ruins a slope. A client that the job's owner has started may flag it: the owner has its file.
        self._fewest_to_flag = 1 if limits == OWN_CLIENT else limits.min_cell
        self._data_use = site.data_use
        self._slope_keys = self._data_use.slope_columns()
        self._time_keys = self._data_use.time_columns()
        self._ordered_keys = self._data_use.ordered_columns()
        self._stated_numeric_keys = column_keys(site.settings.numeric)

    def fields(self, column: Column, summary: ColumnSummary) -> dict[str, object]:
        """Return ``signs``, ``coding`` and ``leak`` for the summary of a column that has only the training rows."""
        key = column.key
        is_placeholder = not key  # for the label of a table that has none
        if column.kind in UNUSABLE or is_placeholder:
            return {}
        numbers = self._known_numbers(column)
        patients = patients_of(self._train.patients, ~gaps(column)) if len(numbers) else None
        code_counts = _count_short_scale(numbers, patients)
        fewest_for_common = max(self._min_cell, _EVIDENT_PATIENTS)
        common_codes = sum(count >= fewest_for_common for count in code_counts.values())
        seems_categorical = common_codes > 2 and key not in self._stated_numeric_keys
        gets_slope = key in self._slope_keys

        signs = []
        if self._takes_as_quantity(column) and self._flags_missing_code(column, numbers, patients):
            signs.append(Sign.MISSING_CODE)
        if seems_categorical and gets_slope and column.kind is Kind.NUMBER:
            signs.append(Sign.PER_UNIT)
        if key == self._site.design.label and self._lacks_many_events():
            signs.append(Sign.EMPTY_EVENT)
        if key in self._time_keys:
            signs.append(Sign.TIME)
        if self._data_use.is_left_out(key):
            signs.append(Sign.UNUSED)
        valid_keys = self._site.settings.valid_keys(key)
        has_levels = column.kind is Kind.CATEGORY and bool(summary.levels)
        if has_levels and valid_keys.issuperset(level.key for level in summary.levels):
            signs.append(Sign.VALID_LEVELS)
        is_class_label = column.kind is Kind.CATEGORY and key == self._site.design.label  # the survey compares these
        coding = None if is_class_label else _coding(summary, code_counts, self._min_cell)
        has_valid_codes = coding is not None and valid_keys.issuperset(map(value_key, coding))
        is_checked = self._site.settings.rule_of(key).checked
        if is_checked or has_valid_codes:  # declared codes explain another mean
            signs.append(Sign.CHECKED)
        leak = None if is_checked else summary.leak
        return {
            "signs": tuple(sign.value for sign in signs) or None,
            "coding": None if has_valid_codes else coding,
            "leak": leak,
        }

    def repeated(self) -> Iterator[str]:
        """Yield the keys of the identifiers that several rows share, unless the model allows for that."""
        settings = self._site.settings
        table = self._train.table
        settled_keys = self._data_use.grouping_columns() | column_keys([settings.group, *settings.categorical])
        keys = [key for key in table.identifiers if key not in settled_keys]
        if offer_of(self._site.config) is None:  # at a site, the reader does not guess among the policy's columns
            keys = [key for key in keys if key == table.likely_group]
        for key in keys:
            repeated_patients = self._repeated_patients(table.identifiers[key])
            may_flag = repeated_patients >= self._fewest_to_flag
            if may_flag and self._site.offers(key):
                yield key
            elif repeated_patients and self._logs:
                _log.warning("%s", repeated(_THIS_SITE, [repr(key)], self._site.design))

    def _repeated_patients(self, ids: Array) -> int:
        """Count the ids whose rows the job would take for different patients. A missing id has the code -1."""
        split = self._train.table.split
        is_only_tested = not self._site.fits_regression and not self._site.design.has_formula
        if split is not None and is_only_tested:  # a given split may keep each patient on one side
            return int(np.count_nonzero(np.intersect1d(ids[split.is_held_out], ids[~split.is_held_out]) >= 0))
        rows_by_id = (np.bincount(ids[rows] + 1)[1:] for rows in self._data_use.independent_rows(self._train))
        return max((int(np.count_nonzero(rows > 1)) for rows in rows_by_id), default=0)

    def _takes_as_quantity(self, column: Column) -> bool:
        """Return whether a wild number would harm the model. A tree splits it off, and a factor gives it a level."""
        if column.kind is Kind.CATEGORY:
            return column.key in self._ordered_keys
        return not self._site.keeps_gaps or column.key == self._site.design.label

    def _lacks_many_events(self) -> bool:
        design = self._site.design
        if design.time is None or self._site.settings.rule_of(design.label).missing:
            return False
        table = self._train.table
        lacks_event = gaps(self._train.label) & ~gaps(table.columns[design.time])
        affected = count_patients(lacks_event, table.patients)
        return affected >= self._min_cell and has_many_gaps(int(lacks_event.sum()), table.rows)

    def _flags_missing_code(self, column: Column, numbers: Array, patients: Array | None) -> bool:
        """Return whether enough patients have a code such as 999 for a missing value. Fewer are only logged."""
        valid_keys = self._site.settings.valid_keys(column.key)
        codes = missing_codes(numbers, valid_keys)
        if codes and self._site.config.partition:  # in a small part of a file, a true number may lie apart by chance
            whole = missing_codes(self._known_numbers(self._train.table.columns[column.key]), valid_keys)
            codes = [code for code in codes if code in whole]
        if not codes:
            return False
        affected = count_patients(np.isin(numbers, codes), patients)
        if 0 < affected < self._fewest_to_flag and self._logs:
            _log.warning("%s", missing_code(_THIS_SITE, repr(column.name)))
        return affected >= self._fewest_to_flag

    def _known_numbers(self, column: Column) -> Array:
        """Return the numbers that are not missing. A category has some only if all its levels are numbers."""
        if column.kind is not Kind.CATEGORY:
            is_missing = np.isnan(column.values)
            return column.values[~is_missing] if is_missing.any() else column.values
        if all(map(is_number, column.levels)):
            level_numbers = np.array([float(level) for level in column.levels])
            return np.asarray(level_numbers[column.values[column.values >= 0]])
        return np.zeros(0)


def _count_short_scale(numbers: Array, patients: Array | None) -> dict[int, int]:
    """Count the patients who have each number, if all are among a few whole ones from -1 to 9."""
    for sample in (numbers[:100], numbers):  # the first rows rule out most columns
        if not len(sample) or sample.min() < -1 or sample.max() > 9 or (sample != sample.astype(np.int8)).any():
            return {}
    sizes = patients_by_code(numbers.astype(np.int8) + 1, patients)
    counts = {code: size for code, size in enumerate(sizes.tolist(), start=-1) if size}
    return counts if len(counts) <= _MOST_CODES else {}


def _coding(summary: ColumnSummary, counts: dict[int, int], min_cell: int) -> tuple[int, int] | None:
    """Return the first and last code of a column, if they are evident and tell of no rare value.

    ``counts`` has the number of patients with each code, and ``min_cell`` is the site's limit.
    """
    if summary.hides_values:
        return _coding_of_nearly_constant(summary)
    low = min(counts, default=0)
    high = max(counts, default=0)
    has_three_signs = low < 0 and 0 in counts  # -1, 0 and 1 are not the two codes of the coding (-1, 1)
    if (low, high) not in CODINGS or has_three_signs:
        return None
    has_rare_end = min(counts[low], counts[high]) < min_cell
    is_told_as_binary = bool(summary.levels)  # the summary of numbers has levels only if all are 0 or 1
    if has_rare_end and not is_told_as_binary:
        return None
    # A small sample of a longer scale may lack its first or last code by chance, so demand enough patients. The
    # distinctive code is the one that the rival coding lacks: 2 for (1, 2), and 0 for (0, 1).
    distinctive_code = high if low == 1 else low
    has_enough_patients = sum(counts.values()) >= ENOUGH_ROWS * (len(counts) - 1)
    if counts[distinctive_code] >= _EVIDENT_PATIENTS and has_enough_patients:
        return low, high
    return None


def _coding_of_nearly_constant(summary: ColumnSummary) -> tuple[int, int] | None:
    """Guess from the usual number alone, which the summary sends as the mean. More would tell of the few others."""
    if summary.counted < ENOUGH_ROWS:
        return None
    usual_number, _deviation = spread([summary])
    return (1, 2) if usual_number == 2 else None  # a column that is nearly always 2 is probably coded as 1 and 2
