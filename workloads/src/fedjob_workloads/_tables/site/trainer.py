"""Stand in for the trainer of a table, until a model says how rows become examples.

The number of a model's inputs depends on the categories of all sites, so no trainer can be created when a job is
loaded. The client creates a `TableTrainer` instead. It answers the survey. Each model then brings a preparation, and
`prepare` creates the real trainer for it. A `TableSource` does the reading, and a `TableGuard` applies the site's
rules.

A site refuses a job whose rows differ from those of an earlier one by only a few patients.

In a project of three or more sites, a member reads no row while it loads the job, since a refusal would name it. The
table stays closed until the sites have agreed on a clearance, and it announces 1 as its number of rows.
"""

import logging
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import until_epoch
from fedjob_client._gpu import cuda_available
from fedjob_client._policy.records import record_demand
from fedjob_client._training.baseline_files import LoneModel
from fedjob_client._training.surveyed import PredictionInputs, SurveyedTrainer, TrialRound
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Trainer, Update
from fedjob_protocol._numerics.patients import has_repeats, patient_total
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._statistics.screening import is_screened
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE, Design, Outcome, Question, SiteSummary
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig, Device, Role
from fedjob_protocol.wire import Answer, Message
from fedjob_workloads._tables.reading.reader import load_libraries
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.declared import blank_summary, manifest_summary, summary_figures
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.prediction import answer_for_rows
from fedjob_workloads._tables.site.preprocessing import continued
from fedjob_workloads._tables.site.rows import PreparedRows
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.source import TableJob
from fedjob_workloads._tables.site.statistics import check_rows, with_rare_counts
from fedjob_workloads._tables.site.workload import trainer_part_of
from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.survey.examples import noun

_log = logging.getLogger(__name__)


