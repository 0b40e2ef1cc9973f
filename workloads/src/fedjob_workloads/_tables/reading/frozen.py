"""Store and load a project's cohort, as the site's policy read it at the approval.

The file is a zip archive of NumPy arrays, with checksums and without compression. Nothing is parsed or guessed again,
so neither the source nor a later rule of ``recode`` changes a value. A *mark* is a hash of a row of the source, by
which a table without ids is compared with its next version.
"""

import io
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeVar
from zipfile import ZipFile

import numpy as np

from fedjob_client._policy.cohort_state import COHORT_FILE, STATE_ENTRY, CohortState, PatientKeys, opened_cohort
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._storage.durable import replacing
from fedjob_protocol._tables.column_terms import CONTENTS
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.wire import Answer
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.split_column import GivenSplit
from fedjob_workloads._tables.reading.table import Column, Table, as_worded_category

_Key = TypeVar("_Key")


class CohortOrigin(Answer):
    """The names by which a cohort is compared with its source."""

    group: str | None
    """The column of the patient's id, if the policy names one."""
    marked: tuple[str, ...]
    """The source's columns behind the marks."""
    keys: tuple[str, ...]
    keys_in_file: tuple[str, ...]
    """Like `keys`, all columns of the source, but before the policy has renamed any."""
    left_out: tuple[PatientKeys, ...] = ()
    """The patients who were removed after a sum had left. Adding one again would show the others."""
    keeps_types: bool = False
    """False if release 0.4.0 has frozen the cohort. A query is then read as it was, so that no row seems changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cohort:
    """A cohort in memory. All arrays but `seen` have an entry for each row."""

    state: CohortState
    project: Project
    """The revision that has last changed the cohort."""
    origin: CohortOrigin
    table: Table
    since: Array
    """The epoch in which the row was added; 0 for those that the first analysis had."""
    marks: Array
    seen: Array
    """The marks of all rows that the source had, in the cohort or not."""
    cells: Mapping[str, Array]
    """The codes by which the site's history of rows knows the cohort's columns, by their keys in the source."""
    mixed: Mapping[tuple[str, ...], Array]
    """Its hashes for the lists of columns that other jobs have used, and that the cohort has only in part."""

    def of(self, rows: Array) -> "Cohort":
        """Return the rows at some positions. The others count as left out."""
        flow = self.state.flow.model_copy(update={"left_out": self.state.flow.complete - len(rows)})
        return replace(
            self,
            state=self.state.model_copy(update={"flow": flow}),
            table=_table_rows(self.table, rows),
            since=self.since[rows],
            marks=self.marks[rows],
            cells=_rows_of_each(self.cells, rows),
            mixed=_rows_of_each(self.mixed, rows),
        )

    def until(self, epoch: int | None) -> "Cohort":
        """Return the rows that were there in an epoch. The later ones count as not offered yet."""
        if epoch is None:
            return self
        rows = np.flatnonzero(self.since <= epoch)
        added = self.table.rows - len(rows)
        flow = self.state.flow
        steps = {step: getattr(flow, step) - added for step in ("offered", "eligible", "complete")}
        state = self.state.model_copy(update={"flow": flow.model_copy(update=steps)})
        earlier = replace(self, state=state).of(rows)
        return replace(earlier, table=replace(earlier.table, flow=earlier.state.flow))


class _StoredColumn(Answer):
    """A `Column` without its arrays."""

    key: str
    name: str
    kind: Kind
    levels: tuple[str, ...]
    spellings: tuple[str, ...]
    is_worded: bool
    title: str


class _Layout(Answer):
    """The meaning of the arrays, which are stored under numbers, such as ``values/0`` for the first column."""

    project: Project
    origin: CohortOrigin
    columns: tuple[_StoredColumn, ...]
    groups: tuple[str, ...]
    identifiers: tuple[str, ...]
    cells: tuple[str, ...]
    mixed: tuple[tuple[str, ...], ...]
    likely_group: str | None


def _rows_of_each(arrays: Mapping[_Key, Array], rows: Array) -> dict[_Key, Array]:
    return {key: array[rows] for key, array in arrays.items()}


def _table_rows(table: Table, rows: Array) -> Table:
    split = table.split
    if split is not None:
        split = GivenSplit(is_held_out=split.is_held_out[rows], is_reserved=split.is_reserved[rows])
    return replace(
        table,
        rows=len(rows),
        columns={key: _column_rows(column, rows) for key, column in table.columns.items()},
        groups=_rows_of_each(table.groups, rows),
        identifiers=_rows_of_each(table.identifiers, rows),
        patients=None if table.patients is None else table.patients[rows],
        split=split,
    )


def _column_rows(column: Column, rows: Array) -> Column:
    """Return some rows of a column. A level that only other rows have goes with them."""
    values = column.values[rows]
    if column.kind is not Kind.CATEGORY:
        return replace(column, values=values, days=None if column.days is None else column.days[rows])
    used = np.unique(values[values >= 0])
    return replace(
        column,
        values=np.where(values < 0, -1, np.searchsorted(used, values)),
        levels=tuple(column.levels[position] for position in used),
        spellings=tuple(column.spellings[position] for position in used),
    )


def store_cohort(folder: Path, cohort: Cohort) -> None:
    """Replace a project's cohort durably, readable only by the owner; raise `OSError`."""
    table = cohort.table
    columns = table.columns.values()
    layout = _Layout(
        project=cohort.project,
        origin=cohort.origin,
        columns=tuple(_StoredColumn.model_validate(column, from_attributes=True) for column in columns),
        groups=tuple(table.groups),
        identifiers=tuple(table.identifiers),
        cells=tuple(cohort.cells),
        mixed=tuple(cohort.mixed),
        likely_group=table.likely_group,
    )
    arrays = {"since": cohort.since, "marks": cohort.marks, "seen": cohort.seen, "patients": table.patients}
    if table.split is not None:
        arrays |= {"held-out": table.split.is_held_out, "reserved": table.split.is_reserved}
    numbered: dict[str, list[Array | None]] = {
        "values": [column.values for column in columns],
        "days": [column.days for column in columns],
        "groups": [*table.groups.values()],
        "identifiers": [*table.identifiers.values()],
        "cells": [*cohort.cells.values()],
        "mixed": [*cohort.mixed.values()],
    }
    for prefix, parts in numbered.items():
        arrays |= {f"{prefix}/{number}": array for number, array in enumerate(parts)}
    with replacing(folder / COHORT_FILE) as stream, ZipFile(stream, "w") as archive:
        archive.writestr(STATE_ENTRY, cohort.state.model_dump_json(by_alias=True))
        archive.writestr("layout.json", layout.model_dump_json(by_alias=True))
        for name, array in arrays.items():
            if array is not None:
                with archive.open(f"{name}.npy", "w", force_zip64=True) as entry:
                    np.save(entry, array, allow_pickle=False)


