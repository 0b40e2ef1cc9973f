"""Summarise a site's training rows for the survey, within its limits of disclosure."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.reading.table import Column
from fedjob_client._datasets.split_codes import CODED_AT_MEMBER, coded_split_warning, guessed_sides, has_split_title
from fedjob_client._tables.cells import as_category, gaps
from fedjob_client._tables.gap_leaks import gaps_tell_label
from fedjob_client._tables.missing_codes import Inspection
from fedjob_client._tables.patient_rows import patient_rows
from fedjob_client._tables.personal_columns import personal_warnings
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_client._tables.small_groups import withheld_columns
from fedjob_client._tables.strict.sample import cells_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError, RefusedError
from fedjob_protocol._numerics.sums import power_sums
from fedjob_protocol._tables.keys import spelling
from fedjob_protocol._tables.patients import (
    count_patients,
    counted_unit,
    differing_patients,
    patient_total,
    patients_by_code,
    patients_of,
    usual_value,
)
from fedjob_protocol._tables.summary import (
    MAX_COLUMNS,
    MAX_KEY,
    MAX_LEVELS,
    MAX_NOTES,
    NO,
    UNUSABLE,
    YES,
    ColumnSummary,
    Kind,
    Leak,
    Level,
    Outcome,
    Question,
    SiteSummary,
)

LEAK_ROWS: Final = 20
"""With fewer rows, a column may agree with the label by chance."""
FIRST_ROWS: Final = 500
"""These rule most findings out, so that few columns are scanned for them."""
MAX_SUMMARY_BYTES: Final = 700_000
"""The relay carries 1 MiB, in which the summary is quoted."""


def check_rows(rows: int, limits: Disclosure, patients: Array | None = None) -> None:
    """Raise `RefusedError` if the site has too few patients to take part, given that of each row."""
    if patient_total(rows, patients) < limits.min_rows:
        few = f"fewer than {limits.min_rows} {counted_unit(patients)}"
        raise RefusedError(f"statistics.minRows: this site has {few} to train on")


def usable(site: SiteTable) -> list[Column]:
    """Return the columns that could be inputs."""
    return [column for column in site.features if column.kind in (Kind.NUMBER, Kind.CATEGORY)]


def summarise(site: SiteTable, question: Question, limits: Disclosure, *, names_all: bool = False) -> SiteSummary:
    """Return all that the site tells; with ``names_all``, also the values that few rows have.

    Raises:
        RefusedError: It has too few rows.
        DataError: It has none, or too many columns, or numbers that are too large.
    """
    train, test = site.used(column.key for column in usable(site) if column.key not in question.left_out)
    patients = train.patients
    check_rows(len(train.numbers), limits, patients)
    design, cell = site.design, limits.min_cell
    outcome = None if design.outcome in (Outcome.SURVIVAL, Outcome.NONE) else train.outcome.values[train.numbers]
    withheld = withheld_columns(site, cell)
    inspection = Inspection(site, train, limits, logs=question == Question())

    def told(column: Column, label: Array | None = None) -> ColumnSummary:
        if column.key in withheld:
            return _without_figures(column)
        own = replace(column, values=column.values[train.numbers])
        part = _column(own, label, question.known.get(column.key, ()), cell, patients)
        may_leak = design.outcome is not Outcome.NONE and part.missing and part.leak is not Leak.REPEATS
        if may_leak and gaps_tell_label(gaps(own), train.outcome.values[train.numbers], cell, patients):
            part = part.model_copy(update={"leak": Leak.SEPARATES})
        if names_all and part.has_rare:  # also of yes and no, to which another site may add a third answer
            coded = as_category(own)
            part = part.model_copy(update=_levels(coded, coded.values[coded.values >= 0], (), 1, None))
        return part.model_copy(update=inspection.fields(own, part))

    trained = told(train.label)
    label = _with_held_out(trained, test, question, names_all=names_all)
    summary = SiteSummary(
        design=design,
        rows=len(train.numbers),
        held_out=len(test.numbers),
        without_label=site.without_label,
        unreadable=site.unreadable or None,
        incomplete=len(site.train.numbers) + len(site.test.numbers) - len(train.numbers) - len(test.numbers),
        min_cell=cell,
        patient_rows=patient_rows(site, train, test, limits),
        is_partition=site.config.partition is not None,
        width=None if train.table.has_header or site.settings.columns else len(train.table.keys),
        label=label,
        outcome=told(train.outcome) if design.positive is not None else label if names_all else trained,
        time=None if design.time is None else told(train.table.columns[design.time]),
        columns=tuple(told(column, outcome) for column in site.features[:MAX_COLUMNS]),
        notes=tuple(dict.fromkeys([*train.table.notes, *test.table.notes]))[:MAX_NOTES],
        warnings=tuple(dict.fromkeys(_warnings(site)))[:MAX_NOTES] or None,
        split_column=_unheeded_split(site),
        repeated=tuple(inspection.repeated())[:MAX_NOTES] or None,
        unmatched=tuple(site.unmatched[:MAX_NOTES]) or None,
        keeps_gaps=site.keeps_gaps,
        label_guess=site.label_guess,
    )
    if len(site.features) > MAX_COLUMNS or len(summary.model_dump_json()) > MAX_SUMMARY_BYTES:
        found = f"a survey takes {MAX_COLUMNS} columns, and {MAX_SUMMARY_BYTES} bytes of names and values"
        raise ColumnError(f"{found}; the table has {len(site.features)} columns; list some in data.parameters.ignore")
    return summary


def _without_figures(column: Column) -> ColumnSummary:
    """Tell only that a column has a small group: even its common values would give the size of that."""
    is_number = column.kind is Kind.NUMBER
    name = column.name[:MAX_KEY]
    return ColumnSummary(
        key=column.key, name=name, kind=column.kind, is_masked=is_number, has_rare=True, has_unknown=True
    )


def _warnings(site: SiteTable) -> Iterator[str]:
    """Yield the reader's warnings, and those on inputs that seem to be personal or to state a split in codes."""
    yield from site.train.table.warnings
    yield from site.test.table.warnings
    yield from personal_warnings(site)
    if site.design.outcome is Outcome.NONE or site.train.table.split is not None:
        return
    for column in site.features:
        if column.kind not in (Kind.NUMBER, Kind.CATEGORY) or not has_split_title(column.key):
            continue
        category = as_category(column)
        cells = (category.levels[code] for code in category.values if code >= 0)
        if sides := guessed_sides(column.key, cells):
            yield CODED_AT_MEMBER if offer_of(site.config) else coded_split_warning(column.key, sides)


