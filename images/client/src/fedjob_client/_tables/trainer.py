"""Stands in for the trainer of a table, which can only be created once a model says how rows become examples."""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache, cached_property
from typing import Any

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.offer import Offer, StrictTerms, offer_of
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.reader import load_libraries
from fedjob_client._datasets.reading.table import Column
from fedjob_client._gpu import cuda_available
from fedjob_client._models.family import family_of
from fedjob_client._tables.cells import as_category, column_of
from fedjob_client._tables.declared import (
    blank_summary,
    declared_features,
    declared_kinds,
    manifest_summary,
    summary_figures,
)
from fedjob_client._tables.limits import check_limits, check_parameters, objections
from fedjob_client._tables.preprocessing import examples, inputs, needed, substitutions, wanted_by
from fedjob_client._tables.rare_counts import with_rare_counts
from fedjob_client._tables.raw import raw_groups
from fedjob_client._tables.rows import PreparedRows, smallest_group
from fedjob_client._tables.site_table import Rows, SiteTable, table_settings
from fedjob_client._tables.small_groups import small_groups
from fedjob_client._tables.statistics import check_rows, summarise, usable
from fedjob_client._tables.strict.examples import check_combinations
from fedjob_client._tables.strict.history import RowHistory
from fedjob_client._tables.strict.used_rows import summed_columns, used_rows
from fedjob_client._tables.strict.whole_file import WholeFile, read_whole
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import ArchitectureError, ColumnError, DataError, RefusedError, SettingsError
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Trainer, Update
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._privacy.settings import DeclaredColumn, PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol._survey.examples import noun
from fedjob_protocol._survey.pooling import own_preparation
from fedjob_protocol._tables.patients import (
    counted_unit,
    has_repeats,
    patient_total,
)
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE, UNUSABLE, Outcome, Question, SiteSummary
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig, Device, Role
from fedjob_protocol.strategies._newton import as_vector
from fedjob_workloads._studies.design.model_frame import Consent
from fedjob_workloads._studies.policy import study_in
from fedjob_workloads._studies.site.strict_rules import StudyGuard
from fedjob_workloads._studies.site.table import StudyTable

_log = logging.getLogger(__name__)


