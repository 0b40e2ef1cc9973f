"""Describe a study's subset, dates and computed terms at one site, so that the sites can be compared.

The survey sees only the rows that a subset keeps, so it misses a site whose ``weight > 50`` is in pounds. After the
survey, each site therefore sends an *outline*. For each such *input* of the study, it has flags, rounded quartiles,
and short hashes of the common values. No quartiles leave if the policy forbids them or the patients are too few,
nor of a column that is declared as checked.

The *frame* has the rows that the file *offers*, and marks those that the study *analyses*. ``limits.min_cell`` is the
fewest patients that the site allows in a group.

In a project, all rows count as analysed and none is counted, so that an outline does not depend on the subset.
"""

import logging
import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.data.dataset import Array, random_generator
from fedjob_protocol._numerics.patients import count_patients, patients_by_code, patients_of
from fedjob_protocol._tables.keys import is_number, name_key, value_key
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.inputs.totals import mean_quartiles
from fedjob_workloads._studies.schemas.inputs import InputKind, StudyInput, plan_inputs
from fedjob_workloads._studies.schemas.outline import InputOutline, KeptRows, Quartiles, SiteOutline, value_hash
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.site.placeholder_dates import is_placeholder_date
from fedjob_workloads._studies.site.surveyed_rows import in_any, lacks_sample, may_blind
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.reading.options import FileFormat
from fedjob_workloads._tables.site.missing_codes import missing_codes
from fedjob_workloads._tables.survey.rules import CODINGS, ENOUGH_ROWS

MOST_VALUES: Final = 30
"""The limit on common values to compare. With more, some differ between sites by chance, and hashes coincide."""
MOST_CODES: Final = 7
"""A column with up to so many different numbers is taken for codes, such as 1 and 2, and not for measurements."""
ROUNDING_STEPS: Final = 8
"""The interquartile range spans between this many steps of the rounding, and twice as many."""

_log = logging.getLogger(__name__)


def site_outline(
    frames: Mapping[str, Frame],
    inputs: Sequence[StudyInput],
    limits: Disclosure,
    settings: FileFormat,
    *,
    is_partition: bool,
) -> SiteOutline:
    """Describe the inputs that the server asks for. One that the site's own copy of the study lacks stays blank."""
    frame = frames[MAIN]
    selections = {model: each.selection for model, each in frames.items()}
    asked = set(inputs)
    outlines = {}
    blinded = []
    blinds = may_blind(frames.values())
    is_in_project = frame.consent.clearance is not None
    for study_input, (expression, models) in plan_inputs(selections, is_in_project=is_in_project).items():
        if study_input in asked:
            sharing = [frames[model] for model in models]
            is_of_all_rows = study_input.kind in (InputKind.SUBSET_COLUMN, InputKind.SUBSET_DURATION)
            if blinds and not is_of_all_rows and lacks_sample(sharing):
                blinded.append(study_input)
            outliner = _Outliner(sharing, limits, settings.valid_keys(name_key(study_input.name)))
            outline = outliner.outline(study_input, expression)
            if any(settings.rule_of(key).checked for key in expression.columns):
                outline = InputOutline(**outline.model_dump(exclude_unset=True, exclude={"quartiles", "is_constant"}))
            outlines[study_input] = outline
    return SiteOutline(
        rows=KeptRows(kept=0, offered=0) if is_in_project else KeptRows(kept=frame.eligible, offered=frame.offered),
        analysed=1 if is_in_project else int(in_any(frames.values()).sum()),
        is_partition=is_partition,
        blinded_inputs=tuple(position for position, study_input in enumerate(inputs) if study_input in blinded),
        blinds_rows=blinds and not len(frame),
        inputs=tuple(outlines.get(study_input, InputOutline()) for study_input in inputs),
    )


