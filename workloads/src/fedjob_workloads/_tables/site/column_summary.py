"""Compute the figures that the survey learns about one column, within a site's limit ``min_cell``.

- Of a category: the name and the rows of each level that at least ``min_cell`` patients have. Of the other, rare
  levels, only that there are some, and whether all are among the ``known_levels``, which other sites have named.
- Of numbers: their count, their sum and the sum of their squares. If only a few patients differ from the usual value,
  the sums would give theirs away. So 98 zeros with a 3 and a 5 are summed as 100 zeros, and marked as *masked*.
- Of identifiers, dates and free text: only name and kind.

``patients`` has the patient of each row, or is ``None`` if each row is another patient.
"""

from dataclasses import replace

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._numerics.patients import count_patients, patient_total, patients_by_code, patients_of, usual_value
from fedjob_protocol._numerics.sums import power_sums
from fedjob_protocol._tables.keys import spelling
from fedjob_protocol._tables.summary import MAX_KEY, MAX_LEVELS, NO, UNUSABLE, YES, ColumnSummary, Kind, Level
from fedjob_workloads._tables.reading.table import Column, as_category, gaps
from fedjob_workloads._tables.site.label_leaks import FIRST_ROWS, value_leak


def summarise_column(
    column: Column, labels: Array | None, known_levels: tuple[str, ...], min_cell: int, patients: Array | None
) -> ColumnSummary:
    """Summarise a column that has only the training rows; raise `ColumnError` if no summary can hold it."""
    summary = ColumnSummary(key=column.key, name=column.name[:MAX_KEY], kind=column.kind)
    is_placeholder = not column.key  # for the label of a table that has none
    if column.kind in UNUSABLE or is_placeholder:
        return summary
    values = column.values
    is_missing = gaps(column)
    missing = int(np.count_nonzero(is_missing))
    if missing:
        values = values[~is_missing]
        labels = None if labels is None else labels[~is_missing]
        patients = patients_of(patients, ~is_missing)
    leak = None if labels is None else value_leak(values, labels, min_cell, patients)
    fields: dict[str, object] = {"title": spelling(column.title) or None, "missing": missing, "leak": leak}

    if column.kind is Kind.CATEGORY:
        fields |= _level_fields(column, values, known_levels, min_cell, patients)
        return summary.model_copy(update=fields)
    # Testing the first rows spares most columns a full scan.
    if _are_zero_or_one(values[:FIRST_ROWS]) and _are_zero_or_one(values):
        yes_or_no = replace(column, levels=(NO, YES), spellings=(NO, YES))
        fields |= _level_fields(yes_or_no, values.astype(int), known_levels, min_cell, patients)
    # Once the count of 0 or of 1 is told, the sums tell nothing more.
    min_cell_of_sums = 1 if fields.get("levels") else min_cell
    fields |= _moment_fields(column.key, values, min_cell_of_sums, patients)
    return summary.model_copy(update=fields)


def withheld_summary(column: Column) -> ColumnSummary:
    """Tell only that a column has a small group: even the counts of its common values would give the group's size."""
    return ColumnSummary(
        key=column.key,
        name=column.name[:MAX_KEY],
        kind=column.kind,
        hides_values=column.kind is Kind.NUMBER,
        has_rare=True,
        has_unknown=True,
    )


def with_all_levels(summary: ColumnSummary, column: Column) -> ColumnSummary:
    """Add the rare levels to a summary. This is only for a client whose file the job's owner has."""
    category = as_category(column)
    codes = category.values[category.values >= 0]
    return summary.model_copy(update=_level_fields(category, codes, known_levels=(), min_cell=1, patients=None))


def _are_zero_or_one(values: Array) -> bool:
    return bool(((values == 0) | (values == 1)).all())


def _level_fields(
    column: Column, codes: Array, known_levels: tuple[str, ...], min_cell: int, patients: Array | None
) -> dict[str, object]:
    """Return the common levels with their rows, and the two flags about the rare ones."""
    patient_counts = dict(zip(column.levels, patients_by_code(codes, patients).tolist(), strict=False))
    row_counts = np.bincount(codes).tolist()
    common = []
    rare = set()
    for key, name, rows in zip(column.levels, column.spellings, row_counts, strict=False):
        if patient_counts[key] >= min_cell:
            common.append(Level(key=key, name=name[:MAX_KEY], rows=rows))
        elif patient_counts[key] > 0:
            rare.add(key)
    if len(common) > MAX_LEVELS:
        raise ColumnError(
            f"column {column.key!r} has more than {MAX_LEVELS} values; list it in data.parameters.numeric"
        )
    return {"levels": tuple(common), "has_rare": bool(rare), "has_unknown": not rare.issubset(known_levels)}


def _moment_fields(key: str, values: Array, min_cell: int, patients: Array | None) -> dict[str, object]:
    """Return count and sums, unless they would tell the few values that differ from all the others."""
    if patient_total(len(values), patients) < min_cell:
        return {"hides_values": len(values) > 0}
    # If fewer than min_cell rows differ from the usual value, it has the majority among any 2 * min_cell rows.
    sample = values[: 2 * min_cell] if patients is None else values
    usual = float(usual_value(sample, patients))
    if count_patients(sample == usual, patients) >= min_cell:
        differing = count_patients(values != usual, patients)
    elif len(np.unique(sample)) <= 2:  # two small groups
        return {"hides_values": True}
    else:
        differing = min_cell  # no value is common, so no patient stands out, and the true sums may leave

    has_true_sums = differing >= min_cell
    # Unless the true sums may leave, every row counts as the usual value.
    mean = usual
    squared_deviations = 0.0
    try:
        with np.errstate(over="raise"):
            if has_true_sums:
                mean = float(values.mean())
            deviations = values - mean
            if has_true_sums:
                squared_deviations = float(np.square(deviations, out=deviations).sum())
        total, squares = power_sums(len(values), mean, squared_deviations)
    except (FloatingPointError, OverflowError, ValueError):
        raise ColumnError(f"column {key!r} has numbers that are too large to add up; use a larger unit") from None
    # The sums are sent in fixed point, in which so small a variance would keep too few digits.
    if has_true_sums and squared_deviations < 1e-30 * len(values):
        raise ColumnError(f"column {key!r} has numbers that differ by less than 1e-15; use a smaller unit")
    return {"counted": len(values), "total": total, "squares": squares, "hides_values": 0 < differing < min_cell}
