"""Some rows of a table, and the groups that values make of them."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._formula.functions import operands
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._tables.patients import (
    count_patients,
    counted_unit,
    patient_total,
    patients_by_code,
    patients_of,
)
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values


@dataclass(frozen=True, slots=True)
class Sample:
    """The columns that a study reads, and the fewest patients that a group may have."""

    columns: Mapping[str, Values]
    cell: int
    patients: Array | None = None
    """A hash of each row's patient; ``None`` if each row is another."""

    def __len__(self) -> int:
        return len(next(iter(self.columns.values())).data)

    def of(self, rows: Any) -> "Sample":
        """Return some of the rows."""
        columns = {key: values.of(rows) for key, values in self.columns.items()}
        return Sample(columns, self.cell, patients_of(self.patients, rows))

    @property
    def patient_count(self) -> int:
        """The number of patients in all rows."""
        return patient_total(len(self), self.patients)

    @property
    def unit(self) -> str:
        """The word for what `count` counts."""
        return counted_unit(self.patients)

    def count(self, flags: Array) -> int:
        """Return the number of patients who have a flagged row."""
        return count_patients(np.broadcast_to(flags, len(self)), self.patients)

    def values(self, node: Node) -> Values:
        """Compute an expression; raise `FormulaError`."""
        return evaluate(node, self.columns)

    def finite(self, node: Node) -> Array:
        """Return the values of an expression without gaps and infinities."""
        data = np.atleast_1d(self.values(node).data)
        return np.compress(np.isfinite(data), data)

    def has_rare_values(self, node: Node) -> bool:
        """Return whether the columns of an expression leave anything to guess. Its constants play no part."""
        data = np.array([self.columns[key].data for key in node.columns])
        is_complete = ~np.isnan(data).any(axis=0)
        sizes = patients_by_code(cells_of(data[:, is_complete]), patients_of(self.patients, is_complete))
        return bool((sizes < self.cell).any())


def expressions(node: Node) -> Iterator[Node]:
    """Yield the parts of an expression that have a value for each row, from the inside out."""
    if node.columns:
        for operand in operands(node) if node.kind == "Call" else ():
            yield from expressions(operand)
        yield node


def cells_of(factors: Iterable[Array]) -> Array:
    """Number the combinations of values that occur, from 0. A gap is a value."""
    cells: Array = np.zeros(1, dtype=np.int64)
    for factor in factors:
        levels, codes = np.unique(factor, return_inverse=True)
        cells = np.unique(cells * len(levels) + codes, return_inverse=True)[1]
    return cells


def is_binary(values: Array) -> bool:
    """Return whether numbers without gaps have at most two values."""
    return bool(((values == values.min(initial=np.inf)) | (values == values.max(initial=-np.inf))).all())