def load_cohort(folder: Path) -> Cohort:
    """Read the cohort in a project's folder; raise `RefusedError` if it is absent or damaged."""
    with opened_cohort(folder) as (archive, state):
        contents = {name: archive.read(name) for name in archive.namelist()}  # this verifies the checksums
        layout = _Layout.model_validate_json(contents["layout.json"])
        arrays = {
            name.removesuffix(".npy"): np.load(io.BytesIO(content), allow_pickle=False)
            for name, content in contents.items()
            if name.endswith(".npy")
        }
        return _assembled(f"the cohort of {folder.name}", state, layout, arrays)


def _assembled(source: str, state: CohortState, layout: _Layout, arrays: Mapping[str, Array]) -> Cohort:
    def numbered(prefix: str, keys: tuple[_Key, ...]) -> dict[_Key, Array]:
        return {key: arrays[f"{prefix}/{number}"] for number, key in enumerate(keys)}

    columns = {
        column.key: Column(**dict(column), values=arrays[f"values/{number}"], days=arrays.get(f"days/{number}"))
        for number, column in enumerate(layout.columns)
    }
    split = None
    if "held-out" in arrays:
        split = GivenSplit(is_held_out=arrays["held-out"], is_reserved=arrays["reserved"])
    table = Table(
        source=source,
        rows=state.rows,
        columns=columns,
        keys=tuple(columns),
        has_header=True,
        notes=(),
        line_of=lambda row: row + 1,
        groups=numbered("groups", layout.groups),
        identifiers=numbered("identifiers", layout.identifiers),
        patients=None if layout.origin.group is None else arrays["patients"],
        split=split,
        likely_group=layout.likely_group,
        flow=state.flow,
    )
    return Cohort(
        state=state,
        project=layout.project,
        origin=layout.origin,
        table=table,
        since=arrays["since"],
        marks=arrays["marks"],
        seen=arrays["seen"],
        cells=numbered("cells", layout.cells),
        mixed=numbered("mixed", layout.mixed),
    )


def read_frozen(folder: Path, wanted: Wanted) -> Table:
    """Return the columns of a cohort that a job wants, as the reader of files would; raise `RefusedError`."""
    cohort = load_cohort(folder).until(wanted.last_epoch)
    table = cohort.table
    if wanted.group not in (None, cohort.origin.group):
        problem = "the site's policy names another column of the patient than when the cohort was frozen"
        raise RefusedError(f"project: {problem}; amend the project with a new date in refresh")
    keys = tuple(key for key in table.keys if key in cohort.state.definition.columns and wanted.knows(key))
    return replace(
        table,
        keys=keys,
        columns={key: _as_wanted(table.columns[key], wanted) for key in keys if wanted.includes(key)},
        groups={key: table.groups[key] for key in keys if key in wanted.groups - wanted.ignored},
        split=None if wanted.split is None else table.split,
    )


def _as_wanted(column: Column, wanted: Wanted) -> Column:
    if column.key not in wanted.dates:
        column = replace(column, days=None)
    if column.kind is Kind.EMPTY or column.key not in wanted.categorical | wanted.numeric:
        return column
    kind = Kind.CATEGORY if column.key in wanted.categorical else Kind.NUMBER
    if column.kind is kind:
        return column
    if column.kind is Kind.NUMBER:
        return as_worded_category(column)
    if column.kind is Kind.CATEGORY and all(map(is_number, column.levels)):
        numbers = np.array([*map(float, column.levels), np.nan])  # the last is for the code -1
        is_worded = any(map(str.isalpha, column.spellings))
        return replace(column, kind=kind, values=numbers[column.values], levels=(), spellings=(), is_worded=is_worded)
    problem = f"column {column.key!r} has {CONTENTS[column.kind]}, which a job cannot read as {CONTENTS[kind]}"
    raise RefusedError(f"data: {problem}; use it as it is, or leave it out")
