"""Run the steps of the client's task."""

import asyncio
import logging
import time
from dataclasses import replace
from functools import partial

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.differential.records import proof_of
from fedjob_client.errors import one_line
from fedjob_client.local.encoding import EncodedUpdate
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.local.training import TrainingProgress, trainer_backend
from fedjob_client.site import Note, Site, check_epochs
from fedjob_client.site._outgoing import training_in
from fedjob_client.tasks import machine as task_machine
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.trainer_thread import Worker
from fedjob_client.tasks.training import initial_for, train_for
from fedjob_client.tasks.transfer import Transfer, TransferError
from fedjob_client.trainer import Trainer
from fedjob_protocol.client_api import InitTask, TaskState, TaskView, TrainTask
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.process import program_fields
from fedjob_protocol.reasons import Reason

_log = logging.getLogger(__name__)


class TaskRunner:
    """Runs the client's task. Round 0 starts from the job's model file, else from the trainer's ``init``.

    ``note`` observes each result. A member's audit log does not depend on it: `Transfer` writes that.
    """

    def __init__(
        self,
        job: Loaded,
        worker: Worker,
        transfer: Transfer,
        recorder: MetricsRecorder,
        site: Site,
        note: Note = lambda *_: None,
    ) -> None:
        self._task: task_machine.Task | None = None
        self._job, self._worker = job, worker
        self._transfer = transfer
        self._recorder = recorder
        self._site, self._note = site, note
        self._base: LoadedModel | None = None
        self._update: EncodedUpdate | None = None
        self._backend = "cpu"
        self._progress = TrainingProgress()
        self._running: asyncio.Task[None] | None = None

    def post(self, round_number: int, task: TrainTask | InitTask) -> TaskView:
        """Start a task, or accept a new destination for the current one.

        Raises:
            Refusal: The task is outdated; see `fedjob_client.tasks.machine.accept`.
        """
        deadline = _now() + task.destination.deadline_seconds
        new = task_machine.Task(round=round_number, posted=task, deadline=deadline)
        before = self._task
        self._follow(task_machine.accept(before, new))
        program_fields["round"] = round_number
        if before is None or before.work != new.work:
            self._update, self._progress = None, TrainingProgress()
        return self.view(round_number)

    def view(self, round_number: int) -> TaskView:
        """Return the state of a round's task.

        Raises:
            Refusal: ``not-found``.
        """
        task = self._task
        if task is None or task.round != round_number:
            raise Refusal(ErrorCode.NOT_FOUND, f"client {self._job.config.index} has no task for round {round_number}")
        final_metrics = self._update.report.metrics if self._update else None
        return TaskView(
            round=round_number,
            state=task.state,
            term=task.posted.destination.term,
            attempt=task.posted.destination.attempt,
            epoch=self._progress.epoch,
            epochs=task.posted.config.epochs if isinstance(task.posted, TrainTask) else 0,
            metrics={} if self._job.config.privacy else self._site.shown(final_metrics or self._progress.metrics),
            reason=task.reason,
            message=task.message,
            trainings=task.trainings,
            transfers_repeated=task.transfers_repeated,
        )

    async def close(self) -> None:
        """Cancel everything. A training stops at its next check."""
        self._progress.is_cancelled = True
        if self._running is not None:
            self._running.cancel()
            await asyncio.gather(self._running, return_exceptions=True)

    def _follow(self, following: task_machine.Next) -> None:
        """Store the next state of the task, and start its step if there is a new one."""
        before = self._task
        self._task, pause = following
        task = self._task
        if before is None or before.state is not task.state:
            level = logging.WARNING if task.state is TaskState.FAILED else logging.DEBUG
            _log.log(level, "round %d: %s %s", task.round, task.state, task.message or "")
            if task.state in task_machine.ENDED:
                self._recorder.tasks.labels(outcome=task.state.value).inc()
        if pause is None:
            return
        if self._running is not None:
            self._progress.is_cancelled = True
            self._running.cancel()
        self._running = asyncio.create_task(self._run(task, pause))

    async def _run(self, task: task_machine.Task, pause: float) -> None:
        event = await self._perform(task, pause)
        if self._running is asyncio.current_task():  # not cancelled
            assert self._task is not None  # posted
            self._running = None
            self._follow(task_machine.advance(self._task, event))

    async def _perform(self, task: task_machine.Task, pause: float) -> task_machine.Event:
        """Run the step that the state of the task requires."""
        target = task.posted.destination
        about = training_in(self._job.config, task.round)
        try:
            await asyncio.sleep(pause)
            seconds = task.gives_up_at - _now()
            match task.state:
                case TaskState.TRAINING:
                    return await self._train(task.round, task.posted)
                case TaskState.FETCHING:
                    assert task.posted.origin is not None  # otherwise there is nothing to fetch
                    self._base = await self._transfer.load(
                        task.posted.origin, seconds=seconds, with_state=task.round > 0
                    )
                case TaskState.UPLOADING:
                    assert self._update is not None  # trained
                    about = replace(about, privacy=proof_of(self._update))
                    self._note(about.task, task.round, None, self._update.size, about.privacy)
                    await self._transfer.upload(target, self._update, seconds=seconds, about=about)
                case _:
                    assert task.reason is not None  # failed
                    self._note(about.task, task.round, about.failing(task.reason, task.message or "").refused, 0)
                    await self._transfer.report_failure(
                        target, task.reason, task.message or "", traceback=task.traceback, seconds=seconds, about=about
                    )
            return task_machine.Done()
        except TransferError as error:
            return task_machine.TransferFailed(
                now=_now(), retryable=error.retryable, message=error.message, code=error.code
            )
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            _log.exception("round %d: %s failed", task.round, task.state)
            message = f"the client failed: {type(error).__name__ if self._worker.hides_details else one_line(error)}"
            if task.state is TaskState.TRAINING:
                return task_machine.TrainerFailed(reason=Reason.CRASHED, message=message)
            return task_machine.TransferFailed(now=_now(), retryable=False, message=message)

    async def _train(self, round_number: int, task: TrainTask | InitTask) -> task_machine.Event:
        self._progress = TrainingProgress()
        if isinstance(task, TrainTask):
            assert self._base is not None  # fetched
            work = partial(self._train_once, base=self._base, round_number=round_number, task=task)
        else:
            given = self._base if task.origin is not None else self._job.model
            work = partial(initial_for, self._job, given=given, task=task)
        began = time.perf_counter()
        call = partial(
            self._job.call,
            self._job.config.index,
            lambda job: work(job.trainer),
            step=(round_number, 0),
            columns=task.columns,
            preparation=self._base.preparation if self._base and round_number else None,
        )
        result = await self._worker.call_trainer(call, f"round {round_number}: training")
        self._recorder.trainings.labels(backend=self._backend).inc()
        self._recorder.training_seconds.observe(time.perf_counter() - began)
        if isinstance(result, task_machine.TrainerFailed):
            return result
        self._update = replace(result, report=self._site.shown_report(result.report))
        self._recorder.model.values = self._update.report.metrics
        return task_machine.Done()

    def _train_once(self, trainer: Trainer, base: LoadedModel, round_number: int, task: TrainTask) -> EncodedUpdate:
        self._backend = trainer_backend(trainer)
        check_epochs(self._site, task.config.epochs)
        update = train_for(self._job, trainer, base, round_number, task, self._progress)
        self._backend = trainer_backend(trainer)  # the training may have shown that it uses the CPU
        return update


def _now() -> float:
    return asyncio.get_running_loop().time()
