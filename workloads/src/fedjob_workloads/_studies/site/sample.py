"""The rows on which a site tests the expressions of a study.

The rules for formulas compute each part of an expression on a `Sample`, and count the patients whom it sets apart.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients, counted_unit, patient_total, patients_of
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._tables.formula.functions import operands
from fedjob_workloads._tables.formula.tree import Node


@dataclass(frozen=True, slots=True)
class Sample:
    """The columns that a study reads, and the fewest patients that a group may have."""

    columns: Mapping[str, Values]
    min_cell: int
    patients: Array | None = None
    """A hash of each row's patient; ``None`` if each row is another patient."""

    def __len__(self) -> int:
        any_column = next(iter(self.columns.values()))
        return len(any_column.data)

    def of(self, rows: Any) -> "Sample":
        """Return some of the rows."""
        columns = {key: values.of(rows) for key, values in self.columns.items()}
        return Sample(columns, self.min_cell, patients_of(self.patients, rows))

    @property
    def patient_count(self) -> int:
        """The number of patients in all rows."""
        return patient_total(len(self), self.patients)

    @property
    def unit(self) -> str:
        """The word for what `count` counts in a message: patients, or rows if the table names no patients."""
        return counted_unit(self.patients)

    def count(self, flags: Array) -> int:
        """Return the number of patients who have a flagged row."""
        return count_patients(np.broadcast_to(flags, len(self)), self.patients)

    def values(self, node: Node) -> Values:
        """Compute an expression; raise `FormulaError`."""
        return evaluate(node, self.columns)

    def finite(self, node: Node) -> Array:
        """Return the values of an expression that are neither missing nor infinite."""
        data = np.atleast_1d(self.values(node).data)
        return np.compress(np.isfinite(data), data)


def expressions(node: Node) -> Iterator[Node]:
    """Yield the parts of an expression that have a value for each row, from the inside out.

    For ``log(age + 1)``, these are ``age``, ``age + 1`` and the whole.
    """
    if not node.columns:
        return
    if node.kind == "Call":
        for operand in operands(node):
            yield from expressions(operand)
    yield node
