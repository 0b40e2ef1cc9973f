"""Compute the parts of a ledger's columns, with the same functions that compute a study's variables."""

from collections.abc import Mapping
from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client.data.dataset import Array
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.splines import natural_spline
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.project.parts import parsed
from fedjob_workloads._studies.survival.times import steps_of
from fedjob_workloads._tables.formula.functions import knots
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.pooled.ledger import Part
from fedjob_workloads._tables.pooled.submission import ColumnSource

_LARGEST: Final = 1e24
"""The square of a product of six such numbers does not overflow."""


class FormulaRows(ColumnSource):
    """Some rows, given the values of each column by key, and the epoch in which each row was added."""

    def __init__(self, columns: Mapping[str, Values], since: Array) -> None:
        self._columns = columns
        self._since = since
        self._parts: dict[Part, Array | None] = {}
        self._categories: dict[str, Values] = {}

    @override
    def __len__(self) -> int:
        return len(self._since)

    @override
    def part(self, part: Part) -> Array | None:
        if part not in self._parts:
            try:
                self._parts[part] = np.broadcast_to(self._computed(part), len(self))
            except FormulaError:
                self._parts[part] = None
        return self._parts[part]

    def values(self, node: Node) -> Values:
        """Compute an expression; raise `FormulaError`."""
        if unknown := node.columns - self._columns.keys():
            raise FormulaError(f"there is no column {min(unknown)!r} with numbers, categories or dates; correct it")
        return evaluate(node, self._columns)

    def _computed(self, part: Part) -> Array:
        if part.role == "until":
            return np.asarray(self._since <= int(part.which))
        if part.role == "after":
            return np.asarray(self._since > int(part.which))
        node = parsed(part.expression)
        if part.role == "level":
            if node.key not in self._categories:
                self._categories[node.key] = self.values(node).as_category(node)
            return np.asarray(self._categories[node.key].positions(node, [part.which]) == 0)
        values = self.values(node)
        if part.role == "known":
            return np.asarray(~np.isnan(values.data))
        if part.role == "missing":
            return np.asarray(np.isnan(values.data))

        numbers = values.data if values.kind == "Date" else values.numbers(node)
        is_finite = np.isfinite(numbers)  # a study refuses infinite values in its own rows
        numbers = np.where(is_finite, numbers, 0)
        if part.role == "spline":
            numbers = natural_spline(numbers, knots(node))[int(part.which)] * is_finite
        elif part.role == "step":
            numbers = steps_of(numbers, float(part.which))
        if not (np.abs(numbers) <= _LARGEST).all():
            raise FormulaError(f"{node.text} is too large")
        return numbers
