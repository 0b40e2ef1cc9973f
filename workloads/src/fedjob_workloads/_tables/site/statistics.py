"""Summarise a site's training rows for the survey.

The `SiteSummary` that `summarise` returns is all that the survey learns of a table: numbers of rows, counts and sums
for each column, and flags for likely mistakes. Of a rare value, the summary says only that there is one. The operator
may ask again with another `Question`, which lists the values that other sites have named and the columns that the model
leaves out.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import offer_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, RefusedError
from fedjob_protocol._numerics.patients import counted_unit, patient_total
from fedjob_protocol._tables.summary import (
    MAX_COLUMNS,
    MAX_KEY,
    MAX_LEVELS,
    MAX_NOTES,
    NO,
    YES,
    ColumnSummary,
    Kind,
    Leak,
    Level,
    Outcome,
    Question,
    SampleCounts,
    SiteSummary,
)
from fedjob_workloads._tables.reading.split_codes import (
    CODED_AT_MEMBER,
    coded_split_problem,
    guessed_sides,
    has_split_title,
)
from fedjob_workloads._tables.reading.table import Column, as_category, gaps
from fedjob_workloads._tables.site.column_summary import summarise_column, with_all_levels, withheld_summary
from fedjob_workloads._tables.site.inspection import Inspection
from fedjob_workloads._tables.site.label_leaks import missing_values_leak
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import column_keys
from fedjob_workloads._tables.site.patient_rows import patient_rows
from fedjob_workloads._tables.site.personal_columns import personal_warnings
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.small_groups import withheld_columns

MAX_SUMMARY_BYTES: Final = 700_000
"""The largest summary. A member's answer may have 1 MiB, in which the summary is quoted."""
MAX_PARTS: Final = 100
"""The most clients of one file that send rare counts. In smaller parts most values are rare, which is too many."""


def check_rows(rows: int, limits: Disclosure, patients: Array | None = None) -> None:
    """Raise `RefusedError` if the site has too few patients to take part. ``patients`` has that of each row."""
    if patient_total(rows, patients) < limits.min_rows:
        few = f"fewer than {limits.min_rows} {counted_unit(patients)}"
        raise RefusedError(f"statistics.minRows: this site has {few} to train on")


def summarise(site: SiteTable, question: Question, limits: Disclosure, *, names_all: bool = False) -> SiteSummary:
    """Return a site's answer to the survey; with ``names_all``, it also names the rare values.

    Raises:
        RefusedError: The site has too few rows.
        DataError: It has none, too many columns, numbers that are too large, or a split in codes.
    """
    train, test = site.used(site.usable_keys(question.left_out))
    if not site.sends_true_sums:  # otherwise, the sites have counted their patients together
        check_rows(len(train.numbers), limits, train.patients)
    _refuse_coded_split(site)
    design = site.design
    summariser = _Summariser(site, train, question, limits, names_all=names_all)

    training_label = summariser.summarise(train.label)
    label = _with_held_out_labels(training_label, test, question, names_all=names_all)
    if design.positive is not None:
        outcome = summariser.summarise(train.outcome)
    elif names_all:
        outcome = label
    else:
        outcome = training_label
    time = None if design.time is None else summariser.summarise(train.table.columns[design.time])
    target = train.outcome if design.time is None else train.table.columns[design.time]
    labels = None if design.outcome is Outcome.NONE else target.values[train.numbers]
    columns = tuple(summariser.summarise(column, labels) for column in site.features[:MAX_COLUMNS])

    labelled_rows = len(site.train.numbers) + len(site.test.numbers)
    has_column_names = train.table.has_header or site.settings.columns
    summary = SiteSummary(
        design=design,
        rows=len(train.numbers),
        held_out=len(test.numbers),
        without_label=site.without_label,
        unreadable=site.unreadable or None,
        incomplete=labelled_rows - len(train.numbers) - len(test.numbers),
        min_cell=limits.min_cell,
        patient_rows=patient_rows(site, train, test, limits),
        is_partition=site.config.partition is not None,
        width=None if has_column_names else len(train.table.keys),
        label=label,
        outcome=outcome,
        time=time,
        columns=columns,
        notes=_first_distinct([*train.table.notes, *test.table.notes]),
        warnings=_first_distinct([*train.table.warnings, *test.table.warnings, *personal_warnings(site)]) or None,
        split_column=_unused_split_column(site),
        repeated=tuple(summariser.inspection.repeated())[:MAX_NOTES] or None,
        unmatched=tuple(site.unmatched[:MAX_NOTES]) or None,
        keeps_gaps=site.keeps_gaps,
        label_guess=site.label_guess,
        sample=_sample_counts(site),
    )
    if len(site.features) > MAX_COLUMNS or len(summary.model_dump_json()) > MAX_SUMMARY_BYTES:
        limit = f"a data check takes {MAX_COLUMNS} columns, and {MAX_SUMMARY_BYTES} bytes of names and values"
        raise ColumnError(f"{limit}; the table has {len(site.features)} columns; list some in data.parameters.ignore")
    return summary


