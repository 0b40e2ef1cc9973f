"""Compute one client's answer to a task of the operator.

The runner of a task fetches the model and sends the answers; in between, it calls `Work.compute` for each client of the
process, in the trainers' thread. `RoundWork` answers a round, whose result is committed: it trains, or creates the
initial model. `StatisticWork` answers a statistic. A `Respondent` answers the aggregator's queries.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from typing_extensions import override

from fedjob_client._baseline.training import train_alone
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.state_files import EVALUATION, EXTRA_EVALUATION, TRAINING
from fedjob_client._policy.admission import check_epochs, check_steps
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.rounded_upload import rounded_upload, rounding_secret
from fedjob_client._tasks.training import initial_for, train_for
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.site import ClientSite
from fedjob_client._training.training import TrainingProgress, announced_examples, trainer_backend
from fedjob_client._training.wrappers import prepare
from fedjob_client.errors import DataError, NonFiniteError, RefusedError
from fedjob_protocol._messages.report_privacy import tells_non_finite_step
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._statistics.interface import EXAMPLES
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol.algorithms import DisclosureError, Query


@dataclass(frozen=True, slots=True, kw_only=True)
class Respondent:
    """One client, ready for the queries of a round."""

    answer: Callable[[Query], Sums]
    has_rows: bool


class Work(ABC):
    """Computes answers in the trainers' thread."""

    title: str
    """The name of the work in messages."""
    step: tuple[int, int] | None
    """The key under which the trainer's state is stored: the round, and the kind of work. ``None`` stores no state."""
    needs_state = False
    """True if the arrays of the algorithm's state have to be fetched with the model."""

    def __init__(self, site: SitePolicy, recorder: MetricsRecorder) -> None:
        self._site = site
        self._recorder = recorder
        self.progress = TrainingProgress()

    @abstractmethod
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Any:
        """Return the answer of one client."""

    def respondent(self, job: Loaded, task: StepTask, model: LoadedModel) -> Respondent:  # noqa: ARG002 - for rounds
        """Prepare one client for queries, which only a round has."""
        raise RefusedError(f"{self.title}: only a round has queries")