class TableTrainer:
    """Answers the survey; after `prepare`, passes every call on to the job's trainer.

    Args:
        config: The job.
        context: For the trainer.
        make: Creates the trainer.
        limits: On the statistics that leave this client.
        algorithm: Replaces the one that the job names.

    Raises:
        ClientError: The table cannot be read, or the limits do not allow the job.
    """

    def __init__(
        self,
        config: ClientConfig,
        context: ClientContext,
        make: Callable[[ClientContext], Trainer],
        limits: Disclosure,
        algorithm: Algorithm | None = None,
    ) -> None:
        self.config, self._context, self._make, self.limits = config, context, make, limits
        self.model_name = None if config.trainer else config.model.name
        self._algorithm, self.traits = algorithm, (algorithm or config).traits
        self._family = None if config.trainer else family_of(config.model)
        self._offer = offer_of(config.data)
        self._study = algorithm if isinstance(algorithm, StudyParameters) else study_in(config)
        if self._study and limits == OWN_CLIENT:  # as in the pooled file, a level may be rare and a site empty
            self.limits = limits.model_copy(update={"min_rows": 0, "min_cell": 1})
        self.preparation: Preparation | None = None
        self.dataset: Dataset | None = None
        self._trainer: Trainer | None = None
        self._answered: tuple[Question, SiteSummary] | None = None
        self.num_examples: int | None = None
        self._history: RowHistory | None = None
        self._whole_file: WholeFile | None = None
        self._guard: StudyGuard | None = None
        load_libraries()
        if self._offer and self._offer.strict:
            self._begin_strictly(self._offer, self._offer.strict)
        if config.role is Role.TRAINER and differential(config.privacy, PrivacyUnit.RECORD):
            _check_single_records(self.site.train)
        if config.role is Role.EVALUATOR:
            self.site  # noqa: B018 - reports errors at the start
        if config.role is Role.TRAINER and self._is_own and self.site.keeps_gaps and not self._offer:
            # A host creates a trainer for each call, and a summary takes longer than a tree.
            self.num_examples = len(self.site.used(column.key for column in usable(self.site))[0].numbers)
        elif config.role is Role.TRAINER:
            self.num_examples = self.summary(Question()).rows
            if context.is_member or self._offer:  # the job waits for a site that refuses now, but not in a round
                self._check_own_columns()

    def __getattr__(self, name: str) -> Any:
        """Return an optional attribute of the trainer."""
        return getattr(self._trainer, name)

    @property
    def is_newton(self) -> bool:
        """The released name of the trait ``fits_regression``."""
        return self.traits.fits_regression

    @cached_property
    def site(self) -> SiteTable:
        """The client's table; most model servers have none."""
        config, shared = self.config, self._context.shared_data
        if self._study:
            site: SiteTable = StudyTable(
                config, self._study, self._consent, shared, self._guard.screen if self._guard else None
            )
            if config.privacy:  # in the order of the manifest, as the sums of all sites have to be
                places = [name_key(column.name) for column in config.privacy.columns or ()]
                site.features.sort(key=lambda column: places.index(column.key))
            return site
        if config.privacy is None:
            return SiteTable(config.data, self.model_name, None, shared)
        site = SiteTable(config.data, self.model_name, declared_kinds(config.privacy.columns), shared)
        site.features = declared_features(site, self._declared)
        return site

    @property
    def _consent(self) -> Consent:
        if self._offer is None:
            return Consent(min_cell=smallest_group(self.limits))
        return Consent(
            min_cell=smallest_group(self.limits),
            event_times=self.limits.allow_event_times,
            site_estimates=self._offer.strict is not None and self._offer.strict.allows_site_estimates,
            quantiles=self.limits.allow_quantiles,
        )

    @property
    def _declared(self) -> tuple[DeclaredColumn, ...]:
        privacy = self.config.privacy
        declared = (privacy.columns if privacy else None) or ()
        if self._study is None:
            return declared
        return tuple(each for each in declared if any(at.key == name_key(each.name) for at in self.site.features))

    @property
    def backend(self) -> str:
        """The device that trains, or before the survey the one that is expected to."""
        if self._trainer is not None:
            return getattr(self._trainer, "backend", "cpu")
        return "gpu" if self.traits.trains and self.config.device is not Device.CPU and cuda_available() else "cpu"

    def summary(self, question: Question) -> SiteSummary:
        """Answer the survey; with differential privacy, from the manifest."""
        if self.config.privacy and self.config.privacy.differential:
            summary = manifest_summary(self.site, self._declared)
            train, _ = self.site.used(column.key for column in usable(self.site))
            check_rows(summary.rows, self.limits, train.patients)
            return summary
        if self._answered is None or self._answered[0] != question:
            if question.has_values:
                self._settle_label(Outcome.VALUES)
            self._remember(column.key for column in usable(self.site) if column.key not in question.left_out)
            # Which values are rare depends on how the rows are spread, and trees must not.
            summary = summarise(self.site, question, self.limits, names_all=self._is_own and self.site.keeps_gaps)
            if self._is_own and not self.config.privacy:
                summary = with_rare_counts(summary, self.site, question)
            self._answered = question, summary
        return self._answered[1]

    def _settle_label(self, outcome: Outcome) -> None:
        """Read the label as the labels of all sites demand, if this site has guessed otherwise from its own."""
        if self.site.label_guess and self.site.design.outcome is not outcome and self.config.privacy is None:
            self._read_as(_with_label(Wanted(), self.site.design.label, outcome))

    def _read_as(self, kinds: Wanted) -> None:
        self.site = SiteTable(self.config.data, self.model_name, kinds, self._context.shared_data)

    @property
    def _is_own(self) -> bool:
        return self.limits == OWN_CLIENT and not self._context.is_member

    @property
    def is_totalled(self) -> bool:
        """True if the survey is a secure sum."""
        return self.config.privacy is not None and self.config.privacy.differential is None

    def figures(self) -> tuple[SiteSummary, dict[str, int]]:
        """Return the blank summary, and this site's part in the secure sum that fills it."""
        blank = blank_summary(self.site, self._declared)
        return blank, summary_figures(self.site, blank, self.summary(Question()))

    def prepare(self, preparation: Preparation) -> None:
        """Create the trainer for a model's preparation, unless it exists.

        Raises:
            ClientError: The table does not fit it, or the limits do not allow it.
        """
        if preparation == self.preparation:
            return
        if preparation.is_raw != model_traits(self.model_name).is_forest:  # the checks of a site differ for trees
            found = (
                "the checkpoint has trees, but the job"
                if preparation.is_raw
                else "the job has trees, but the checkpoint"
            )
            raise ArchitectureError(f"{found} has another model; use the model.name of the checkpoint")
        if self._declared and self.config.role is Role.TRAINER:
            self._check_declared(preparation)
        if self._guard and isinstance(self.site, StudyTable):
            self._guard.check_levels(self.site.frame, preparation)
        has_classes = preparation.design.outcome is Outcome.CLASSES
        rows = cache(lambda: self._fitting(preparation).used(feature.key for feature in preparation.features))
        dataset = Dataset(
            train=lambda: self._split(rows()[0], preparation),
            test=lambda: self._split(rows()[self.site.holds_out], preparation),
            count_classes=lambda: len(preparation.classes) if has_classes else None,
        )
        if self.config.role is Role.TRAINER and self._study is None:
            self._check_model(preparation, rows()[0], dataset)
            self._remember(feature.key for feature in preparation.features)
            if preparation.design.outcome is not Outcome.NONE:
                for line in substitutions(self.site.train.table, preparation, fills=not self.site.design.drops_missing):
                    _log.info("%s", line)
        device = Device.CPU if not self.traits.trains else self._context.device
        self._trainer = self._make(replace(self._context, dataset=dataset, preparation=preparation, device=device))
        self.preparation, self.dataset, self._used_rows = preparation, dataset, rows

    def _split(self, rows: Rows, preparation: Preparation) -> Split:
        dtype = np.float32 if preparation.design.outcome is Outcome.CLASSES and self.traits.trains else np.float64
        return examples(rows, preparation, dtype, may_be_sparse=not self.config.trainer)

    def prepared_rows(self) -> PreparedRows:
        """Return the training rows for an algorithm."""
        if self.preparation is None:
            raise DataError("data table: there was no survey yet")
        frame = self.site.frame if isinstance(self.site, StudyTable) else None
        return PreparedRows(self._used_rows()[0], self.preparation, self.dataset, self._family, frame)

    def _begin_strictly(self, offer: Offer, terms: StrictTerms) -> None:
        data, settings = self.config.data, table_settings(self.config.data)
        self._whole_file = file = read_whole(data, settings, offer, settings.group)
        file.check_names(terms)
        for name in sorted(offer.chosen & {"categorical", "numeric"}):
            file.check_listed(map(name_key, getattr(settings, name)), terms)
        self._guard = StudyGuard(offer, self.limits, settings)
        if isinstance(site := self.site, StudyTable):
            try:
                self._guard.check(site.frame, small_groups(site, site.train, usable(site), offer))
            except FormulaError as error:
                raise ColumnError(str(error)) from None
            if not len(site.frame):
                self.limits = self.limits.model_copy(update={"min_rows": 0})

    def _keep_history(self, history: RowHistory) -> None:
        """Record the job's rows, now and whenever the server chooses other columns, whose gaps may drop other rows."""
        self._history = history
        self._remember(column.key for column in usable(self.site))

    def _remember(self, keys: Iterable[str]) -> None:
        if self._history is None or self._whole_file is None or self.num_examples == 0:
            return
        table = self.site.train.table
        if table.rows != self._whole_file.rows:
            remedy = "leave the file as it is while a job runs, or set header in the site's policy"
            raise RefusedError(f"strict: two readings of the site's file give different rows; {remedy}")
        columns = [column_of(table, key, "that the model needs") for key in sorted(keys)]
        file = replace(self._whole_file, summed=summed_columns(self.site, columns))
        self._history.use(file, used_rows(self.site, columns, self.limits.min_cell))

    def _check_declared(self, preparation: Preparation) -> None:
        """Refuse inputs beyond those of the accepted job: the server writes the model, and could add any."""
        declared = {name_key(column.name) for column in self._declared}
        if others := sorted({feature.key for feature in preparation.features} - declared):
            raise ColumnError(f"the model uses the column {others[0]!r}, which privacy.columns lacks; list it there")

    def _fitting(self, preparation: Preparation) -> SiteTable:
        """Return the table, after the checks that a site which missed the survey still needs."""
        if name := preparation.design.data_set:
            raise ArchitectureError(f"the model was trained on the data set {name}, but this client has a table")
        columns = self.site.train.table.columns
        if self._study is None and any(
            item.key in columns and columns[item.key].kind in UNUSABLE for item in needed(preparation)
        ):
            kinds, design = wanted_by(preparation), preparation.design
            self._read_as(_with_label(kinds, design.label, design.outcome) if self.site.label_guess else kinds)
        self._settle_label(preparation.design.outcome)
        for name in ("outcome", "label", "time", "positive", "roles", "has_formula"):
            own, theirs = getattr(self.site.design, name), getattr(preparation.design, name)
            if own != theirs:
                raise ColumnError(f"data.parameters: {name} is {own} here, but {theirs} in the model; use the same")
        return self.site

    def _check_own_columns(self) -> None:
        if not self.num_examples:
            return
        columns = usable(self.site)
        train, _ = self.site.used(column.key for column in columns)
        preparation = own_preparation(self.summary(Question()), self.model_name)
        self._check_limits(train, preparation, columns)
        self._check_combinations(train, preparation)
        self.site.check_classes(self.site.train, self.site.test)

    def _check_model(self, preparation: Preparation, train: Rows, dataset: Dataset) -> None:
        """Check the columns as the model uses them: the server writes it, and need not follow the survey."""
        has_rule = self._offer is not None and self._offer.min_cell > 1
        if has_rule:
            found = ((item, column_of(train.table, item.key, "that the model needs")) for item in needed(preparation))
            self._check_limits(
                train, preparation, (as_category(column) if item.levels else column for item, column in found)
            )
        if preparation.is_raw:  # its algorithm needs no matrix of examples
            check_rows(len(train.numbers), self.limits, train.patients)
            self._check_limits(train, preparation, (), _raw_groups(train, preparation))
            return
        check_rows(len(dataset.train), self.limits, train.patients)
        if has_rule or not self.traits.trains:
            self._check_limits(train, preparation, (), _groups(dataset, preparation))
        self._check_combinations(train, preparation)

    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        # It looks for weighted sums of columns. Trees form none, and need their own consent.
        if self._offer and self._offer.strict and self._study is None and not preparation.is_raw:
            y, cell = train.outcome.values[train.numbers], self._offer.min_cell
            check_combinations(
                lambda rows: inputs(train.table, train.numbers[rows], preparation), y, cell, train.patients
            )

    def _check_limits(
        self,
        train: Rows,
        preparation: Preparation,
        columns: Iterable[Column],
        prepared: Iterable[tuple[str, Array, Array | None]] = (),
    ) -> None:
        if self.traits.fits_regression:
            parameters = len(preparation.terms) + model_traits(self.model_name).has_intercept
            check_parameters(self.config.site_algorithm.name, parameters)
        small = small_groups(self.site, train, columns, self._offer) if self._offer else ()
        check_limits(self._objections(train, preparation), prepared, self.limits, small, counted_unit(train.patients))

    def _objections(self, train: Rows, preparation: Preparation) -> list[str]:
        if self.traits.trains or self.limits == OWN_CLIENT:
            return []
        try:
            algorithm = self._algorithm or as_algorithm(load(self.config.site_algorithm))
        except Refusal as refusal:
            raise SettingsError(refusal.detail) from refusal
        return objections(algorithm, PreparedRows(train, preparation, None, self._family), preparation, self.limits)

    @property
    def prepared(self) -> Trainer:
        """The job's trainer."""
        if self._trainer is None:
            raise DataError("data table: there was no survey yet")
        return self._trainer

    def init(self, seed: int) -> Params:
        """Create the initial model; in float64 for an algorithm that neither trains nor grows it."""
        params = self.prepared.init(seed)
        if self.traits.trains or self.traits.grows_model:
            return params
        return {name: array.astype(np.float64) for name, array in params.items()}

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train on the prepared rows."""
        return self.prepared.train(params, config)

    def derivatives(self, params: Mapping[str, Array]) -> Params:
        """Return the sums for a step of Newton's method, for programs that use this released name."""
        rows, weights = self.prepared_rows(), self.preparation.class_weights if self.preparation else None
        return {
            "rows": np.array(float(len(rows))),
            **rows.family.derivatives(*rows.examples, as_vector(params), weights),
        }

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Evaluate on the prepared rows; a site with too few of them tells nothing."""
        assert self.dataset is not None
        # Metrics that lack a few rows would give them away beside a report's totals. Those of a training steer it.
        tells_all = self._is_own and not self.traits.trains
        test = self.dataset.test
        are_few = patient_total(len(test), test.patients) < self.limits.min_cell
        if self.config.role is Role.TRAINER and not tells_all and are_few:
            unit = noun(self.site.design) if test.patients is None else "patients"
            few = f"fewer than {self.limits.min_cell} {unit}"
            remedy = "raise data.parameters.heldOut, or set data.parameters.testPath"
            raise ColumnError(f"{few} to evaluate, so their metrics stay here; {remedy}")
        return self.prepared.evaluate(params, config)

    def predict(self, params: Params, inputs: Array) -> Array:
        """Predict for prepared rows."""
        return self.prepared.predict(params, inputs)


def _check_single_records(train: Rows) -> None:
    """Refuse noise that is measured for one row if a patient has several."""
    remedy = "keep one row of each, or use Client"
    if has_repeats(train.patients):
        problem = "protects single rows, but by data.parameters.group a patient has several"
        raise SettingsError(f"privacy.differential: unit Record {problem}; {remedy}")
    if key := train.table.likely_group:
        _log.warning("unit Record protects single rows, but by column %r patients have several; %s", key, remedy)


def _with_label(kinds: Wanted, label: str, outcome: Outcome) -> Wanted:
    if outcome is Outcome.VALUES:
        return replace(kinds, numeric=kinds.numeric | {label})
    return replace(kinds, categorical=kinds.categorical | {label})


def _raw_groups(train: Rows, preparation: Preparation) -> Iterator[tuple[str, Array, Array | None]]:
    yield from raw_groups(train.table, train.numbers, preparation)
    yield preparation.design.label, train.outcome.values[train.numbers], train.patients


def _groups(dataset: Dataset, preparation: Preparation) -> Iterator[tuple[str, Array, Array | None]]:
    """Yield each column as the sums see it: a category as codes, a number as it is."""
    x, y, at = dataset.train.x, dataset.train.y, 0
    for feature in needed(preparation):
        width = 1 if feature.levels is None else len(feature.levels) - 1
        part = x[:, at : at + width] @ np.arange(1, width + 1)
        yield feature.key, part if feature.levels is None else part.astype(int), dataset.train.patients
        at += width
    yield preparation.design.label, y if preparation.design.time is None else y > 0, dataset.train.patients


def prepare(trainer: Trainer, preparation: Preparation | None) -> None:
    """Make a trainer ready for a model; raise `ArchitectureError` if only one of the two is for tables."""
    if isinstance(trainer, TableTrainer) and preparation is not None:
        trainer.prepare(preparation)
    elif isinstance(trainer, TableTrainer):
        name, unknown = trainer.config.data.name, "columns" if trainer.config.data.name == TABLE else "classes"
        raise ArchitectureError(f"the model was not trained on the data set {name}, so its {unknown} are not known")
    elif preparation is not None:
        name = preparation.design.data_set or TABLE
        raise ArchitectureError(f"the model was trained on the data set {name}, but this client has another one")
