"""The columns and groups that a formula builds from a site's own rows and levels."""

import math
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import product
from typing import Final

import numpy as np

from fedjob_client._tables.cells import cells_of, is_binary
from fedjob_client._tables.strict.leverage import EXACT, concealment
from fedjob_client.data.dataset import Array
from fedjob_protocol._formula.functions import Levels, operands, source_column
from fedjob_protocol._formula.terms import Term, distinct, label
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._schemas.study_parameters import ORDINAL
from fedjob_protocol._tables.patients import patients_by_code
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design, Factor, coded_columns
from fedjob_workloads._studies.site.possible_cells import has_all_possible_cells
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._studies.site.shapes import is_computed_number

LOST_CONCEALMENT: Final = 1e-4
"""The factor by which computed terms may lower the concealment of a row, beyond what its extreme values explain."""


class ModelColumns:
    """A view of a frame that has rows. Its members raise `FormulaError`."""

    def __init__(self, frame: Frame) -> None:
        self._frame, self._formula, self._by = frame, frame.selection.formula, frame.selection.by
        self.sample = Sample(frame.columns, frame.consent.min_cell, frame.offered_patients).of(frame.rows)
        self._terms = [*dict.fromkeys(filter(None, map(distinct, self._formula.terms)))]  # .site is constant here
        self._strata = distinct(self._formula.strata)

    @cached_property
    def parameters(self) -> int:
        """The number of coefficients to which this site contributes."""
        if self._frame.selection.parameters.model == ORDINAL:
            return len(self._columns) + len(self._levels(self._formula.outcome)) - 1
        return len(self._columns) + (self._formula.time is None)

    def groups(self) -> Iterator[Array]:
        """Yield each group over which the study sums values, as a flag for each row."""
        for factors in self._own_tables:
            cells = cells_of(map(self._codes, factors))
            yield from (cells == number for number in range(cells.max() + 1))

    def small_tables(self) -> Iterator[str]:
        """Yield the name of each factor, or combination of factors, that has a small cell."""
        failed: list[set[Node]] = []
        tables = {frozenset(each): each for each in (*self._crossed_tables(), *self._own_tables)}
        for factors in sorted(tables.values(), key=len):
            if not any(part <= {*factors} for part in failed) and self._has_small_cell(factors):
                failed.append({*factors})
                yield label(factors)

    def is_crossed_only_for_by(self, names: Iterable[str]) -> bool:
        """Return whether some of these `small_tables` cross the groups of ``by``, although no term does."""
        tables = {*map(label, self._tables_of_by())} - {*map(label, self._own_tables)}
        return not tables.isdisjoint(names)

    def isolates_rows(self) -> bool:
        """Return whether a weighted sum of the columns is, or nearly is, zero in all but a few rows."""
        formula = self._formula
        computed = [each for each in formula.variables if not self._is_factor(each) and each.kind == "Call"]
        # The survey tells the sums of the columns that are inside them.
        inner = [node for node in distinct(at for each in computed for at in each.walk()) if node.kind == "Column"]
        inner = [node for node in inner if (own := self.sample.values(node)).kind == "Number" and _is_whole(own.data)]
        others = distinct([formula.outcome, formula.start, formula.time, *formula.offsets, *self._strata, self._by])
        columns = [*self._columns, *self._alone([*others, *inner])]
        least = self._concealment(columns)
        if least < EXACT or least > LOST_CONCEALMENT or not computed:
            return least < EXACT
        natural = [each for each in columns if {*each.term}.isdisjoint(computed)]
        return least < LOST_CONCEALMENT * self._concealment(natural) ** 4

    def _concealment(self, columns: Iterable[Column]) -> float:
        design = Design((Column(), *dict.fromkeys(columns)))
        return concealment(lambda: (x for _, x in design.blocks(self._frame)), self.sample.cell, self.sample.patients)

    @cached_property
    def _columns(self) -> tuple[Column, ...]:
        levels = {each.key: self._levels(each) for term in self._terms for each in term if self._has_levels(each)}
        return coded_columns(self._terms, levels, has_intercept=True)

    def _alone(self, variables: Iterable[Node]) -> Iterator[Column]:
        for each in variables:
            levels = self._levels(each) if self._has_levels(each) or each in (self._by, *self._strata) else ()
            if levels or _is_whole(self._frame.values[each.key].data):
                yield from (Column((Factor(each, levels, at),)) for at in range(len(levels) or 1))

    def _has_levels(self, variable: Node) -> bool:
        return self._frame.values[variable.key].kind == "Category"

    def _levels(self, variable: Node) -> Levels:
        values = self._frame.values[variable.key].as_category(variable)
        return tuple(values.levels[int(code)] for code in np.unique(values.data[~np.isnan(values.data)]))

    def _is_factor(self, node: Node) -> bool:
        values = self._frame.values.get(node.key) or self.sample.values(node)
        return values.kind in ("Category", "Logical") or is_binary(values.data)

    def _factors(self, nodes: Iterable[Node]) -> Term:
        return tuple(filter(self._is_factor, distinct(nodes)))

    def _codes(self, node: Node) -> Array:
        values = self._frame.values.get(node.key) or self.sample.values(node)
        if node == self._formula.outcome and (positive := self._frame.selection.parameters.positive):
            return np.asarray(np.isnan(values.positions(node, positive)))
        return values.data

    @cached_property
    def _products(self) -> list[Term]:
        """The terms, and the products within expressions."""
        calls = (node for each in self._formula.variables for node in expressions(each) if is_computed_number(node))
        return [*self._terms, *(distinct(operands(call)) for call in calls if call.is_call("*", "ifelse"))]

    @cached_property
    def _own_tables(self) -> list[Term]:
        single = ((each,) for each in self._formula.variables)
        tables = [distinct([self._by]), self._strata, *map(self._factors, (*single, *self._products))]
        return [*dict.fromkeys(filter(None, tables))]

    def _crossed_tables(self) -> Iterator[Term]:
        """Yield the combinations that no term names, but that the sums show."""
        by = distinct([self._by])
        summed = [table for table in self._own_tables if table != by or (*by,) in self._terms]
        # With arm:age and sex in a model, the sum of their product is the total age of one arm's men.
        gates = [factors for each in self._products if 0 < len(factors := self._factors(each)) < len(each)]
        yield from (distinct([*first, *second]) for first, second in product(gates, summed))
        yield from self._tables_of_by()

    def _tables_of_by(self) -> Iterator[Term]:
        """Yield the combinations that the results count for each group of ``by``."""
        formula = self._formula
        by = distinct([self._by])
        is_modelled = any(each.columns & at.columns for term in self._terms for each in term for at in by)
        if by and (is_modelled or formula.time or self._frame.selection.parameters.site_estimates):
            yield distinct([*by, *self._factors([formula.outcome])])
            yield distinct([*by, *self._strata])

    def _has_small_cell(self, factors: Term) -> bool:
        codes, cluster = [*map(self._codes, factors)], self._formula.cluster
        cells = cells_of(codes)
        sizes = patients_by_code(cells, self.sample.patients)
        if cluster and cluster.columns:  # the visits of one patient are no group
            sizes = np.minimum(sizes, patients_by_code(cells, self._frame.clusters.astype(np.uint64)))
        return bool(sizes.min() < self.sample.cell) or self._is_miss(factors)

    def _is_miss(self, factors: Term) -> bool:
        """Return whether conditions of the job meet in no row although they could, as a guess that has missed."""
        guesses = [each for each in factors if source_column(each) is None]
        if len(guesses) < 2:
            return False
        codes = [*map(self._codes, guesses)]
        has_empty_cell = cells_of(codes).max() + 1 < math.prod(len(np.unique(each)) for each in codes)
        return has_empty_cell and not has_all_possible_cells(guesses, self.sample)


def _is_whole(values: Array) -> bool:
    return bool(np.isfinite(values).all())