class TableTrainer(SurveyedTrainer):
    """Answers the survey; after `prepare`, passes every call on to the job's trainer.

    Args:
        config: The job.
        context: The context that the job's trainer gets, still without its data.
        make: Creates the job's trainer.
        limits: The limits on the statistics that leave this client.
        algorithm: Replaces the algorithm that the job names.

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
        self.config = config
        self.num_examples: int | None = None
        self._context = context
        self._make = make
        self._trainer: Trainer | None = None
        self._last_answer: tuple[Question, SiteSummary] | None = None

        self.workload_part = trainer_part_of(config, algorithm)
        """The hooks of the job's workload, such as a study, which may read and check the table in its own way."""
        self._job = TableJob(config, context, limits, algorithm)
        self._guard = self._open(self._job)
        self.table_source = self._guard.source
        self.model_name = self.table_source.model_name
        self.traits = self.table_source.traits

        load_libraries()  # pyarrow may crash if a short-lived thread is the first to import it
        if awaits_clearance(self):
            self.num_examples = 1
            return
        offer = self.table_source.offer
        if offer:
            self._guard.check_file(offer)
        if config.role is Role.EVALUATOR:
            self.site  # noqa: B018 - reading the table now reports its errors at the start
        elif config.role is Role.TRAINER:
            self._join()

    def _open(self, job: TableJob) -> TableGuard:
        if job.clearance:
            data = until_epoch(job.config.data, job.clearance.last_epoch)
            job = replace(job, config=job.config.model_copy(update={"data": data}))
        return self.workload_part.open_table(job)

    def _join(self) -> None:
        """Count the training rows, and check those of a member. If a site refuses now, the job waits for it."""
        if differential(self.config.privacy, PrivacyUnit.RECORD):
            _check_single_records(self.site.train)
        self.num_examples = self.table_source.count_without_summary()
        if self.num_examples is not None:  # the workload needs no summary yet
            return
        summary = self.summary(Question())
        self.num_examples = self.table_source.weight(summary.rows)
        has_policy = self._context.is_member or self.table_source.offer is not None
        if has_policy and summary.rows:
            self._guard.check_on_joining(summary)

    def checked_under(self, clearance: Clearance) -> TableGuard:
        """Open the table anew, with the rules that a clearance leaves to each site. Raises `ClientError`."""
        guard = self._open(replace(self._job, clearance=clearance))
        source = guard.source
        if source.offer:
            guard.check_file(source.offer)
        source.site.design = source.site.design.model_copy(update={"clearance": clearance})
        if not clearance.is_pooled and not clearance.is_exception:
            summary = source.summarise(Question())
            if not summary.rows:  # the others would be hidden among fewer sites than they think
                raise RefusedError("project: this site has no row for an analysis by site; widen the subset")
            guard.check_on_joining(summary)
        return guard

    def answer_from(self, guard: TableGuard) -> None:
        """Use a table from `checked_under` for the survey and all rounds."""
        self._guard = guard
        self.table_source = guard.source
        self.num_examples = 1
        self._last_answer = None

    def _check_is_open(self) -> None:
        if awaits_clearance(self):
            raise RefusedError("project: the sites have not accepted this analysis; run it through the project's hub")

    def _keep_history(self, history: RowHistory) -> None:
        """Record the job's rows in a site's history, now and whenever the server chooses other columns."""
        if self.num_examples != 0:
            self._guard.keep_history(history)

    def __getattr__(self, name: str) -> Any:
        """Return an optional attribute of the job's trainer."""
        return getattr(self._trainer, name)

    @property
    def site(self) -> SiteTable:
        """The client's table. It is read on first use, since most model servers have none."""
        self._check_is_open()
        return self.table_source.site

    @property
    @override
    def limits(self) -> Disclosure:
        return self.table_source.limits

    @property
    @override
    def clearance(self) -> Clearance | None:
        return self.table_source.clearance

    @property
    @override
    def design(self) -> Design:
        return self.site.design

    @override
    def weight(self, rows: int) -> int:
        return self.table_source.weight(rows)

    @override
    def answering(self, purpose: str) -> AbstractContextManager[None]:
        gate = self.site.gate
        return gate.answering(purpose) if gate else nullcontext()

    @override
    def has_comparable_rows(self, *, at_least: int) -> bool:
        is_weight = self.num_examples == 1  # as under masks
        rows = len(self.site.train.numbers) if is_weight else self.num_examples
        if rows in range(at_least):
            return False
        data = self.config.data
        if data.name != TABLE or data.partition is not None:
            return True
        return not _repeats_few_rows(self.site.train.table, at_least)

    @property
    def is_totalled(self) -> bool:
        """True if the survey is a secure sum."""
        return self.config.privacy is not None and self.config.privacy.differential is None

    @property
    def backend(self) -> str:
        """The device that trains, or before the survey the one that is expected to."""
        if self._trainer is not None:
            return getattr(self._trainer, "backend", "cpu")
        if self.traits.trains and self.config.device is not Device.CPU and cuda_available():
            return "gpu"
        return "cpu"

    @override
    def summary(self, question: Question) -> SiteSummary:
        """Answer the survey. With differential privacy, all but the number of rows comes from the manifest."""
        if self.config.privacy and self.config.privacy.differential:
            summary = manifest_summary(self.site, self.table_source.declared_columns)
            check_rows(summary.rows, self.limits, self.table_source.training_rows().patients)
            return summary
        if self._last_answer is not None:
            last_question, summary = self._last_answer
            if last_question == question:
                return summary
        summary = self._summarise(question)
        self._last_answer = (question, summary)
        return summary

    def _summarise(self, question: Question) -> SiteSummary:
        source = self.table_source
        if question.has_values:  # all sites together show that the label is a quantity, and not classes
            source.settle_label(Outcome.VALUES)
        self._guard.record_rows(self.site.usable_keys(question.left_out))
        summary = source.summarise(question)
        if source.is_own_client and not self.config.privacy:
            return with_rare_counts(summary, self.site, question)
        return summary

    @override
    def describe(self, question: Message) -> Answer:
        return self.site.describe(question, self.limits)

    @override
    def figures(self) -> tuple[SiteSummary, dict[str, int]]:
        blank = blank_summary(self.site, self.table_source.declared_columns)
        return blank, summary_figures(self.site, blank, self.summary(Question()))

    @override
    def blinded_columns(self) -> frozenset[str]:
        return self.site.blinded_columns

    @override
    def continued(self, stored: Preparation, surveyed: Preparation) -> Preparation:
        return continued(stored, surveyed)

    @override
    def prepare(self, preparation: Preparation) -> None:
        if preparation == self.preparation:
            return
        self._check_is_open()
        if demand := record_demand(self.config):  # first, since the errors of converting rows tell about them
            self._guard.check_listed(demand, preparation)
        self.workload_part.check_checkpoint(preparation)
        source = self.table_source
        if source.clearance and preparation.design.clearance != source.clearance:
            raise RefusedError("project: the model has another clearance than the sites have agreed on")

        # Rows are selected on demand, since a model server may have no table.
        @cache
        def used_rows() -> tuple[Rows, Rows]:
            return source.table_for(preparation).used(feature.key for feature in preparation.features)

        def training_rows() -> Rows:
            train, _ = used_rows()
            return train

        def evaluated_rows() -> Rows:
            train, test = used_rows()
            return test if source.site.holds_out else train

        has_classes = preparation.design.outcome is Outcome.CLASSES
        dataset = Dataset(
            train=lambda: source.examples(training_rows(), preparation),
            test=lambda: source.examples(evaluated_rows(), preparation),
            count_classes=lambda: len(preparation.classes) if has_classes else None,
        )
        self._guard.check_model(preparation, training_rows, dataset)
        if self.config.role is Role.TRAINER:
            for line in source.substitutions(preparation):
                _log.info("%s", line)

        device = self._context.device if self.traits.trains else Device.CPU
        self._trainer = self._make(replace(self._context, dataset=dataset, preparation=preparation, device=device))
        self.preparation = preparation
        self.dataset = dataset
        self._training_rows = training_rows

    @override
    def prepared_rows(self) -> PreparedRows:
        if self.preparation is None:
            raise DataError("data table: there was no data check yet")
        return self.table_source.algorithm_view(self._training_rows(), self.preparation, self.dataset)

    @property
    @override
    def prepared(self) -> Trainer:
        if self._trainer is None:
            raise DataError("data table: there was no data check yet")
        return self._trainer

    @override
    def init(self, seed: int) -> Params:
        """Create the initial model; in float64 for an algorithm that neither trains nor grows it."""
        params = self.prepared.init(seed)
        if self.traits.trains or self.traits.grows_model:
            return params
        return {name: array.astype(np.float64) for name, array in params.items()}

    @override
    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train on the prepared rows."""
        return self.prepared.train(params, config)

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Evaluate on the held-out rows, after `check_evaluated_rows`."""
        self.check_evaluated_rows()
        return self.prepared.evaluate(params, config)

    @override
    def snapshot(self) -> object:
        return _Snapshot(self.site.train)

    @property
    @override
    def holds_out(self) -> bool:
        return self.site.holds_out

    @override
    def held_out_groups(self) -> Array | None:
        return None

    @override
    def fit_alone(self, like: Params, ridge: float) -> LoneModel:
        from fedjob_workloads._tables.site.own_fit import own_fit  # noqa: PLC0415 - few jobs need Newton's code

        rows = self.prepared_rows()
        assert self.preparation is not None
        return own_fit(rows, self.preparation, like, ridge)

    @override
    def check_evaluated_rows(self) -> None:
        assert self.dataset is not None
        # A client of the job's owner sends the metrics of an analysis however few its rows are. If it left them out,
        # a reader of the report could get them by subtracting the other sites' metrics from the totals.
        is_exempt = self.table_source.is_own_client and not self.traits.trains
        test = self.dataset.test
        has_few_patients = patient_total(len(test), test.patients) < self.limits.min_cell
        if self.config.role is Role.TRAINER and has_few_patients and not is_exempt:
            unit = noun(self.site.design) if test.patients is None else "patients"
            few = f"fewer than {self.limits.min_cell} {unit}"
            remedy = "raise data.parameters.heldOut, or set data.parameters.testPath"
            raise ColumnError(f"{few} to evaluate, so their metrics stay here; {remedy}")

    @override
    def predict(self, params: Params, inputs: Array) -> Array:
        """Predict for prepared rows."""
        return self.prepared.predict(params, inputs)

    @override
    def predicted(self, params: Params, asked: PredictionInputs) -> dict[str, Any]:
        return answer_for_rows(self, params, asked)

    @override
    def trial_round(self) -> TrialRound | None:
        return self.workload_part.trial_round(self.config, self.site)


