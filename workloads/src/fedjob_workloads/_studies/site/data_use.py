"""Tell the client's general checks how a study uses a table.

Two checks ask: the survey, and the hiding of small cells in a report. The answers come from each model's frame. Columns
are named by their keys.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np
from typing_extensions import override

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.summary import Design
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.schemas.selection import select
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.reading.table import Column
from fedjob_workloads._tables.site.cells import cells_of
from fedjob_workloads._tables.site.data_use import DataUse, Grouping, Variable
from fedjob_workloads._tables.site.opening.selected_rows import Rows


class StudyDataUse(DataUse):
    """The use of a table by the models of a study. The first frame is that of the main one."""

    can_hold_out = False

    def __init__(
        self, design: Design, features: Sequence[Column], frames: Sequence[Frame], offered_rows: Array
    ) -> None:
        super().__init__(design, features, fits_regression=True)
        self._frames = frames
        self._offered_rows = offered_rows
        self._selections = [frame.selection for frame in frames]
        self._frame = frames[0]
        self._selection = self._frame.selection

    @override
    def named_columns(self) -> frozenset[str]:
        """Return the columns that the study names itself, without those that a dot stands for."""
        return frozenset(key for each in self._selections for key in select(each.parameters).read)

    @override
    def slope_columns(self) -> frozenset[str]:
        """Return the covariates that enter the model as they are, so that a column of numbers gets a single slope."""
        return frozenset(key for each in self._selections for key in each.plain - each.formula.outcome.columns)

    @override
    def time_columns(self) -> frozenset[str]:
        formulas = [selection.formula for selection in self._selections]
        times = (node for formula in formulas for node in (formula.start, formula.time, *formula.offsets) if node)
        return frozenset(key for time in times for key in time.columns)

    @override
    def ordered_columns(self) -> frozenset[str]:
        outcomes = (each.formula.outcome for each in self._selections if each.parameters.family.has_thresholds)
        return frozenset(key for outcome in outcomes for key in outcome.columns)

    @override
    def grouping_columns(self) -> frozenset[str]:
        strata = filter(None, map(source_column, self._selection.formula.strata))
        return self._selection.categorical.union(strata)

    @override
    def is_left_out(self, key: str) -> bool:
        return not any(key in selection.surveyed for selection in self._selections)

    @override
    def independent_rows(self, train: Rows) -> Iterator[Array]:
        for frame in self._frames:
            if frame.selection.formula.cluster is None:
                yield self._offered_rows[frame.independent_rows]

    @override
    def by_model(self, train: Rows) -> Iterator[tuple[DataUse, Rows]]:
        for frame in filter(len, self._frames):
            data_use = StudyDataUse(self._design, self._features, [frame], self._offered_rows)
            yield data_use, replace(train, numbers=self._offered_rows[frame.rows])

    @override
    def reported_counts(self, train: Rows, test: Rows) -> Iterator[Grouping]:
        """Yield the offered rows by their box in the flow chart, and by the missing values of each column."""
        frame = self._frame
        is_analysed = np.isin(np.arange(frame.offered), frame.rows)
        yield Grouping(cells_of([frame.is_eligible, is_analysed]), frame.offered_patients)
        required_keys = {key for variable in self._selection.required for key in variable.columns}
        for key in required_keys & frame.columns.keys():
            is_dropped = frame.is_eligible & np.isnan(frame.columns[key].data)
            yield Grouping(is_dropped.astype(int), frame.offered_patients)

    @override
    def reported_variables(self, train: Rows, withheld: set[str]) -> Iterator[Variable]:
        for variable in self._selection.variables:
            if withheld.isdisjoint(variable.columns):
                values = self._frame.values[variable.key]
                yield Variable(values.data, is_category=values.kind == "Category")

    @override
    def reported_arms(self) -> Array | None:
        """Return each row's group in Table 1, by the column that the parameter ``by`` names."""
        by = self._selection.by
        return None if by is None else cells_of([self._frame.values[by.key].data])
