"""The inputs of the pooled rules: a site's rows, its limits, and the columns over which an analysis would sum.

A workload subclasses `Analysis` to list its columns. An analysis may have several *models*, each with its own rows.
They share one route and one verdict.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Column, Ledger, Part, unique
from fedjob_workloads._tables.schemas.withheld import of_model


class ColumnSource(ABC):
    """Some rows, real or made up, in which columns can be computed."""

    patients: Array | None = None
    """A hash of each row's patient; ``None`` if each row is another patient."""

    @abstractmethod
    def __len__(self) -> int: ...

    @abstractmethod
    def part(self, part: Part) -> Array | None:
        """Return a finite number or a flag for each row; ``None`` if the expression does not fit these rows."""

    def can_compute(self, columns: Iterable[Column]) -> bool:
        """Return whether all parts of some columns fit these rows."""
        return all(self.part(part) is not None for column in columns for part in column)

    def matrix(self, columns: Sequence[Column], rows: Any = slice(None)) -> Array:
        """Return the values as ``(rows, columns)``. A column that cannot be computed has zeros."""
        transposed = np.ones((len(columns), len(np.arange(len(self))[rows])))
        for values, column in zip(transposed, columns, strict=True):
            for factor in map(self.part, column):
                values[:] *= 0 if factor is None else factor[rows]
        return transposed.T

    def column(self, column: Column) -> Array:
        """Return one column's value in each row."""
        return self.matrix([column])[:, 0]


class CohortRows(ColumnSource):
    """All rows of a site's cohort."""

    epoch: int
    """Rises with each refresh of the project, alike at all sites."""

    @abstractmethod
    def meeting(self, condition: str) -> Array:
        """Flag the rows that meet a condition such as ``age >= 18``; raise `ColumnError`."""

    @abstractmethod
    def has_many_values(self, known: Iterable[str]) -> dict[str, bool]:
        """Say by key whether a column has over two values here, unless it is ``known`` or its levels are declared."""

    @abstractmethod
    def has_gaps(self, key: str) -> bool:
        """Return whether some row lacks a value in a column."""

    @abstractmethod
    def plain_columns(self) -> Sequence[Column]:
        """Return the numbers, levels and known rows of each column of the table."""

    @abstractmethod
    def made_up(self, columns: Sequence[Column], ledger: Ledger, analysed: Column) -> ColumnSource:
        """Return the same invented rows at each site: none in an empty cell, and many among the analysed ones."""

    @abstractmethod
    def plain_cells(self, columns: Sequence[Column], earlier: Sequence[Column]) -> Sequence[Column]:
        """Return the cells that could explain some columns by being empty, and are too wide to describe a patient."""


class Figure(NamedTuple):
    """Some columns that pass or fail together."""

    name: str
    """The term that a refusal names. For an optional figure, the name under which it is withheld."""
    columns: tuple[Column, ...]
    advice: str = ""
    """The way on if it fails."""


class Spread(NamedTuple):
    """A number within a group of patients, of whom none may have nearly all its variance."""

    name: str
    """The term that a refusal names."""
    cell: Column
    factors: tuple[Part, ...]
    """The number is the product of their deviations from their medians."""


def columns_of(figures: Iterable[Figure]) -> tuple[Column, ...]:
    """Return the columns of some figures, each once."""
    return unique(column for figure in figures for column in figure.columns)


@dataclass(frozen=True, slots=True, kw_only=True)
class Submission:
    """The columns of one analysis. All fields but `informs_fit` are the same at each site."""

    name: str = ""
    """The model that a refusal names; empty for the main one."""
    further: tuple["Submission", ...] = ()
    """The other fits of the analysis. Those with one name belong to one model."""
    withheld: tuple[str, ...] = ()
    """The models and optional figures that are already known not to be sent."""
    is_pooled: bool = False
    """False if the sums show each site's part, or have weights for which the pooled rule was not made."""
    omits_sites: bool = False
    """True if some totals lack chosen sites. No figure of this fit can then rely on the patients of other sites."""
    by_site_advice: str = "use fewer columns"
    """The way on if a site's own rules fail."""
    analysed: Column = EVERYONE
    """The flag of the analysed rows."""
    parameters: int = 1
    required: tuple[Figure, ...] = ()
    optional: tuple[Figure, ...] = ()
    """If one of these fails, no site sends it, and the analysis goes on."""
    fitted: tuple[Figure, ...] = ()
    """The columns that are multiplied by a fit's weights. These differ in each model, so the ledger plays no part."""
    separable: tuple[Column, ...] = ()
    """The columns of `fitted` whose weights differ by site, so that a second fit can take one more site out."""
    informs_fit: bool = True
    """False if this site's weights are all zero, so that its patients hide nobody in `fitted`."""
    terms: tuple[Figure, ...] = ()
    """The columns that have to vary at three sites, or one site could read another's sums."""
    measured: Figure | None = None
    """The outcome, if the lists above rely on its having other values than 0 and 1."""
    spreads: tuple[Spread, ...] = ()
    has_site_estimates: bool = False
    """True if the report gives figures of single sites, so that no other site hides an extreme patient."""
    only_counts: bool = False
    """True if this is no fit of its own, but has further `fitted` columns of the last one, to be judged apart."""

    @property
    def fits(self) -> tuple["Submission", ...]:
        """The main fit and the further ones."""
        return (self, *self.further)

    @property
    def all_required(self) -> list[Figure]:
        """The required figures of all fits."""
        return [figure for fit in self.fits for figure in fit.required]

    @property
    def all_optional(self) -> list[Figure]:
        """The optional figures of all fits."""
        return [figure for fit in self.fits for figure in fit.optional]

    def without(self, models: Collection[str]) -> "Submission":
        """Leave out some further models, of which no site then sends anything."""
        further = tuple(fit for fit in self.further if fit.name not in models)
        return replace(self, further=further, withheld=(*self.withheld, *map(of_model, sorted(models))))


class Analysis:
    """An analysis that lists no columns, so that each site's own rules decide."""

    further_models: tuple[str, ...] = ()
    """The names of its models, apart from the main one."""
    needed: tuple[str, ...] = ()
    """The keys of the columns in which a missing value leaves a row out of some model."""
    earlier_rows: CohortRows | None = None
    """Set if it takes only the rows that the cohort had in an earlier epoch."""

    def submission(self, ledger: Ledger) -> Submission:  # noqa: ARG002 - workloads need it
        """Return the columns; raise `RefusedError`, at all sites alike, if they cannot be listed."""
        return Submission()


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """The strictest limits of all sites, and the circumstances. Only `gives_cover` and `local_ok` differ by site."""

    min_cell: int
    min_rows: int
    max_parameter_ratio: float
    local_ok: Callable[[bool, str], bool]
    """Says whether the site's own rules accept a model, given whether the analysis is pooled, and the name."""
    gives_cover: bool = True
    """False if this site's sums are known from outside the project, so that its patients hide nobody."""
    is_exception: bool = False
    has_changed: bool = False
    """True if some site has removed patients since the last accepted analysis."""
    is_resumed: bool = False
    """True if all stewards accept the risk of that change. The earlier columns that now fail are then waived."""