@dataclass(frozen=True, slots=True)
class _Snapshot:  # noqa: PLW1641 - it is only compared
    rows: Rows

    @override
    def __eq__(self, other: object) -> bool:
        if not isinstance(other, _Snapshot):
            return False
        first = self.rows.table.columns
        second = other.rows.table.columns
        if not np.array_equal(self.rows.numbers, other.rows.numbers) or first.keys() != second.keys():
            return False
        return first is second or all(
            column.levels == second[key].levels and np.array_equal(column.values, second[key].values, equal_nan=True)
            for key, column in first.items()
        )


def _repeats_few_rows(table: Table, few: int) -> bool:
    """Return whether a file only repeats a few rows, as one that spells out the counts of a two-by-two table."""
    stride = table.rows // 1_000 + 1
    rows = np.column_stack([column.values[::stride] for column in table.columns.values()])
    return len(table.columns) == len(table.keys) and len(np.unique(rows, axis=0)) < few


def awaits_clearance(table: TableTrainer) -> bool:
    """Return whether a member's table is closed, because the sites of its project have yet to accept the job."""
    source = table.table_source
    needs_clearance = source.context.is_member and is_screened(table.config.project, table.config.privacy)
    return needs_clearance and source.clearance is None


def _check_single_records(train: Rows) -> None:
    """Refuse noise that is calibrated to one row if a patient has several."""
    remedy = "keep one row of each, or use Client"
    if has_repeats(train.patients):
        problem = "protects single rows, but by data.parameters.group a patient has several"
        raise SettingsError(f"privacy.differential: unit Record {problem}; {remedy}")
    if key := train.table.likely_group:  # a column that looks like the id of a patient
        _log.warning("unit Record protects single rows, but by column %r patients have several; %s", key, remedy)
