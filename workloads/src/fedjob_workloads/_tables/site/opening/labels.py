"""Select the rows of a table that have an outcome, and check that the job's model allows their values.

`SiteTable` calls this for each file, before it holds rows out. The table's `Design` names the label, and for a survival
model the time; the label is then the event. The checks raise `ColumnError`.
"""

from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import NO, YES, Design, Kind, Outcome
from fedjob_workloads._tables.reading.table import Column, Table, as_category, gaps
from fedjob_workloads._tables.site.cells import as_yes_or_no, column_of
from fedjob_workloads._tables.site.opening.selected_rows import Rows

RECODE_REMEDY: Final = "correct it with data.parameters.recode"


def labelled_rows(table: Table, design: Design, model: str | None) -> Rows:
    """Return the rows that have a label, and for a survival model a time."""
    label = column_of(table, design.label, "for the label")
    if design.outcome is not Outcome.VALUES:
        label = as_category(label)
    outcome = label if design.positive is None else as_yes_or_no(label, design.positive)
    has_label = ~gaps(label)
    rows = Rows(table=table, label=label, outcome=outcome, numbers=np.flatnonzero(has_label))
    if design.time is not None:
        column_of(table, design.time, "for the time")  # raises if the table lacks it
        rows = rows.complete([design.time])
        _check_survival(rows, design.time, design)
    _check_range(rows, model)
    return rows


def rows_without_model(table: Table, design: Design) -> Rows:
    """Return all rows, for an analysis without a model. Its columns may still have roles: label, or time and event."""
    blank = blank_label(table)
    rows = Rows(table=table, label=blank, outcome=blank, numbers=np.arange(table.rows))
    roles = design.roles or {}
    columns = {role: column_of(table, key, f"for the {role}") for role, key in roles.items()}
    if "time" in roles:
        with_event = replace(rows, label=as_category(columns["event"]))
        with_time_and_event = with_event.complete(roles.values())
        _check_survival(with_time_and_event, roles["time"], design)
    return rows


def blank_label(table: Table) -> Column:
    """Return a placeholder for the label of a table that has none."""
    return Column(key="", name="", kind=Kind.EMPTY, values=np.zeros(table.rows))


def refuse_other_labels(rows: Rows, allowed: tuple[str, ...], problem: str) -> None:
    """Raise `ColumnError` for the first row whose label is not allowed."""
    is_allowed_level = np.isin(rows.label.levels, allowed)
    codes = rows.label.values[rows.numbers]
    rows.refuse(rows.label, ~is_allowed_level[codes], problem)


def coded(column: Column, levels: tuple[str, ...], rows: Array) -> Array:
    """Return the labels of some rows: values, or positions among the levels."""
    values: Array = column.values[rows]
    if not column.levels:
        return values
    positions = np.array([levels.index(level) for level in column.levels], dtype=np.int64)
    return np.asarray(positions[values])


def _check_survival(rows: Rows, time_key: str, design: Design) -> None:
    time = rows.table.columns[time_key]
    is_negative = time.values[rows.numbers] < 0
    rows.refuse(time, is_negative, f"is a negative time; {RECODE_REMEDY}")
    if design.positive is None:
        refuse_other_labels(rows, (NO, YES), "is neither yes nor no; list the events in data.parameters.positive")


def _check_range(rows: Rows, model: str | None) -> None:
    traits = model_traits(model)
    reason = f"which the model {model} does not allow; {RECODE_REMEDY}"
    if traits.minimum is not None:
        is_below = rows.label.values[rows.numbers] < traits.minimum
        rows.refuse(rows.label, is_below, f"is below {traits.minimum:g}, {reason}")
    if traits.maximum is not None:
        is_above = rows.label.values[rows.numbers] > traits.maximum
        rows.refuse(rows.label, is_above, f"is above {traits.maximum:g}, {reason}")
