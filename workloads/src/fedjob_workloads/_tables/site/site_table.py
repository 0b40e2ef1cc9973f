"""A site's table under a job's settings: its label, its inputs, and the rows that are trained on or held out.

A client builds one `SiteTable` when it loads a job. The survey, the site's checks and the trainer all start from it.
Its `Design` holds the settings in which all sites must agree, such as the label. A workload that reads a file in
another way subclasses it.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Literal

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.downloads import local_data
from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.partition import Parts
from fedjob_client._datasets.shared import Results, SharedData
from fedjob_client._datasets.whole_groups import refuse_parted_patients
from fedjob_client.data.dataset import path_of
from fedjob_client.errors import ColumnError, RefusedError, SettingsError
from fedjob_protocol._numerics.patients import has_repeats
from fedjob_protocol._policy.output import OutputGate
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import Design, Kind, Outcome
from fedjob_protocol.config import DataConfig, PartitionConfig
from fedjob_protocol.wire import Answer, Message
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.reading.held_out import check_not_member
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.table import Column, Table, gaps
from fedjob_workloads._tables.site.data_use import DataUse
from fedjob_workloads._tables.site.opening.labels import (
    RECODE_REMEDY,
    labelled_rows,
    refuse_other_labels,
    rows_without_model,
)
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import check_for_model, settings_without_model, table_settings
from fedjob_workloads._tables.site.opening.splits import at_most, partition_rows, split_rows
from fedjob_workloads._tables.site.opening.table_reader import TableReader, read_test_table, unmatched_keys


class SiteTable:
    """Reads a client's files.

    Args:
        config: The data set, and this client's part of it.
        model: Name of the built-in model; ``None`` for a custom trainer.
        kinds: Columns whose kind the model has fixed already.
        shared: The cache of a process with many clients, which reads and divides the files once for all of them.

    Raises:
        ClientError: A file cannot be read, or does not fit the settings.
    """

    unreadable = 0
    """The number of images that cannot be read, or of empty texts."""
    only_described: frozenset[str] = frozenset()
    """Keys of the columns whose values no model needs. If one has a small group, the site withholds it."""
    blinded_columns: frozenset[str] = frozenset()
    """Keys of the columns that this site withholds, or in whose sample it has no row, so that it hides no other."""
    gate: OutputGate | None = None
    """Set by a workload that declares each figure of its rounds and statistics."""
    label_guess: Literal["Site", "Survey"] | None = None
    """The source of the choice between classes and values, if neither the model nor the settings say."""

    def __init__(
        self, config: DataConfig, model: str | None, kinds: Wanted | None = None, shared: SharedData | None = None
    ) -> None:
        cache = Results() if shared is None else shared.of(config).once((model, kinds), Results)
        self.config = local_data(config)
        self._model = model
        self._traits = model_traits(model)
        self._offer = offer_of(self.config)
        settings = table_settings(self.config)
        check_not_member(settings.user, self._offer)  # dividing by user is only for simulations
        self.settings = self._checked_settings(settings)

        table, self.design = cache.once(
            "table", lambda: self._read(path_of(self.config), kinds or Wanted(refuses_lookalikes=True))
        )
        outcome_keys = (self.design.label, self.design.time)
        self.features = [column for key, column in table.columns.items() if key not in outcome_keys]
        self.train, self.test, self.without_label = cache.once("rows", lambda: self._rows_of_all_clients(table))
        scheme = self.config.partition
        if scheme is not None:
            train_parts, test_parts = cache.once("parts", lambda: partition_rows(self.train, self.test, scheme))
            self._keep_part(train_parts, test_parts, scheme)

    @property
    def fits_regression(self) -> bool:
        """True if the job's model gives each input a coefficient."""
        return self._traits.is_regression

    @property
    def keeps_gaps(self) -> bool:
        """True if the job's model takes missing values and categories as they are."""
        return False

    @property
    def sends_true_sums(self) -> bool:
        """True for a formula in a project, whose sites have decided together which figures all of them send.

        A site must then hide no rare value: the difference to the model's sums would show just those patients.
        """
        return self.design.clearance is not None and self.design.has_formula

    @property
    def holds_out(self) -> bool:
        """False if metrics are those of the training rows."""
        has_stated_split = self.settings.test_path is not None or self.train.table.split is not None
        return has_stated_split or self.settings.held_out > 0

    @property
    def unmatched(self) -> list[str]:
        """The keys in ``ignore`` that the file lacks."""
        return unmatched_keys(self.settings, self.train.table, self._offer)

    @property
    def data_use(self) -> DataUse:
        """The way in which the job's model and its report use the columns and rows."""
        return DataUse(self.design, self.features, fits_regression=self.fits_regression, holds_out=self.holds_out)

    def offers(self, key: str) -> bool:
        """Return whether a job may learn of a column that is not ignored."""
        return self._offer is None or self._offer.shows(key)

    def usable(self) -> list[Column]:
        """Return the columns that could be inputs."""
        return [column for column in self.features if column.kind in (Kind.NUMBER, Kind.CATEGORY)]

    def usable_keys(self, left_out: Collection[str] = ()) -> list[str]:
        """Return the keys of the `usable` columns, apart from some."""
        return [column.key for column in self.usable() if column.key not in left_out]

    def used(self, keys: Iterable[str]) -> tuple[Rows, Rows]:
        """Return the training and held-out rows for a model of these columns; raise `ColumnError` if none is left."""
        required = list(keys) if self.design.drops_missing else []
        train = self.train.complete(required)
        test = self.test.complete(required)
        if not len(train.numbers):
            missing = {key: int(gaps(train.table.columns[key]).sum()) for key in required}
            emptiest = max(missing, key=missing.__getitem__, default=self.design.label)
            problem = f"has no complete row to train on; most missing values are in column {emptiest!r}"
            if required:
                problem += "; list it in data.parameters.ignore, or use missing: Fill"
            raise ColumnError(f"{train.table.source}: {problem}", f"its table {problem}")
        return train, test

    def check_classes(self, *parts: Rows) -> None:
        """Raise `ClientError` unless ``classes`` lists each label once.

        A member calls this after the rule on small groups, since the error would answer a guess at a rare label.
        """
        design = self.design
        if design.classes is None:
            return
        if len(set(design.classes)) < len(design.classes):
            raise SettingsError("data.parameters.classes: two entries mean the same label; remove one")
        has_yes_no_events = design.time is not None and design.positive is None
        if has_yes_no_events:  # they were checked when the rows were selected
            return
        problem = f"is not in data.parameters.classes; add it there, or {RECODE_REMEDY}"
        for rows in parts:
            refuse_other_labels(rows, design.classes, problem)

    def describe(self, question: Message, limits: Disclosure) -> Answer:  # noqa: ARG002 - it refuses
        """Answer the question of a workload's statistic. A plain table refuses."""
        raise RefusedError("only a study with a formula has inputs and outcomes to compare")

    def _checked_settings(self, settings: TableParameters) -> TableParameters:
        """Return the settings that apply; raise `SettingsError` if they do not fit the job."""
        if self._traits.outcome is Outcome.NONE:
            return settings_without_model(settings, self._offer)
        check_for_model(settings, self._model)
        return settings

    def _read(self, path: Path, kinds: Wanted) -> tuple[Table, Design]:
        outcome = None if self._model is None else self._traits.outcome
        return TableReader(path=path, settings=self.settings, outcome=outcome, kinds=kinds, offer=self._offer).read()

    def _rows_of_all_clients(self, table: Table) -> tuple[Rows, Rows, int]:
        """Return the training and held-out rows before any partition, and the number of rows without a label."""
        labelled = self._labelled(table)
        without_label = table.rows - len(labelled.numbers)
        train, test = split_rows(labelled, self.settings)
        if self.settings.test_path is not None:
            path = Path(self.settings.test_path)
            is_same_file = path.resolve() == path_of(self.config).resolve()  # as for an evaluator with its own data
            is_test_set_stated = is_same_file and table.split is not None  # `split_rows` has found it
            if not is_test_set_stated:
                test = self._labelled(read_test_table(path, table, self.settings, self._offer))
                without_label += test.table.rows - len(test.numbers)
            if not is_same_file:
                refuse_parted_patients(train.patients, test.patients, test.table.source, "testPath")
        train = at_most(train, self.config.max_train_samples)
        test = at_most(test, self.config.max_test_samples)
        if table.patients is not None and not has_repeats(table.patients) and not has_repeats(test.patients):
            # With one row for each patient, the limits can count rows.
            train = replace(train, table=replace(train.table, patients=None))
            test = replace(test, table=replace(test.table, patients=None))
        return train, test, without_label

    def _labelled(self, table: Table) -> Rows:
        if self.design.outcome is Outcome.NONE:
            return rows_without_model(table, self.design)
        rows = labelled_rows(table, self.design, self._model)
        is_member = self._offer is not None
        if not is_member:  # a member checks later; see `check_classes`
            self.check_classes(rows)
        return rows

    def _keep_part(self, train_parts: Parts, test_parts: Parts, scheme: PartitionConfig) -> None:
        """Narrow the rows to this client's part of a shared file."""
        self.train = replace(self.train, numbers=self.train.numbers[train_parts.of(scheme)])
        self.test = replace(self.test, numbers=self.test.numbers[test_parts.of(scheme)])
        if scheme.index > 0:  # only the first client reports the rows that no client has
            self.without_label = 0
            self.unreadable = 0
