"""Describe a study's subset, dates and computed terms at one site, so that the sites can be compared.

The survey sees only the rows that a subset keeps, so it misses a site whose ``weight > 50`` is in pounds. After the
survey, each site therefore sends an *outline*. For each such *input* of the study, it has flags, rounded quartiles,
and short hashes of the common values. No quartiles leave if the policy forbids them or the patients are too few.
"""

import logging
import math
from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._tables.missing_codes import missing_codes
from fedjob_client.data.dataset import Array, random_generator
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._numerics.patients import count_patients, patients_by_code, patients_of
from fedjob_protocol._schemas.study_inputs import InputKind, StudyInput, study_inputs
from fedjob_protocol._schemas.study_outline import InputOutline, KeptRows, Quartiles, SiteOutline, value_hash
from fedjob_protocol._survey.rules import CODINGS, ENOUGH_ROWS
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.inputs.totals import mean_quartiles
from fedjob_workloads._studies.site.placeholder_dates import is_placeholder_date

MOST_VALUES: Final = 30
"""With more common values, some differ between sites by chance, and their hashes coincide."""
MOST_CODES: Final = 7
ROUNDING_STEPS: Final = 8
"""The interquartile range spans between this many steps of the rounding, and twice as many."""

_log = logging.getLogger(__name__)


def site_outline(frame: Frame, inputs: Sequence[StudyInput], limits: Disclosure, *, is_partition: bool) -> SiteOutline:
    """Describe the inputs that the server asks for. One that the site's own copy of the study lacks stays blank."""
    outliner = _Outliner(frame, limits)
    asked = set(inputs)
    outlines = {}
    for study_input, expression in study_inputs(frame.selection).items():
        if study_input in asked:
            outlines[study_input] = outliner.outline(study_input, expression)
    return SiteOutline(
        rows=KeptRows(frame.eligible, frame.offered),
        analysed=len(frame),
        is_partition=is_partition,
        inputs=tuple(outlines.get(study_input, InputOutline()) for study_input in inputs),
    )


