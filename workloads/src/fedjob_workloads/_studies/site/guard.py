"""Decide from a site's rows whether it takes part in a study.

Its `StrictRules` run at three moments:

1. ``screen`` checks the formula's expressions while the table is read, before any of them can fail on a row.
2. ``check`` checks the columns of the model, before the site has sent anything.
3. ``check_levels`` checks the categories that the server sends after the survey.

As in every job, the site also checks the columns of its file, and compares the rows with those of earlier jobs.
Unless the sites of a project count together, `own_study` lists the columns for the site's own ledger.
Each model of a plan passes all of this, and `plan_rows` compares the models with each other. No rule looks at the
figures that `withholding` has taken out.

The *survey* pools the sites' summaries of their columns before round 1, and its result is the *preparation*.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from typing_extensions import override

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import RefusedError
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.own_study import SiteStudy
from fedjob_workloads._studies.site.plan_rows import columns_of, compare_models, rows_of, sets_by_model
from fedjob_workloads._studies.site.source import StudySource
from fedjob_workloads._studies.site.table import StudyTable, naming_model
from fedjob_workloads._studies.site.withholding import needed_columns
from fedjob_workloads._tables.reading.table import Column
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.small_groups import small_groups
from fedjob_workloads._tables.strict.one_site import judge_study
from fedjob_workloads._tables.strict.row_sets import RowSet
from fedjob_workloads._tables.strict.whole_file import WholeFile


class StudyGuard(TableGuard):
    """Applies the rules for formulas in place of the checks of a matrix of examples."""

    source: StudySource

    @override
    def check_file(self, offer: Offer) -> None:
        super().check_file(offer)
        source = self.source
        assert source.strict_rules is not None
        site = source.site
        if source.clearance and (site.frame.is_partial or source.config.data.partition):
            raise RefusedError("project: its rules count all rows of the cohort; remove heldOut and maxTrainSamples")
        for name, frame in site.frames.items():
            with naming_model(name):
                columns_with_small_groups = small_groups(site, rows_of(site, frame), _counted(site, frame), offer)
                source.strict_rules.check(frame, columns_with_small_groups)
        if not source.clearance:
            if len(site.frames) > 1:
                compare_models(site, source.limits)
            self._own_study = SiteStudy(site, source.config, offer)
            judge_study(self._own_study, source.limits)
        # The rules have let this site take part without any row, so the later checks must not demand one.
        if not len(site.frame):
            source.limits = source.limits.model_copy(update={"min_rows": 0})

    @override
    def check_model(self, preparation: Preparation, training_rows: Callable[[], Rows], dataset: Dataset) -> None:
        """Check the server's columns and levels. The rows follow from the formula, so no model can change them."""
        self._check_declared(preparation)  # refuses a column that privacy.columns does not list
        if self.source.strict_rules:
            self.source.strict_rules.check_levels(self.source.site.frames.values(), preparation)

    @override
    def row_sets(self, input_keys: Iterable[str]) -> tuple[WholeFile, list[RowSet]]:
        """Count a subset's columns as summed, since the number of its rows tells of them."""
        file, sets = super().row_sets(input_keys)
        read = (frame.selection.read for frame in self.source.site.frames.values())
        return replace(file, summed=file.summed.union(*read)), sets

    @override
    def _used_rows(self, columns: Sequence[Column]) -> list[RowSet]:
        models = sets_by_model(self.source.site, self.source.limits.min_cell)
        return [row_set for sets in models.values() for row_set in sets]

    @override
    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        """Accept, since `check_file` has tested the columns that the formula builds."""


def _counted(site: StudyTable, frame: Frame) -> list[Column]:
    """Return the columns that are counted in a model's rows. Those of the survey are checked on joining."""
    by = frame.selection.by
    if by is None or withheld.overall(by) not in frame.consent.withheld:
        return columns_of(site, frame)
    uncounted = by.columns - needed_columns(frame, site.frames.values())
    return [column for column in columns_of(site, frame) if column.key not in uncounted]