class RoundWork(Work):
    """Computes updates; in round 0 the initial model. ``observe`` is called with each job that has trained."""

    def __init__(
        self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder, observe: Callable[[Loaded], None]
    ) -> None:
        super().__init__(site, recorder)
        self.title = f"round {task.round}: training"
        self.step = state_step(task)
        self.needs_state = task.round > 0
        self._observe = observe
        self._queried: dict[int, object] = {}
        """The rows from which each client has answered queries."""

    @override
    def respondent(self, job: Loaded, task: StepTask, model: LoadedModel) -> Respondent:
        trainer = job.trainer
        context = job.context
        prepare(trainer, model.preparation)
        self._check_rows(job, task)
        site = ClientSite(
            trainer,
            model,
            train=None,
            index=job.config.index,
            folder=context.state_folder,
            limits=context.disclosure or Disclosure(),
            cache=job.site_cache,
            threads=context.threads,
        )
        algorithm = as_algorithm(load(job.config.site_algorithm))
        answer = site.respondent(algorithm, task.round)
        tells_rows = job.table is not None and job.table.clearance is None
        count = len(site.table) if tells_rows else announced_examples(trainer)
        return Respondent(answer=answer, has_rows=count != 0)  # an unknown count, None, is taken for some

    def _check_rows(self, job: Loaded, task: StepTask) -> None:
        """Refuse to answer one round from two versions of a table. After a failure, a new trainer reads it again."""
        if not task.queries or job.table is None:
            return
        rows = job.table.snapshot()
        first_rows = self._queried.setdefault(job.config.index, rows)
        if rows != first_rows:
            raise DataError(f"the table has changed during round {task.round}; restore it, or start a new job")

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
        recorder = self._recorder
        is_initial = task.round == 0
        try:
            with recorder.training_seconds.time():
                if not is_initial:
                    self._check_training(job, task)
                update = self._update(job, task, model)
        except NonFiniteError as error:
            if error.step and tells_non_finite_step(job.config.privacy, self._site.report.metrics):
                error.public = f"the weights are not finite, first seen after local step {error.step}"
            raise
        finally:
            backend = "cpu" if is_initial else trainer_backend(job.trainer)
            recorder.trainings.labels(backend=backend).inc()
        if model is not None and not is_initial:
            update = rounded_upload(update, task, model, job.config.index, rounding_secret(job, task))
        if is_initial and job.context.is_member:
            _check_size(update, self._site)
        self._observe(job)
        return self._release(update)

    def _release(self, update: EncodedUpdate) -> EncodedUpdate:
        """Remove the metrics that the site's policy hides from a finished update, and record the others."""
        update = replace(update, report=self._site.shown_report(update.report))
        self.progress.metrics = update.report.metrics or self.progress.metrics
        self._recorder.model.values = update.report.metrics
        return update

    def _check_training(self, job: Loaded, task: StepTask) -> None:
        assert task.config is not None
        self._check_rows(job, task)
        _check_guest(job, task)
        check_epochs(self._site, task.config.epochs, job.config)
        if job.context.is_member:
            check_steps(self._site, task.config.local_steps, job.config)

    def _update(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
        return update_for(job, task, model, self.progress)


def update_for(job: Loaded, task: StepTask, model: LoadedModel | None, progress: TrainingProgress) -> EncodedUpdate:
    """Run a job's own code for a round: create the initial model, or train."""
    if task.round == 0:
        checkpoint = model or job.model  # for model.initFrom: a fetched one, or one from a local file
        return initial_for(job, checkpoint, task)
    assert model is not None
    job.take_initial(model.initial)
    client_task = task.training_of(job.config.index)
    update = train_for(job, model, task.round, client_task, progress)
    has_trained = progress.round == task.round  # an algorithm need not train in each round
    if job.config.baseline and has_trained:
        # The model that this client trains alone, for comparison. After the upload, the pod may be gone.
        train_alone(job, model, task.round, client_task, progress.check_cancelled)
    return update


def state_step(task: StepTask) -> tuple[int, int] | None:
    """Return the key under which a task leaves the trainer's state; ``None`` for a statistic without a model."""
    if task.destination is not None:
        return (task.round, TRAINING)
    return (task.round, EXTRA_EVALUATION if task.is_extra else EVALUATION) if task.origin else None


def _check_guest(job: Loaded, task: StepTask) -> None:
    """Raise `DataError` if a guest has another number of examples here than its own host has counted."""
    expected = task.guests.get(job.config.index) if task.guests else None
    if expected is None or job.table is not None:  # a table was counted before the survey's rules applied
        return
    found = announced_examples(job.trainer)
    if found != expected:
        raise DataError(
            f"client {job.config.index} has {expected} examples at its own worker, but {found} at another; give all "
            "workers of the group the same data, or set `stateless: false` for it"
        )


def _check_size(model: EncodedUpdate, site: SitePolicy) -> None:
    """Refuse an initial model that the site would not download in round 1."""
    limit = site.limits.max_model_bytes
    if model.size > limit:
        raise RefusedError(
            f"limits.maxModelBytes: the model has {model.size} bytes, the limit is {limit}; "
            "raise it in the policy of each site, or use a smaller model"
        )


class StatisticWork(Work):
    """Computes contributions to a statistic."""

    def __init__(self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder) -> None:
        super().__init__(site, recorder)
        self._statistic = STATISTICS[task.purpose]
        self.title = self._statistic.title
        if task.origin:  # the statistic is about a model
            self.title += f" of round {task.round}"
        self.step = state_step(task)

    def _answering(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> AnsweringSite:
        return AnsweringSite(job, self._site, task, model, self._recorder)

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Mapping[str, Any]:
        state = task.inquiry
        site = self._answering(job, task, model)
        try:
            contribution = site.contribution(self._statistic, state)
        except DisclosureError as error:
            raise RefusedError(str(error)) from None
        if state.is_masked and job.table and (site.clearance or EXAMPLES in contribution):  # this number is not masked
            return {**contribution, EXAMPLES: job.table.weight(contribution.get(EXAMPLES, 1))}
        return contribution
