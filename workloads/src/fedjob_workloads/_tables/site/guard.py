"""Decide from a site's rows whether it takes part in a job.

The policy has already accepted the job's settings. `TableTrainer` calls the checks that need rows at three moments:

1. `TableGuard.check_file`, first of all, at a site.
2. `TableGuard.check_on_joining`, at a member, before it has sent anything. This uses the site's own categories.
3. `TableGuard.check_model`, whenever a model arrives with another preparation. The server writes that and need not
   follow the survey, so the rules are applied again.

A site also keeps a history, since the difference between two similar jobs would show single patients.

Only a member has an offer.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, TypeAlias

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._datasets.offer import Offer, small_groups_rule
from fedjob_client._policy.records import RecordDemand
from fedjob_client.data.dataset import Array, Dataset
from fedjob_client.errors import ColumnError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.patients import counted_unit
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import NO, YES, SiteSummary
from fedjob_protocol.algorithms import DisclosureError, State
from fedjob_protocol.config import Role
from fedjob_workloads._tables.reading.singling_out import singles_out
from fedjob_workloads._tables.reading.table import Column, as_category
from fedjob_workloads._tables.site.cells import column_of
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.opening.settings import table_settings
from fedjob_workloads._tables.site.preprocessing import inputs
from fedjob_workloads._tables.site.rows import JoiningSite, PreparedRows
from fedjob_workloads._tables.site.small_groups import small_groups
from fedjob_workloads._tables.site.source import TableSource
from fedjob_workloads._tables.site.statistics import check_rows
from fedjob_workloads._tables.site.used_rows import summed_columns, used_rows
from fedjob_workloads._tables.strict.examples import check_combinations
from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.strict.one_site import OwnStudy
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet
from fedjob_workloads._tables.strict.whole_file import WholeFile, read_whole
from fedjob_workloads._tables.survey.pooling import own_preparation

_REMEDY: Final = "use fewer columns, or state the exception in the site's policy"

EncodedColumn: TypeAlias = tuple[str, Array, Array | None]
"""The key of a column, its values as a model sees them, and the patient of each value."""

_log = logging.getLogger(__name__)


class TableGuard:
    """The checks of a model with inputs and a label. They raise `ClientError`. A workload may subclass it."""

    def __init__(self, source: TableSource) -> None:
        self.source = source
        self._history: RowHistory | None = None
        self._whole_file: WholeFile | None = None
        self._own_study: OwnStudy | None = None
        """Set by a workload that lists its columns for the site's own ledger."""

    def check_file(self, offer: Offer) -> None:
        """Check that the file has the columns that a policy names, and offers those that the job lists."""
        data = self.source.config.data
        settings = table_settings(data)
        self._whole_file = read_whole(data, settings, offer, settings.group)
        self._whole_file.check_names(offer)
        for parameter, names in (("categorical", settings.categorical), ("numeric", settings.numeric)):
            if parameter in offer.chosen:  # the job has set it
                self._whole_file.check_listed(map(name_key, names), offer)

    def check_on_joining(self, summary: SiteSummary) -> None:
        """Check the model that this site's summary alone would give."""
        site = self.source.site
        train = self.source.training_rows()
        preparation = own_preparation(summary, self.source.model_name)
        self._check_limits(train, preparation, columns=site.usable())
        self._check_combinations(train, preparation)
        site.check_classes(site.train, site.test)

    def check_listed(self, demand: RecordDemand, preparation: Preparation) -> None:
        """Refuse a column or a class that a site with ``require.recordPrivacy`` has not listed.

        The server writes the preparation. If it could name any class or column, the errors of the client would tell it
        which of them occur in the rows, which no noise hides.
        """
        for feature in preparation.features:
            demand.check_column(feature.key, is_category=feature.levels is not None)
        design = self.source.site.design
        classes = design.classes if design.positive is None else (NO, YES)
        if set(preparation.classes) != set(classes or ()):
            problem = f"the model has other classes than the site lists for {demand.data}"
            raise RefusedError(f"require.recordPrivacy: {problem}")

    def check_model(self, preparation: Preparation, training_rows: Callable[[], Rows], dataset: Dataset) -> None:
        """Check the columns as a model uses them, and record its rows in the history."""
        self._check_declared(preparation)
        if self.source.config.role is not Role.TRAINER:
            return
        train = training_rows()
        if self._refuses_small_groups:
            self._check_limits(train, preparation, columns=_input_columns(train, preparation))
        self._check_encoded_rows(train, preparation, dataset)
        self._check_combinations(train, preparation)
        self.record_rows(feature.key for feature in preparation.features)

    def keep_history(self, history: RowHistory) -> None:
        """Record the job's rows in a site's history, now and in each later call of `record_rows`."""
        self._history = history
        if self._whole_file is not None:
            history.use(*self.row_sets(self.source.site.usable_keys()), self._own_study)

    def record_rows(self, input_keys: Iterable[str]) -> None:
        """Record the rows of a model with these inputs, whose missing values decide which rows it drops.

        Raises:
            RefusedError: They differ from the rows of an earlier job by only a few patients.
        """
        if self._history is None or self._whole_file is None:
            return
        self._history.use(*self.row_sets(input_keys))  # compares them with the earlier ones, and stores them

    def row_sets(self, input_keys: Iterable[str]) -> tuple[WholeFile, list[RowSet]]:
        """Return a site's file, and the sets of its rows over which a model with these inputs sums."""
        assert self._whole_file is not None
        site = self.source.site
        table = site.train.table
        if table.rows != self._whole_file.rows:
            remedy = "leave the file as it is while a job runs, or set header in the site's policy"
            raise RefusedError(f"data: two readings of the site's file give different rows; {remedy}")
        columns = [column_of(table, key, "that the model needs") for key in sorted(input_keys)]
        file = replace(self._whole_file, summed=summed_columns(site, columns))
        if self.source.clearance and not len(site.train.numbers):  # in a project, a site may add only zeros
            return file, [RowSet(ANALYSED, site.train.numbers)]
        return file, self._used_rows(columns)

    def _used_rows(self, columns: Sequence[Column]) -> list[RowSet]:
        """Return the sets of rows for the history. A job with several models has those of each."""
        return used_rows(self.source.site, columns, self.source.limits.min_cell)

    @property
    def _refuses_small_groups(self) -> bool:
        offer = self.source.offer
        return offer is not None and offer.min_cell > 1

    def _check_declared(self, preparation: Preparation) -> None:
        """Refuse inputs beyond those of the accepted job: the server writes the model, and could add any."""
        declared = {name_key(column.name) for column in self.source.declared_columns}
        if not declared or self.source.config.role is not Role.TRAINER:
            return
        if undeclared := {feature.key for feature in preparation.features} - declared:
            key = min(undeclared)
            raise ColumnError(f"the model uses the column {key!r}, which privacy.columns lacks; list it there")

    def _check_encoded_rows(self, train: Rows, preparation: Preparation, dataset: Dataset) -> None:
        """Check the examples, in which filled cells and joined categories may form other groups than in the file."""
        check_rows(len(dataset.train), self.source.limits, train.patients)
        sends_sums = not self.source.traits.trains
        if self._refuses_small_groups or sends_sums:
            self._check_limits(train, preparation, encoded=_encoded_columns(dataset, preparation))

    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        """At a site, refuse columns of which some weighted sum is zero in all but a few patients."""
        offer = self.source.offer
        if offer is None:
            return

        def inputs_of(block: slice) -> Array:
            return inputs(train.table, train.numbers[block], preparation)

        check_combinations(inputs_of, train.outcome.values[train.numbers], offer.min_cell, train.patients)

    def _check_limits(
        self,
        train: Rows,
        preparation: Preparation,
        *,
        columns: Iterable[Column] = (),
        encoded: Iterable[EncodedColumn] = (),
    ) -> None:
        """Refuse too many parameters, and small groups in the outcome, in ``columns`` of the file or in ``encoded``.

        The refusal has every rule that is broken, so that one change of the policy is enough.
        """
        source = self.source
        limits = source.limits
        if source.traits.fits_regression:
            self._check_parameters(preparation)
        if source.clearance and (source.clearance.is_pooled or source.clearance.is_exception):
            return
        small_keys = small_groups(source.site, train, columns, source.offer) if source.offer else set()
        objection = self._objection_of_algorithm(train, preparation)
        if not limits.allow_small_groups:
            small_keys |= {key for key, values, patients in encoded if singles_out(values, limits.min_cell, patients)}
        if small_keys:
            reasons = [] if objection is None else [objection.removesuffix(f"; {_REMEDY}")]  # it is stated at the end
            reasons.append(small_groups_rule(small_keys, limits.min_cell, counted_unit(train.patients)))
            raise RefusedError("; ".join([*reasons, _REMEDY]))
        if objection is not None:
            raise RefusedError(objection)

    def _check_parameters(self, preparation: Preparation) -> None:
        """Raise `SettingsError` if a regression is too large for any site."""
        parameters = len(preparation.terms) + int(model_traits(self.source.model_name).has_intercept)
        if parameters > MAX_PARAMETERS:
            algorithm = self.source.config.site_algorithm.name
            excess = f"the columns give {parameters} parameters, more than {MAX_PARAMETERS}"
            raise SettingsError(f"strategy {algorithm}: {excess}; list some in data.parameters.ignore, or use FedAvg")

    def _objection_of_algorithm(self, train: Rows, preparation: Preparation) -> str | None:
        """Apply the disclosure rule of an algorithm that sends sums over rows, unless the job's owner has the file."""
        source = self.source
        limits = source.limits
        if source.traits.trains or limits == OWN_CLIENT:
            return None
        try:
            algorithm = source.algorithm or as_algorithm(load(source.config.site_algorithm))
        except Refusal as refusal:
            raise SettingsError(refusal.detail) from refusal
        rows = PreparedRows(train, preparation, dataset=None, family=source.family)
        site = JoiningSite(table=rows, min_cell=limits.smallest_group, max_parameter_ratio=limits.max_parameter_ratio)
        try:
            algorithm.check_disclosure(State(preparation=preparation), site)
        except DisclosureError as error:
            return str(error)
        except Exception:  # noqa: BLE001 - the check may need a model or all sites' levels; each round repeats it
            _log.debug("cannot check the algorithm's disclosure before round 1", exc_info=True)
        return None


def _input_columns(train: Rows, preparation: Preparation) -> Iterator[Column]:
    """Yield the file's columns that the model reads. One to which it gives levels counts as a category."""
    for feature in preparation.inputs:
        column = column_of(train.table, feature.key, "that the model needs")
        yield as_category(column) if feature.levels else column


def _encoded_columns(dataset: Dataset, preparation: Preparation) -> Iterator[EncodedColumn]:
    """Yield each input and the outcome as the sums see them: a category as codes, a number as it is."""
    train = dataset.train
    start = 0
    for feature in preparation.inputs:
        width = 1 if feature.levels is None else len(feature.levels) - 1
        # The indicators (0, 0), (1, 0) and (0, 1) become the codes 0, 1 and 2.
        values = train.x[:, start : start + width] @ np.arange(1, width + 1)
        if feature.levels is not None:
            values = values.astype(int)
        yield feature.key, values, train.patients
        start += width
    outcome = train.y if preparation.design.time is None else train.y > 0  # the label of a censored row is negative
    yield preparation.design.label, outcome, train.patients