def _unheeded_split(site: SiteTable) -> str | None:
    """Return the key of a column that seems to mark test rows, if the job trains on them and may learn its name."""
    key = site.train.table.split_column
    if key is None or site.design.data_set:
        return key
    return key if site.design.outcome is not Outcome.NONE and site.offers(key) else None


def _with_held_out(label: ColumnSummary, test: Rows, question: Question, *, names_all: bool) -> ColumnSummary:
    """Count a label that only held-out rows have as a rare one; with ``names_all``, as one without rows."""
    if label.kind is not Kind.CATEGORY:
        return label
    rare = {test.label.levels[code] for code in np.unique(test.label.values[test.numbers])}
    rare -= {level.key for level in label.levels}
    if names_all:
        spelt = zip(test.label.levels, test.label.spellings, strict=True)
        others = (Level(key=key, name=name[:MAX_KEY], rows=0) for key, name in spelt if key in rare)
        return label.model_copy(update={"levels": (*label.levels, *others)[:MAX_LEVELS]})
    has_unknown = label.has_unknown or not rare.issubset(question.known.get(label.key, ()))
    return label.model_copy(update={"has_rare": label.has_rare or bool(rare), "has_unknown": has_unknown})


def _column(
    column: Column, label: Array | None, known: tuple[str, ...], cell: int, patients: Array | None
) -> ColumnSummary:
    found = ColumnSummary(key=column.key, name=column.name[:MAX_KEY], kind=column.kind)
    if column.kind in UNUSABLE or not column.key:
        return found
    found = found.model_copy(update={"title": spelling(column.title) or None})
    values, is_category = column.values, column.kind is Kind.CATEGORY
    is_gap = values < 0 if is_category else np.isnan(values)
    if missing := int(np.count_nonzero(is_gap)):
        values, label = values[~is_gap], None if label is None else label[~is_gap]
        patients = patients_of(patients, ~is_gap)
    leak = None if label is None else _leak(values, label, cell, patients)
    fields: dict[str, object] = {"missing": missing, "leak": leak}
    if is_category:
        fields |= _levels(column, values, known, cell, patients)
    else:
        if all(((part == 0) | (part == 1)).all() for part in (values[:FIRST_ROWS], values)):
            answers = replace(column, levels=(NO, YES), spellings=(NO, YES))
            fields |= _levels(answers, values.astype(int), known, cell, patients)
        # Once the count of 0 or of 1 is told, the sums tell nothing more.
        fields |= _moments(column.key, values, 1 if fields.get("levels") else cell, patients)
    return found.model_copy(update=fields)