class _Outliner:
    """Describes the inputs of one study. Its arrays have an entry for each offered row."""

    def __init__(self, frame: Frame, limits: Disclosure) -> None:
        self._frame = frame
        self._limits = limits
        self._common = max(limits.min_cell, MIN_CELL)
        """The number of patients from which a value is common."""
        self._patients = frame.offered_patients
        self._is_analysed = np.zeros(frame.offered, dtype=bool)
        self._is_analysed[frame.rows] = True

    def outline(self, study_input: StudyInput, node: Node) -> InputOutline:
        if study_input.kind is InputKind.EVENT:
            return InputOutline(censors_several_codes=self._censors_several_codes(node))
        columns = self._frame.columns
        has_dates = all(columns[key].kind == "Date" for key in node.columns)
        if not has_dates and study_input.kind not in (InputKind.SUBSET_COLUMN, InputKind.TERM):
            return InputOutline()
        values = evaluate(node, columns)
        if values.kind == "Date":
            return InputOutline(has_placeholder_date=self._may_flag(node, is_placeholder_date(values.data)))
        if study_input.kind is InputKind.SUBSET_COLUMN:
            return self._of_subset_column(node, values, study_input.named_values)
        if study_input.kind is InputKind.SUBSET_DURATION:
            return self._of_numbers(values.data)
        return self._of_numbers(np.where(self._is_analysed, values.data, np.nan))

    def _of_subset_column(self, node: Node, values: Values, named_values: Sequence[str]) -> InputOutline:
        if not all(map(is_number, values.levels)):
            return InputOutline(**self._value_hashes(node, values, named_values))
        numbers = values.numbers(node)
        is_code = np.isin(numbers, missing_codes(numbers[np.isfinite(numbers)]))
        fields: dict[str, object] = {"has_missing_code": self._may_flag(node, is_code)}
        sample = self._sample(numbers)
        fields["is_constant"] = bool(len(sample) >= 4 * self._common and sample[0] == sample[-1])
        if len(np.unique(sample)) <= MOST_CODES:
            fields["coding"] = _coding(sample, self._common)
            fields |= self._value_hashes(node, values, named_values)
        return self._of_numbers(numbers).model_copy(update=fields)

    def _of_numbers(self, numbers: Array) -> InputOutline:
        sample = self._sample(numbers)
        if not self._limits.allow_quantiles or len(sample) < 4 * self._limits.min_cell:
            return InputOutline(is_withheld=bool(len(self._frame)))
        return InputOutline(quartiles=_rounded_quartiles(sample, self._limits.min_cell))

    def _sample(self, numbers: Array) -> Array:
        """Return one number of each patient, in order, with the extremes moved inwards until a whole cell has each."""
        rows = np.flatnonzero(np.isfinite(numbers))
        if self._patients is not None:
            rows = random_generator(0).permutation(rows)  # first visits are not typical
            _, first = np.unique(self._patients[rows], return_index=True)
            rows = rows[first]
        sample = np.sort(numbers[rows])
        min_cell = self._limits.min_cell
        if len(sample) < 2 * min_cell:
            return sample[:0]
        return np.asarray(np.clip(sample, sample[min_cell - 1], sample[-min_cell]))

    def _value_hashes(self, node: Node, values: Values, named_values: Sequence[str]) -> dict[str, Any]:
        """Return the fields about the common values of a column, and about the named ones that it lacks."""
        if not named_values:
            return {}
        category = values.as_category(node)
        places = category.positions(node, named_values)
        named = self._patients_by_code(places, len(named_values))
        unnamed = self._patients_by_code(np.where(np.isnan(places), category.data, np.nan), len(category.levels))
        counts = zip((*named_values, *category.levels), (*named, *unnamed), strict=True)
        common = [key for key, patients in counts if patients >= self._common]
        if not 0 < len(common) <= MOST_VALUES:
            return {}
        fewest = self._frame.consent.min_cell
        lacking = [key for key, patients in zip(named_values, named, strict=True) if patients < fewest]
        return {"common_values": _hashes(common), "lacking_values": _hashes(lacking)}

    def _censors_several_codes(self, event: Node) -> bool:
        (key,) = event.columns
        column = self._frame.columns[key]
        if column.kind != "Number":
            return False
        is_censored = self._is_analysed & (evaluate(event, self._frame.columns).data == 0)
        codes = Values(np.where(is_censored, column.data, np.nan)).as_category(event)
        patients = self._patients_by_code(codes.data, len(codes.levels))
        return 1 < sum(count >= self._limits.min_cell for count in patients) <= MOST_CODES

    def _may_flag(self, node: Node, has_placeholder: Array) -> bool:
        """Return whether enough patients enter the analysis with a placeholder. Only the site's log tells of fewer."""
        patients = count_patients(has_placeholder & self._is_analysed, self._patients)
        if 0 < patients < self._limits.min_cell:
            _log.warning("column %r seems to have a placeholder such as 999 or 1900-01-01 in a few rows", node.name)
        return patients >= self._limits.min_cell

    def _patients_by_code(self, codes: Array, length: int) -> list[int]:
        """Count the patients who have each code below ``length``. NaN is no code."""
        has_code = ~np.isnan(codes)
        counts = patients_by_code(codes[has_code].astype(np.int64), patients_of(self._patients, has_code), length)
        return [*map(int, counts)]


def _hashes(keys: Sequence[str]) -> tuple[int, ...]:
    return tuple(sorted({*map(value_hash, keys)}))


def _coding(sample: Array, common: int) -> tuple[int, int] | None:
    """Return the first and last code. A few patients on a longer scale lack one of these by chance."""
    codes, patients = np.unique(sample, return_counts=True)
    if len(codes) < 2 or (codes % 1).any() or len(sample) < ENOUGH_ROWS * (len(codes) - 1):
        return None
    coding = (int(codes[0]), int(codes[-1]))
    if coding not in CODINGS or (codes[0] < 0 and 0 in codes):
        return None
    return coding if min(patients[0], patients[-1]) >= common else None


def _rounded_quartiles(sample: Array, min_cell: int) -> Quartiles | None:
    """Return the median and the interquartile range, rounded to a power of two.

    With the quartiles 61.2, 70.9 and 81.5, the step is 2, so the median is 70 and the range 20. Fewer than three
    different numbers give ``None``, since their quartiles would only tell a share.
    """
    numbers, patients = np.unique(sample, return_counts=True)
    if len(numbers) < 3:
        return None
    # Mid-quantiles, since ordinary ones of whole numbers jump by chance.
    shares = (np.cumsum(patients) - patients / 2) / len(sample)
    lower, median, upper = np.interp([0.25, 0.5, 0.75], shares, numbers).tolist()
    largest_step = (upper - lower) / ROUNDING_STEPS
    if not 0 < largest_step < math.inf:
        return None
    step = 2.0 ** math.floor(math.log2(largest_step))
    rounded_patients = len(sample) // min_cell * min_cell
    weighted_median = rounded_patients * step * round(median / step)
    weighted_range = rounded_patients * step * round((upper - lower) / step)
    return mean_quartiles(rounded_patients, weighted_median, weighted_range)
