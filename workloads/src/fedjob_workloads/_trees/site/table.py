"""Read a site's table for boosted trees, which predict classes or values as the label suggests.

If the job does not state the kind of its label, each site guesses it from its own rows. The survey before round 1 may
overrule that: a site with only the scores 1 to 3 takes them for classes, while all sites together have too many
scores. `TreeSource` then reads the file again.

``kinds`` names the columns that have to be read as numbers, and those as categories. A table's ``label_guess`` tells
who chose the kind of its label: the site, the survey, or ``None`` if the job states it. An *own client* is one that the
job starts itself.
"""

from dataclasses import replace
from pathlib import Path

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.shared import SharedData
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import UNUSABLE, Design, Kind, Outcome, Question, SiteSummary
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.table import Column, Table, gaps
from fedjob_workloads._tables.site.opening.settings import column_keys
from fedjob_workloads._tables.site.opening.table_reader import TableReader
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.source import TableSource
from fedjob_workloads._tables.site.statistics import summarise
from fedjob_workloads._tables.survey.open_label import AS_CLASSES, AS_VALUES, MAX_CODES, are_classes


class TreeTable(SiteTable):
    """A table whose label has classes or values, and whose missing values stay."""

    def __init__(
        self, config: DataConfig, model: str | None, kinds: Wanted | None = None, shared: SharedData | None = None
    ) -> None:
        super().__init__(config, model, kinds, shared)
        label = self.design.label
        is_stated_by_job = _stated_outcome(self.settings, label, Wanted()) is not None
        if not is_stated_by_job:
            is_chosen_by_survey = _stated_outcome(self.settings, label, kinds or Wanted()) is not None
            self.label_guess = "Survey" if is_chosen_by_survey else "Site"

    @property
    @override
    def keeps_gaps(self) -> bool:
        return True

    @override
    def _checked_settings(self, settings: TableParameters) -> TableParameters:
        settings = super()._checked_settings(settings)
        if settings.class_weights:
            problem = f"the model {self._model} weights all rows alike"
            raise SettingsError(f"data.parameters.classWeights: {problem}; remove it")
        return settings

    @override
    def _read(self, path: Path, kinds: Wanted) -> tuple[Table, Design]:
        return _OpenLabelReader(path=path, settings=self.settings, outcome=None, kinds=kinds, offer=self._offer).read()


class TreeSource(TableSource):
    """Opens a `TreeTable`, and follows the survey's choice between classes and values."""

    table_type = TreeTable

    @override
    def count_without_summary(self) -> int | None:
        if self.offer or not self.is_own_client:
            return None
        # A process with many clients asks this at each call, and summarising the table takes longer than a tree.
        return len(self.training_rows().numbers)

    @override
    def settle_label(self, outcome: Outcome) -> None:
        has_guessed_wrong = self.site.label_guess and self.site.design.outcome is not outcome
        if has_guessed_wrong and self.config.privacy is None:
            self.site = self._read(_with_label(Wanted(), self.site.design.label, outcome))

    @override
    def summarise(self, question: Question) -> SiteSummary:
        # An own client names even its rare values. Which ones are rare depends on how the rows are spread over the
        # clients, and the trees must be the same for any spread.
        return summarise(self.site, question, self.limits, names_all=self.is_own_client)

    @override
    def _corrected_kinds(self, preparation: Preparation) -> Wanted | None:
        kinds = super()._corrected_kinds(preparation)
        if kinds is None or not self.site.label_guess:
            return kinds
        return _with_label(kinds, preparation.design.label, preparation.design.outcome)


class _OpenLabelReader(TableReader):
    @override
    def _choose_outcome(self, table: Table, label: Column) -> tuple[Table, Column]:
        self.outcome = _stated_outcome(self.settings, label.key, self.kinds) or _guessed_outcome(label)
        # Letters such as N and Y were read as 0 and 1. As classes they may mean something else, so read them as text.
        if self.outcome is Outcome.CLASSES and label.is_worded:
            table = replace(self._read_columns(label.key), notes=table.notes)
            label = table.columns[label.key]
        return table, label


def _stated_outcome(settings: TableParameters, label: str, kinds: Wanted) -> Outcome | None:
    """Return the kind of label that the job's settings state, or else the survey's ``kinds``."""
    has_values = label in column_keys(settings.numeric)
    if settings.positive or settings.classes or label in column_keys(settings.categorical):
        if has_values:
            remedy = "remove it there, or remove positive, classes and its entry in categorical"
            raise SettingsError(f"data.parameters.numeric: lists the label, which has classes; {remedy}")
        return Outcome.CLASSES
    if has_values or label in kinds.numeric:
        return Outcome.VALUES
    if label in kinds.categorical:
        return Outcome.CLASSES
    return None


def _guessed_outcome(label: Column) -> Outcome:
    if label.kind in UNUSABLE:
        remedy = f"name another column, or for classes {AS_CLASSES}, or for numbers {AS_VALUES}"
        raise ColumnError(f"the label {label.key!r} seems to have dates, identifiers or free text; {remedy}")
    if label.kind is Kind.CATEGORY:
        return Outcome.CLASSES
    numbers = label.values[~gaps(label)]
    for sample in (numbers[: 10 * MAX_CODES], numbers):  # the first rows often spare sorting them all
        if not are_classes(np.unique(sample).tolist()):
            return Outcome.VALUES
    return Outcome.CLASSES


def _with_label(kinds: Wanted, label: str, outcome: Outcome) -> Wanted:
    """Add the label to the columns that are read as numbers, or as categories."""
    if outcome is Outcome.VALUES:
        return replace(kinds, numeric=kinds.numeric | {label})
    return replace(kinds, categorical=kinds.categorical | {label})
