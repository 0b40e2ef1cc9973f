"""The part of a step that computes a client's answer: for a round, or for a statistic."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_client._baseline.training import train_alone
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.admission import check_epochs, check_steps
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tables.site_table import Rows
from fedjob_client._tables.trainer import TableTrainer, prepare
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.training import initial_for, train_for
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.site import ClientSite
from fedjob_client._training.training import TrainingProgress, announced_examples, trainer_backend
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._messages.client_api import InitTask, TrainTask
from fedjob_protocol._numerics.accumulator import Sums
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
    """Its name in messages."""
    step: tuple[int, int] | None
    """Its place in a client's life, by which the client's state is stored."""
    needs_state = False
    """True if it needs the arrays of the job's algorithm with the model."""

    def __init__(self, site: SitePolicy, recorder: MetricsRecorder) -> None:
        self._site, self._recorder = site, recorder
        self.progress = TrainingProgress()

    @abstractmethod
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Any:
        """Return the answer of one client."""

    def respondent(self, job: Loaded, task: StepTask, model: LoadedModel) -> Respondent:
        """Prepare one client for queries, which only a round has."""
        raise NotImplementedError


class RoundWork(Work):
    """Computes updates; in round 0 the initial model. ``observe`` is called with a client's job and its update."""

    def __init__(
        self,
        task: StepTask,
        site: SitePolicy,
        recorder: MetricsRecorder,
        observe: Callable[[Loaded, EncodedUpdate], None],
    ) -> None:
        super().__init__(site, recorder)
        self.title, self.step, self.needs_state = f"round {task.round}: training", (task.round, 0), task.round > 0
        self._observe = observe
        self._queried: dict[int, Rows] = {}
        """By client: the rows that have answered queries."""

    @override
    def respondent(self, job: Loaded, task: StepTask, model: LoadedModel) -> Respondent:
        trainer, context = job.trainer, job.context
        prepare(trainer, model.preparation)
        self._check_rows(job, task)
        site = ClientSite(
            trainer,
            model,
            None,
            index=job.config.index,
            folder=context.state_folder,
            limits=context.disclosure or Disclosure(),
            cache=job.site_cache,
            threads=context.threads,
        )
        answer = site.respondent(as_algorithm(load(job.config.site_algorithm)), task.round)
        count = len(site.table) if isinstance(trainer, TableTrainer) else announced_examples(trainer)
        return Respondent(answer=answer, has_rows=count != 0)

    def _check_rows(self, job: Loaded, task: StepTask) -> None:
        """Refuse to answer one round from two versions of a table, as a trainer that replaces a failed one would."""
        if task.queries and isinstance(job.trainer, TableTrainer):
            rows = job.trainer.site.train
            if not _are_equal(rows, self._queried.setdefault(job.config.index, rows)):
                raise DataError(f"the table has changed during round {task.round}; restore it, or start a new job")

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
        progress, recorder = self.progress, self._recorder
        try:
            with recorder.training_seconds.time():
                update = self._train(job, task, model) if task.round else _initial(job, task, model)
        finally:
            recorder.trainings.labels(backend=trainer_backend(job.trainer) if task.round else "cpu").inc()
        update = replace(update, report=self._site.shown_report(update.report))
        progress.metrics = update.report.metrics or progress.metrics
        recorder.model.values = update.report.metrics
        self._observe(job, update)
        return update

    def _train(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
        assert task.config is not None
        assert model is not None
        self._check_rows(job, task)
        check_epochs(self._site, task.config.epochs, job.config)
        if job.context.is_member:
            check_steps(self._site, task.config.local_steps, job.config)
        config = task.config.model_copy(update={"seed": task.seeds[job.config.index]})
        own = TrainTask(**task.about_model(), config=config, destination=task.destination)
        update = train_for(job, job.trainer, model, task.round, own, self.progress)
        if job.config.baseline and self.progress.round == task.round:  # an algorithm need not train in each step
            # Before the upload, after which the pod may be gone.
            train_alone(job, model, task.round, own, self.progress.check_cancelled)
        return update


def _are_equal(first: Rows, second: Rows) -> bool:
    one, other = first.table.columns, second.table.columns
    return first is second or (
        np.array_equal(first.numbers, second.numbers)
        and one.keys() == other.keys()
        and all(one[key].levels == other[key].levels for key in one)
        and all(np.array_equal(one[key].values, other[key].values, equal_nan=True) for key in one)
    )


def _initial(job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
    own = InitTask(**{name: getattr(task, name) for name in InitTask.model_fields})
    return initial_for(job, job.trainer, model or job.model, own)


class StatisticWork(Work):
    """Computes contributions to a statistic."""

    def __init__(self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder) -> None:
        super().__init__(site, recorder)
        self._statistic = STATISTICS[task.purpose]
        self.title = f"{self._statistic.title} of round {task.round}" if task.origin else self._statistic.title
        self.step = (task.round, 1) if task.origin else None

    @override
    def compute(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> Mapping[str, Any]:
        state, site = task.inquiry, AnsweringSite(job, self._site, task, model, self._recorder)
        try:
            self._statistic.check_disclosure(state, site)
            return self._statistic.contribute(state, site)
        except DisclosureError as error:
            raise RefusedError(str(error)) from None