def _levels(
    column: Column, codes: Array, known: tuple[str, ...], cell: int, patients: Array | None
) -> dict[str, object]:
    having = dict(zip(column.levels, patients_by_code(codes, patients).tolist(), strict=False))
    counts = zip(column.levels, column.spellings, np.bincount(codes).tolist(), strict=False)
    common = tuple(Level(key=key, name=name[:MAX_KEY], rows=rows) for key, name, rows in counts if having[key] >= cell)
    if len(common) > MAX_LEVELS:
        raise ColumnError(
            f"column {column.key!r} has more than {MAX_LEVELS} values; list it in data.parameters.numeric"
        )
    rare = {key for key, count in having.items() if 0 < count < cell}
    return {"levels": common, "has_rare": bool(rare), "has_unknown": not rare.issubset(known)}


def _moments(key: str, values: Array, cell: int, patients: Array | None) -> dict[str, object]:
    """Return count and sums, unless they would tell the few values that differ from all the others."""
    if patient_total(len(values), patients) < cell:
        return {"is_masked": len(values) > 0}
    # If few rows differ from the usual value, the first rows show which that is.
    sample = values[: 2 * cell] if patients is None else values
    usual = float(usual_value(sample, patients))
    is_common = count_patients(sample == usual, patients) >= cell
    others = count_patients(values != usual, patients) if is_common else cell
    if not is_common and len(np.unique(sample)) <= 2:
        return {"is_masked": True}
    try:
        with np.errstate(over="raise"):
            mean = usual if others < cell else float(values.mean())
            deviations = values - mean
            squared = 0.0 if others < cell else float(np.square(deviations, out=deviations).sum())
        total, squares = power_sums(len(values), mean, squared)
    except (FloatingPointError, OverflowError, ValueError):
        raise ColumnError(f"column {key!r} has numbers that are too large to add up; use a larger unit") from None
    if others >= cell and squared < 1e-30 * len(values):
        raise ColumnError(f"column {key!r} has numbers that differ by less than 1e-15; use a smaller unit")
    return {"counted": len(values), "total": total, "squares": squares, "is_masked": 0 < others < cell}


def _leak(values: Array, label: Array, cell: int, patients: Array | None) -> Leak | None:
    if patients is not None:
        if differing_patients(label, patients) < cell:
            return None
        # Otherwise any number that the rows of a patient share would seem to determine the label.
        rows = np.unique(cells_of([patients, values, label]), return_index=True)[1]
        values = values[rows]
        label = label[rows]
    if len(values) < max(LEAK_ROWS, 2 * cell):
        return None
    first = _relation(values[:FIRST_ROWS], label[:FIRST_ROWS], cell)
    return first if first is Leak.NONE else _relation(values, label, cell)


def _relation(values: Array, label: Array, cell: int) -> Leak | None:
    """Return how far the values tell the label; ``None`` if one of them hardly varies."""
    (kinds, codes), (classes, own) = np.unique(values, return_inverse=True), np.unique(label, return_inverse=True)
    if len(kinds) < 2 or len(label) - np.bincount(own).max() < max(cell, LEAK_ROWS // 4):
        return None
    is_function = len(np.unique(codes * len(classes) + own)) == len(kinds)
    if is_function and 4 * len(kinds) <= len(values):
        return Leak.REPEATS if len(kinds) == len(classes) else Leak.SEPARATES
    if values.dtype.kind != "f":
        return Leak.NONE
    if label.dtype.kind == "f":
        with np.errstate(all="ignore"):
            unexplained = 1 - abs(np.corrcoef(values, label)[0, 1])
        return Leak.REPEATS if unexplained < 1e-12 else Leak.SEPARATES if unexplained < 1e-4 else Leak.NONE
    changes = np.count_nonzero(np.diff(own[np.argsort(values)]))
    return Leak.SEPARATES if is_function and changes < len(classes) else Leak.NONE