def with_rare_counts(summary: SiteSummary, site: SiteTable, question: Question) -> SiteSummary:
    """Add the counts of the rare values that some site has named, so that the totals of a report are true.

    If 3 smokers at one site and 40 at another were reported as 40, the total would be wrong. This is only for a client
    that the job's owner has started, and whose file the owner has anyway.
    """
    if site.config.partition is not None and site.config.partition.count > MAX_PARTS:
        return summary
    train, _ = site.used(site.usable_keys(question.left_out))

    def completed(summarised: ColumnSummary, column: Column) -> ColumnSummary:
        if not summarised.has_rare:
            return summarised
        nameable = {NO, YES, *question.known.get(summarised.key, ())}
        omitted = nameable - {level.key for level in summarised.levels}
        filled = train.where(~gaps(column))
        counts = np.bincount(column.values[filled.numbers].astype(int)).tolist()
        levels = column.levels or (NO, YES)  # a column of numbers has rare levels only if all are 0 or 1
        rare_rows = {key: rows for key, rows in zip(levels, counts, strict=False) if rows and key in omitted}
        return summarised.model_copy(update={"rare_rows": rare_rows})

    outcome = completed(summary.outcome, train.outcome)
    columns = tuple(map(completed, summary.columns, site.features))
    return summary.model_copy(update={"outcome": outcome, "columns": columns})


class _Summariser:
    """Summarises columns over the training rows, and adds their flags."""

    def __init__(
        self, site: SiteTable, train: Rows, question: Question, limits: Disclosure, *, names_all: bool
    ) -> None:
        self._train = train
        self._patients = train.patients
        self._question = question
        self._min_cell = 1 if site.sends_true_sums else limits.min_cell
        self._names_all = names_all
        self._has_outcome = site.design.outcome is not Outcome.NONE
        self._withheld_keys = withheld_columns(site, limits.min_cell)
        is_first_question = question == Question()
        self.inspection = Inspection(site, train, limits, logs=is_first_question)

    def summarise(self, column: Column, labels: Array | None = None) -> ColumnSummary:
        """Return a column's summary. With the labels of the training rows, it says whether the column leaks them."""
        if column.key in self._withheld_keys:
            return withheld_summary(column)
        column = replace(column, values=column.values[self._train.numbers])
        known_levels = self._question.known.get(column.key, ())
        summary = summarise_column(column, labels, known_levels, self._min_cell, self._patients)
        may_leak_by_missing = self._has_outcome and summary.missing > 0
        if may_leak_by_missing and summary.leak is not Leak.REPEATS:  # that would be the stronger finding
            outcome = self._train.outcome.values[self._train.numbers]
            if missing_values_leak(gaps(column), outcome, self._min_cell, self._patients):
                summary = summary.model_copy(update={"leak": Leak.SEPARATES})
        # This includes columns of yes and no, since another site may have a third answer.
        if self._names_all and summary.has_rare:
            summary = with_all_levels(summary, column)
        return summary.model_copy(update=self.inspection.fields(column, summary))


def _sample_counts(site: SiteTable) -> SampleCounts | None:
    """Count the rows that a project's sample has, and those that it leaves out."""
    table = site.train.table
    if table.flow is None:
        return None
    offer = offer_of(site.config)
    return SampleCounts(
        subset=table.flow.subset,
        rows=table.rows,
        outside_subset=table.flow.offered - table.flow.eligible,
        incomplete=table.flow.eligible - table.flow.complete - table.flow.few_gaps,
        few_gaps=table.flow.few_gaps,
        missing=dict(table.flow.missing),
        withdrawn=table.flow.left_out,
        is_exception=offer is not None and offer.is_exception,
    )


def _first_distinct(lines: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(lines))[:MAX_NOTES]


def _refuse_coded_split(site: SiteTable) -> None:
    """Raise `ColumnError` if an input seems to mark training and test rows, unless its codes are listed as valid."""
    if site.design.outcome is Outcome.NONE or site.train.table.split is not None:
        return
    for column in site.usable():
        if not has_split_title(column.key) or site.settings.valid_keys(column.key):
            continue
        category = as_category(column)
        if sides := guessed_sides(column.key, (category.levels[code] for code in category.values if code >= 0)):
            as_input = ", or to keep it as an input, list its codes under valid in its recode"
            raise ColumnError(coded_split_problem(column.key, sides) + as_input, CODED_AT_MEMBER + as_input)


def _unused_split_column(site: SiteTable) -> str | None:
    """Return the key of a column that seems to mark test rows, if the job trains on them and may learn its name."""
    key = site.train.table.split_column
    is_images_or_texts = bool(site.design.data_set)
    if key is None or is_images_or_texts:
        return key
    if site.design.outcome is Outcome.NONE or not site.offers(key) or key in column_keys(site.settings.ignore):
        return None
    return key


def _with_held_out_labels(label: ColumnSummary, test: Rows, question: Question, *, names_all: bool) -> ColumnSummary:
    """Count a label that only held-out rows have as a rare one; with ``names_all``, as one without rows."""
    if label.kind is not Kind.CATEGORY:
        return label
    held_out_codes = np.unique(test.label.values[test.numbers])
    unnamed = {test.label.levels[code] for code in held_out_codes}
    unnamed -= {level.key for level in label.levels}
    if names_all:
        spelt = zip(test.label.levels, test.label.spellings, strict=True)
        without_rows = [Level(key=key, name=name[:MAX_KEY], rows=0) for key, name in spelt if key in unnamed]
        return label.model_copy(update={"levels": (*label.levels, *without_rows)[:MAX_LEVELS]})
    has_rare = label.has_rare or bool(unnamed)
    named_by_other_sites = question.known.get(label.key, ())
    has_unknown = label.has_unknown or not unnamed.issubset(named_by_other_sites)
    return label.model_copy(update={"has_rare": has_rare, "has_unknown": has_unknown})