class _Outliner:
    """Describes an input that some models share. Its arrays have an entry for each offered row."""

    def __init__(self, frames: Sequence[Frame], limits: Disclosure, valid_keys: frozenset[str]) -> None:
        frame = frames[0]
        self._valid_keys = valid_keys
        """The values of the input's column that are declared true."""
        self._frame = frame
        self._limits = limits
        self._min_common = max(limits.min_cell, MIN_CELL)
        """The number of patients from which a value is common."""
        self._patients = frame.offered_patients
        self._is_analysed = in_any(frames) | (frame.consent.clearance is not None)

    def outline(self, study_input: StudyInput, node: Node) -> InputOutline:
        if study_input.kind is InputKind.SUBSET:
            rows = KeptRows(kept=self._frame.eligible, offered=self._frame.offered)
            return InputOutline(rows=rows if rows.kept else None)
        if study_input.kind is InputKind.EVENT:
            return InputOutline(censors_several_codes=self._censors_several_codes(node))
        columns = self._frame.columns
        has_dates = all(columns[key].kind == "Date" for key in node.columns)
        needs_dates = study_input.kind not in (InputKind.SUBSET_COLUMN, InputKind.TERM)
        if needs_dates and not has_dates:
            return InputOutline()
        values = evaluate(node, columns)
        if values.kind == "Date":
            return InputOutline(
                has_placeholder_date=self._may_flag(node, is_placeholder_date(values.data, self._valid_keys))
            )
        if study_input.kind is InputKind.SUBSET_COLUMN:
            return self._of_subset_column(node, values, study_input.named_values)
        if values.kind == "Category":  # such as ifelse() of two columns of words, which the survey compares
            return InputOutline()
        if study_input.kind is InputKind.SUBSET_DURATION:
            return self._of_numbers(values.data)
        return self._of_numbers(np.where(self._is_analysed, values.data, np.nan))

    def _of_subset_column(self, node: Node, values: Values, named_values: Sequence[str]) -> InputOutline:
        has_words = not all(map(is_number, values.levels))
        if has_words:
            return InputOutline(**self._value_hashes(node, values, named_values))
        numbers = values.numbers(node)
        is_missing_code = np.isin(numbers, missing_codes(numbers[np.isfinite(numbers)], self._valid_keys))
        fields: dict[str, object] = {"has_missing_code": self._may_flag(node, is_missing_code)}
        sample = self._sample(numbers)
        is_large = len(sample) >= 4 * self._min_common
        fields["is_constant"] = bool(is_large and sample[0] == sample[-1])  # the sample is sorted
        if len(np.unique(sample)) <= MOST_CODES:
            coding = _coding(sample, self._min_common)
            is_declared = self._valid_keys.issuperset(map(value_key, coding or ()))
            fields["coding"] = None if is_declared else coding
            fields |= self._value_hashes(node, values, named_values)
        return self._of_numbers(numbers).model_copy(update=fields)

    def _of_numbers(self, numbers: Array) -> InputOutline:
        sample = self._sample(numbers)
        has_small_quarters = len(sample) < 4 * self._limits.min_cell
        if not self._limits.allow_quantiles or has_small_quarters:
            return InputOutline(is_withheld=bool(self._is_analysed.any()))
        return InputOutline(quartiles=_rounded_quartiles(sample, self._limits.min_cell))

    def _sample(self, numbers: Array) -> Array:
        """Return one number of each patient, sorted, and with the extremes moved inwards.

        With a ``min_cell`` of 3, the numbers 1 to 7 become 3, 3, 3, 4, 5, 5, 5. Too few patients give none.
        """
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
        unnamed_codes = np.where(np.isnan(places), category.data, np.nan)
        unnamed = self._patients_by_code(unnamed_codes, len(category.levels))
        counts = zip((*named_values, *category.levels), (*named, *unnamed), strict=True)
        common = [key for key, patients in counts if patients >= self._min_common]
        common = [key for key in common if key in named_values or key not in self._valid_keys]
        if not 0 < len(common) <= MOST_VALUES:
            return {}
        fewest = self._frame.consent.min_cell
        lacking = [key for key, patients in zip(named_values, named, strict=True) if patients < fewest]
        return {"common_values": _hashes(common), "lacking_values": _hashes(lacking)}

    def _censors_several_codes(self, event: Node) -> bool:
        """Return whether an event such as ``status == 2`` censors several codes; one may be a competing event."""
        (key,) = event.columns
        column = self._frame.columns[key]
        if column.kind != "Number":
            return False
        is_censored = self._is_analysed & (evaluate(event, self._frame.columns).data == 0)
        codes = Values(np.where(is_censored, column.data, np.nan)).as_category(event)
        patients = self._patients_by_code(codes.data, len(codes.levels))
        common_codes = sum(count >= self._limits.min_cell for count in patients)
        return 1 < common_codes <= MOST_CODES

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


def _coding(sample: Array, min_common: int) -> tuple[int, int] | None:
    """Return the lowest and highest code, such as 1 and 2, if the numbers clearly follow a usual coding."""
    codes, patients = np.unique(sample, return_counts=True)
    if len(codes) < 2:
        return None
    has_fractions = (codes % 1).any()
    # A small sample of a scale from 0 to 3 may lack the 0 by chance, and would seem to be coded from 1.
    is_too_small = len(sample) < ENOUGH_ROWS * (len(codes) - 1)
    if has_fractions or is_too_small:
        return None
    coding = (int(codes[0]), int(codes[-1]))
    passes_through_zero = codes[0] < 0 and 0 in codes  # -1, 0 and 1 are not the two codes -1 and 1
    if coding not in CODINGS or passes_through_zero:
        return None
    are_both_ends_common = min(patients[0], patients[-1]) >= min_common
    return coding if are_both_ends_common else None


def _rounded_quartiles(sample: Array, min_cell: int) -> Quartiles | None:
    """Return the median and the interquartile range, rounded to a power of two.

    With the quartiles 61.2, 70.9 and 81.5, the step is 2, so the median is 70 and the range 20. Fewer than three
    different numbers give ``None``, since their quartiles would only tell a share.
    """
    numbers, patients = np.unique(sample, return_counts=True)
    if len(numbers) < 3:
        return None
    # Each number stands at the middle of its patients' ranks, with straight lines between. An ordinary median of
    # whole numbers would jump from 2 to 3 with a single patient.
    shares = (np.cumsum(patients) - patients / 2) / len(sample)
    lower, median, upper = np.interp([0.25, 0.5, 0.75], shares, numbers).tolist()
    largest_step = (upper - lower) / ROUNDING_STEPS
    if not 0 < largest_step < math.inf:
        return None
    step = 2.0 ** math.floor(math.log2(largest_step))
    rounded_patients = len(sample) // min_cell * min_cell
    # `mean_quartiles` divides by the patients again, and rejects figures that are out of range.
    weighted_median = rounded_patients * step * round(median / step)
    weighted_range = rounded_patients * step * round((upper - lower) / step)
    return mean_quartiles(rounded_patients, weighted_median, weighted_range)
