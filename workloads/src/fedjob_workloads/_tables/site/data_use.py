"""Describe how a job uses a table, for the checks that depend on it.

Three checks ask `SiteTable.data_use`. The survey before round 1 warns if a regression takes codes such as 1, 2, 3 for
a quantity, and fits one slope to them. A report hides counts of few patients. And a site with a policy records
the groups over which a job sums. The class here answers for a model that takes each column as one input. A workload
that computes its own variables subclasses it.
"""

from collections.abc import Iterator, Sequence
from typing import ClassVar, NamedTuple

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import UNUSABLE, Design, Kind, Outcome
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.site.cells import is_binary
from fedjob_workloads._tables.site.opening.selected_rows import Rows

# The fates of a file's rows, which a report counts.
_LACKS_INPUT = 0
_LACKS_LABEL = 1
_TRAINED = 2
_HELD_OUT = 3


class Grouping(NamedTuple):
    """A division of rows into the cells of a table of counts."""

    cells: Array
    """The cell of each row, counted from 0."""
    patients: Array | None
    """The patient of each row."""


class Variable(NamedTuple):
    """A variable that a report describes, with a value for each training row."""

    values: Array
    is_category: bool


class DataUse:
    """The use of a table by a model with inputs and a label. Columns are named by their keys, or normalised names."""

    can_hold_out: ClassVar[bool] = True
    """False if the job refuses ``data.parameters.split``."""

    def __init__(
        self, design: Design, features: Sequence[Column], *, fits_regression: bool, holds_out: bool = True
    ) -> None:
        self._design = design
        self._features = features
        self._fits_regression = fits_regression
        self._holds_out = holds_out

    def named_columns(self) -> frozenset[str]:
        """Return the columns that the job names outside ``data.parameters``."""
        return frozenset()

    def slope_columns(self) -> frozenset[str]:
        """Return the columns that enter a regression as they are, so that numbers get one slope."""
        if not self._fits_regression:
            return frozenset()
        return frozenset(column.key for column in self._features)

    def time_columns(self) -> frozenset[str]:
        """Return the columns that give the time of follow-up."""
        if self._design.time is None:
            return frozenset()
        return frozenset([self._design.time])

    def ordered_columns(self) -> frozenset[str]:
        """Return the categories whose levels the model takes in order."""
        return frozenset()

    def grouping_columns(self) -> frozenset[str]:
        """Return the columns by which the model groups rows, so that a repeated identifier is intended."""
        return frozenset()

    def is_left_out(self, key: str) -> bool:  # noqa: ARG002 - for subclasses
        """Return whether the survey lists a column only to say that the job does not use it."""
        return False

    def independent_rows(self, train: Rows) -> Iterator[Array]:
        """Yield each set of the table's rows that the job takes for different patients, as positions.

        The survey fails if an identifier repeats within one. A model that is neither tested nor has intervals has none.
        """
        has_model = self._design.outcome is not Outcome.NONE
        if self._holds_out and has_model:
            yield np.arange(train.table.rows)
        elif self._fits_regression:
            yield train.numbers

    def by_model(self, train: Rows) -> Iterator[tuple["DataUse", Rows]]:
        """Yield the use and the rows of each model of the job. The methods below answer for one of them."""
        yield self, train

    def reported_counts(self, train: Rows, test: Rows) -> Iterator[Grouping]:
        """Yield the groupings that a report counts beyond the training rows, such as the reasons to drop a row."""
        fates = np.where(gaps(train.label), _LACKS_LABEL, _LACKS_INPUT)
        fates[train.numbers] = _TRAINED
        is_same_file = test.label is train.label
        if is_same_file:
            fates[test.numbers] = _HELD_OUT
        yield Grouping(fates, train.table.patients)
        if test.outcome.kind is Kind.CATEGORY:
            yield Grouping(test.outcome.values[test.numbers], test.patients)

    def reported_variables(self, train: Rows, withheld: set[str]) -> Iterator[Variable]:
        """Yield the variables that a report describes, given the columns of which the site sends no figure."""
        for column in (train.outcome, *self._features):
            if column.kind not in UNUSABLE and column.key not in withheld:
                yield Variable(column.values[train.numbers], is_category=column.kind is Kind.CATEGORY)

    def reported_arms(self) -> Array | None:
        """Return the arm of each training row, such as treated or control, if a report describes each arm apart."""
        return None

    def summed_groups(self, train: Rows, inputs: Sequence[Column]) -> Iterator[Array]:
        """Yield each group over which the job sums values, as a flag for each training row."""
        for column in (train.outcome, *inputs):
            values = column.values[train.numbers]
            is_missing = gaps(column)[train.numbers]
            known_values = values[~is_missing]
            if column.kind is Kind.CATEGORY or is_binary(known_values):
                for level in np.unique(known_values):
                    yield values == level
