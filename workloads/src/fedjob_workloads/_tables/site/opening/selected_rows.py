"""A selection of a table's rows, such as those that a client trains on.

A selection holds the whole table and the numbers of its rows, so narrowing it copies no column.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._numerics.patients import patient_total, patients_of
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.table import Column, Table, gaps
from fedjob_workloads._tables.site.cells import column_of


@dataclass(frozen=True, slots=True, kw_only=True)
class Rows:
    """Some rows of a file. The columns still have a value for every row of the file."""

    table: Table
    label: Column
    outcome: Column
    """The label as yes or no if ``data.parameters.positive`` is set; otherwise the label itself."""
    numbers: Array
    """The positions of these rows in the file, ascending and counted from 0."""

    @property
    def users(self) -> Array | None:
        """The id in ``data.parameters.user`` of each of these rows, by which a simulation assigns it to a client."""
        return None if self.table.users is None else self.table.users[self.numbers]

    @property
    def patients(self) -> Array | None:
        """A hash of the patient of each of these rows; ``None`` if each row counts as another patient."""
        return patients_of(self.table.patients, self.numbers)

    @property
    def units(self) -> Array | None:
        """A hash for each of these rows, by which some have to stay at one client."""
        return self.patients

    @property
    def patient_count(self) -> int:
        """The number of patients in these rows."""
        return patient_total(len(self.numbers), self.patients)

    def where(self, flags: Array) -> "Rows":
        """Return those of these rows that are flagged, given a flag for each row of the file."""
        return replace(self, numbers=self.numbers[flags[self.numbers]])

    def complete(self, keys: Iterable[str]) -> "Rows":
        """Return the rows that have a value in each of some columns, given by their normalised names."""
        is_incomplete = np.zeros(self.table.rows, dtype=bool)
        for key in keys:
            is_incomplete |= gaps(column_of(self.table, key, "that the model needs"))
        return replace(self, numbers=self.numbers[~is_incomplete[self.numbers]])

    def refuse(self, column: Column, is_wrong: Array, problem: str) -> None:
        """Raise `ColumnError` for the first wrong one of these rows. Only the site sees its line and its value."""
        if not is_wrong.any():
            return
        row = int(self.numbers[is_wrong.argmax()])
        value = column.values[row]
        cell = column.spellings[value] if column.kind is Kind.CATEGORY else f"{value:g}"
        where = f"{self.table.source}: line {self.table.line_of(row)}, column {column.name!r}"
        message_for_site = f"{where}: {cell[:40]!r} {problem}"
        message_for_server = f"a value in column {column.key!r} {problem}"
        raise ColumnError(message_for_site, message_for_server)
