"""Build a study's model from one site's own rows and levels, and find the small groups that its sums would show.

A site does this before it has sent anything, so the levels of other sites are not known yet. A *factor* is a
variable with categories or with only two values. A *table* is a tuple of factors, such as (arm, sex), and its *cells*
are the combinations of their values. A cell is small if it has fewer patients than ``statistics.minCell``.

``by`` is the column whose groups Table 1 compares.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import patients_by_code
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design, Factor, coded_columns
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._studies.survival.disclosure import local_events
from fedjob_workloads._tables.formula.functions import Levels, has_levels, operands
from fedjob_workloads._tables.formula.terms import Term, distinct, label
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.cells import cells_of, is_binary

MAX_SCORES: Final = 10
"""Up to this many values, a number gives a propensity model no more than a factor does."""


class ModelColumns:
    """The columns and groups of a frame that has rows. Any use may raise `FormulaError`."""

    def __init__(self, frame: Frame) -> None:
        self.frame = frame
        self._formula = frame.selection.formula
        self._by = None if withheld.GROUPS in frame.consent.withheld else frame.selection.by
        self._strata = distinct(self._formula.strata)
        self.sample = Sample(frame.columns, frame.consent.min_cell, frame.offered_patients).of(frame.rows)
        # Within one site, .site is a constant, which `distinct` drops.
        self._terms = _distinct_terms(map(distinct, self._formula.terms))
        self._described = frame.selection.computed_descriptions
        treatment_model = frame.selection.treatment_model
        self._arm: Term = (treatment_model.outcome,) if treatment_model else ()
        self._balanced = _distinct_terms(map(distinct, treatment_model.terms)) if treatment_model else []
        """The terms of the propensity model, which are also summed within each arm."""

    @cached_property
    def parameters(self) -> int:
        """The number of coefficients to which this site contributes."""
        if self.frame.selection.parameters.family.has_thresholds:
            intercepts = len(self._levels(self._formula.outcome)) - 1  # the thresholds between its levels
        elif self._formula.time is None:
            intercepts = 1
        else:
            intercepts = 0  # a Cox model has none
        return len(self._columns) + intercepts

    def groups(self) -> Iterator[Array]:
        """Yield each group over which the study sums values, as a flag for each row."""
        for factors in self._named_tables:
            cells = cells_of(map(self._codes, factors))
            for number in range(cells.max() + 1):
                yield cells == number
        yield from self.events_by_period()

    def events_by_period(self) -> Iterator[Array]:
        """Yield the events of each arm in each of the ``periods``, unless the site tells their times anyway."""
        study = self.frame.selection.parameters
        if not (study.periods and study.effect and self._formula.time) or self.frame.consent.event_times:
            return
        periods = np.searchsorted(sorted(study.periods), self.frame.numbers(self._formula.time))
        arms = self._factors([study.variable(study.effect)])
        cells = cells_of([periods, *map(self._codes, arms)])
        has_event = local_events(self.frame)
        for number in np.unique(cells[has_event]):
            yield has_event & (cells == number)

    @cached_property
    def has_known_weights(self) -> bool:
        """True if a propensity model has no measurement, so that the server knows the weight of each cell."""
        return bool(self._arm) and not any(all(map(self._is_measurement, term)) for term in self._balanced)

    def _is_measurement(self, node: Node) -> bool:
        return not self._is_factor(node) and len(np.unique(self._values(node).data)) > MAX_SCORES

    def small_tables(self) -> Iterator[str]:
        """Yield the name of each table that has a small cell, unless a part of it has one already."""
        tables = {frozenset(factors): factors for factors in (*self._crossed_tables(), *self._named_tables)}
        reported: list[set[Node]] = []
        for factors in sorted(tables.values(), key=len):
            if any(smaller.issubset(factors) for smaller in reported):
                continue
            if self._has_small_cell(factors):
                reported.append(set(factors))
                yield label(factors)

    def is_crossed_only_for_by(self, names: Iterable[str]) -> bool:
        """Return whether some of these `small_tables` cross the groups of ``by``, although no term does."""
        only_for_by = set(map(label, self._tables_of_by())) - set(map(label, self._named_tables))
        return not only_for_by.isdisjoint(names)

    @cached_property
    def descriptions(self) -> list[Term]:
        """The tables that Table 1 and the curves count: ``by`` alone, with the outcome, and with the strata."""
        by = distinct([self._by])
        others = [(), self._factors([self._formula.outcome]), self._strata] if by else []
        return _distinct_terms(distinct([*by, *factors]) for factors in others)

    @cached_property
    def small_descriptions(self) -> dict[Term, Array]:
        """Those of the `descriptions` that have small cells, each with a flag for the rows of these cells."""
        checked = {*self._named_tables, *self._tables_of_by()}
        found = {}
        for table in self.descriptions:
            cells = cells_of(map(self._codes, table))
            sizes = self._cell_sizes(cells) if table in checked else patients_by_code(cells, self.sample.patients)
            rows = (sizes < self.sample.min_cell)[cells]
            if rows.any():
                found[table] = rows
        return found

    @cached_property
    def fitted_columns(self) -> Array:
        """``(rows, columns)``: the values that the fits multiply by each other, and sum."""
        formula = self._formula
        strata = () if formula.is_stratified_by_site else self._strata  # within sites, no sum is by stratum
        others = distinct([formula.outcome, *formula.offsets, *strata, *self._arm])
        columns = [Column(), *self._columns, *self._main_effects(others), *self._coded(self._balanced)]
        return Design(tuple(dict.fromkeys(columns))).matrix(self.frame)

    @cached_property
    def _columns(self) -> tuple[Column, ...]:
        """The columns of the model matrix, without the intercept."""
        return self._coded(self._terms)

    @property
    def _balanced_by_arm(self) -> list[Term]:
        return [(*self._arm, *term) for term in self._balanced]

    def _coded(self, terms: list[Term]) -> tuple[Column, ...]:
        variables = [variable for term in terms for variable in term]
        levels = {variable.key: self._levels(variable) for variable in variables if self._has_levels(variable)}
        return coded_columns(terms, levels, has_intercept=True)

    def _main_effects(self, variables: Iterable[Node]) -> Iterator[Column]:
        """Yield the columns that each variable gives by itself: an indicator for each level, or its numbers."""
        for variable in variables:
            forms_groups = self._has_levels(variable) or variable in (self._by, *self._strata)
            levels = self._levels(variable) if forms_groups else ()
            if levels:
                for position in range(len(levels)):
                    yield Column((Factor(variable, levels, position),))
            elif np.isfinite(self.frame.values[variable.key].data).all():
                yield Column((Factor(variable),))

    def _has_levels(self, variable: Node) -> bool:
        return self.frame.values[variable.key].kind == "Category"

    def _levels(self, variable: Node) -> Levels:
        """Return the levels that occur in this site's rows."""
        values = self.frame.values[variable.key].as_category(variable)
        codes = np.unique(values.data[~np.isnan(values.data)])
        return tuple(values.levels[int(code)] for code in codes)

    def _values(self, node: Node) -> Values:
        """Return a variable of the frame, or compute a part of one."""
        return self.frame.values.get(node.key) or self.sample.values(node)

    def _is_factor(self, node: Node) -> bool:
        values = self._values(node)
        return values.kind in ("Category", "Logical") or is_binary(values.data)

    def _factors(self, nodes: Iterable[Node]) -> Term:
        return tuple(filter(self._is_factor, distinct(nodes)))

    def _codes(self, node: Node) -> Array:
        values = self._values(node)
        study = self.frame.selection.parameters
        if node == self._formula.outcome and study.positive:  # the sums then tell only these causes from other values
            causes = filter(None, (study.positive, study.competing))
            return cells_of(np.isnan(values.positions(node, cause)) for cause in causes)
        return values.data

    @cached_property
    def _products(self) -> list[Term]:
        """The terms, and the products within expressions."""
        return [*self._terms, *_products_within(self._formula.variables)]

    @cached_property
    def _named_tables(self) -> list[Term]:
        """The tables that the study names: ``by``, the strata, each factor, and the factors of each product."""
        tables = [distinct([self._by]), self._strata]
        tables += [self._factors([variable]) for variable in self._formula.variables]
        tables += [self._factors(term) for term in self._products]
        tables += map(self._factors, self._balanced_by_arm)
        for product in _products_within(self._described):
            tables += [self._factors(product), distinct([self._by, *self._factors(product)])]
        return _distinct_terms(tables)

    def _crossed_tables(self) -> Iterator[Term]:
        """Yield the tables that no term names, but that the sums show.

        With ``arm:age`` and ``sex`` in a model, the sum of their product is the total age of one arm's men.
        """
        by = distinct([self._by])
        is_by_modelled = by in self._terms
        modelled_tables = [table for table in self._named_tables if table != by or is_by_modelled]
        for term in self._products:
            factors = self._factors(term)
            has_factors_and_numbers = 0 < len(factors) < len(term)
            if has_factors_and_numbers:
                for table in modelled_tables:
                    yield distinct([*factors, *table])
        yield from self._tables_of_by()
        yield from _distinct_terms(self._weighted_tables())

    def _weighted_tables(self) -> Iterator[Term]:
        """Yield the tables in whose cells a weighted fit and its errors sum the outcome."""
        treatment_model = self.frame.selection.treatment_model
        if treatment_model is None:
            return
        # The treated then have the weight 1, so subtracting the plain sums leaves the other arm.
        arm = self._arm if self.frame.selection.parameters.estimand == "ATT" else ()
        of_weights = [*self._balanced, *_products_within(treatment_model.variables)]
        for term in self._products:
            for other in (*self._products, *of_weights):
                yield self._factors([*arm, *term, *other])
            if self.has_known_weights:
                inputs = [node for node in treatment_model.variables if not self._is_measurement(node)]
                yield distinct([*inputs, *self._factors(term)])

    def _tables_of_by(self) -> Iterator[Term]:
        """Yield the tables that the results count for each group of ``by``, unless the site withholds them."""
        by = distinct([self._by])
        if not by or withheld.CURVES_BY_GROUP in self.frame.consent.withheld:
            return
        variables = [variable for term in self._terms for variable in term]
        is_modelled = any(variable.columns & by[0].columns for variable in variables)
        if is_modelled or self._formula.time or self.frame.selection.parameters.site_estimates:
            yield distinct([*by, *self._factors([self._formula.outcome])])
            yield distinct([*by, *self._strata])

    def _has_small_cell(self, factors: Term) -> bool:
        sizes = self._cell_sizes(cells_of(map(self._codes, factors)))
        return bool(sizes.min() < self.sample.min_cell)

    def _cell_sizes(self, cells: Array) -> Array:
        sizes = patients_by_code(cells, self.sample.patients)
        cluster = self._formula.cluster
        if cluster and cluster.columns:  # a cell also needs enough clusters, since each may be one patient
            cluster_counts = patients_by_code(cells, self.frame.clusters.astype(np.uint64))
            sizes = np.minimum(sizes, cluster_counts)
        return sizes


def _products_within(variables: Iterable[Node]) -> Iterator[Term]:
    for variable in variables:
        calls = (node for node in expressions(variable) if not has_levels(node))
        yield from (distinct(operands(call)) for call in calls if call.is_call("*", "ifelse"))


def _distinct_terms(terms: Iterable[Term]) -> list[Term]:
    """Drop empty and repeated terms, and keep the order."""
    return [term for term in dict.fromkeys(terms) if term]
