"""Train the clients of a party for a secure sum, and tell the aggregator when the input is ready."""

import asyncio
import logging
import time
from collections.abc import Iterable
from dataclasses import replace
from functools import partial

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.differential.records import proof_of
from fedjob_client.local.encoding import EncodedUpdate
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.local.training import TrainingProgress, trainer_backend
from fedjob_client.secure.inputs import Input
from fedjob_client.secure.job import SecureJob
from fedjob_client.secure.updates import TooLargeError, UpdateSum, fits
from fedjob_client.site import check_epochs
from fedjob_client.site._outgoing import OTHER, Outgoing, training_in
from fedjob_client.tasks._giving_up import ATTEMPT_IS_OVER, upload_failure
from fedjob_client.tasks.machine import Task, TrainerFailed, check_admission
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.training import train_for
from fedjob_client.tasks.transfer import Transfer, TransferError, until_deadline
from fedjob_protocol.client_api import Destination, TaskState, TaskView
from fedjob_protocol.concurrency import cancel_all
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.privacy.party_api import SecureTrainTask
from fedjob_protocol.privacy.secure_api import Purpose, ReadyReport, SumName
from fedjob_protocol.process import program_fields
from fedjob_protocol.reasons import Reason
from fedjob_protocol.seeds import training_seed
from fedjob_protocol.wire import MAX_MESSAGE

_log = logging.getLogger(__name__)


class SecureTraining:
    """Runs a party's task. A new attempt at the same sum reuses the input, also after a restart."""

    def __init__(self, job: SecureJob, transfer: Transfer, recorder: MetricsRecorder, steps: asyncio.Lock) -> None:
        self._job, self._transfer, self._recorder, self._steps = job, transfer, recorder, steps
        self.task: Task | None = None
        self._context = ""
        self._state = TaskState.FETCHING
        self._input: Input | None = None
        self._progress = TrainingProgress()
        self._trainings = 0
        self._running: dict[str, asyncio.Task[object]] = {}

    def post(self, number: int, posted: SecureTrainTask) -> TaskView:
        """Start a task, or accept a new destination for the current one.

        Raises:
            Refusal: The task is outdated or incomplete.
        """
        rule, job = posted.sum_rule, self._job
        # With a seed of its choice for one party, a server would learn the difference between two of its updates.
        seeds = {index: training_seed(seed=job.config.seed, round_number=number, index=index) for index in posted.seeds}
        if rule is None or seeds != posted.seeds:
            raise Refusal(
                ErrorCode.BAD_REQUEST, "a secure sum needs a sumRule, and the seeds that follow from the job's"
            )
        posted = posted.model_copy(update={"config": posted.config.model_copy(update={"seed": 0})})
        task = Task(round=number, posted=posted, deadline=_now() + posted.destination.deadline_seconds)
        if (before := self.task) is not None:
            check_admission(before, task)
            if before.work == task.work and _attempt(before.posted.destination) == _attempt(posted.destination):
                return self._view(task)
        # The number of participants only bounds the values, and is smaller after a seal.
        context = job.context(
            Purpose.UPDATE, number, posted.base, posted.config, rule.model_copy(update={"participants": 1})
        )
        if context != self._context or (before is not None and before.posted.columns != posted.columns):
            self._progress.is_cancelled = True
            self._progress, self._context, self._input, self._trainings = TrainingProgress(), context, None, 0
            if training := self._running.pop("training", None):
                training.cancel()
        self.task, self._state, program_fields["round"] = task, TaskState.TRAINING, number
        if delivery := self._running.get("delivery"):
            delivery.cancel()
        self._running["delivery"] = asyncio.create_task(self._deliver(task, posted))
        return self._view(task)

    async def report(self, clients: Iterable[int], failure: TrainerFailed, target: Destination) -> None:
        """Tell the aggregator that some clients are not in the sum."""
        deadline, message = _now() + target.deadline_seconds, failure.message[:MAX_MESSAGE]
        about = training_in(self._job.config, self.task.round) if self.task else OTHER
        for client in clients:
            own = target.model_copy(update={"failure_url": f"{target.failure_url}{client}"})
            await until_deadline(
                partial(self._transfer.report_failure, own, failure.reason, message, traceback="", about=about),
                deadline,
            )
            self._recorder.tasks.labels(outcome=TaskState.FAILED.value).inc()

    async def give_up(self, clients: Iterable[int], error: Exception, target: Destination) -> None:
        """Log why the input of some clients is not delivered, and tell the aggregator if it waits for them."""
        if isinstance(error, TransferError):
            _log.warning("the input to the secure sum cannot be delivered: %s", error.message)
            if error.code in ATTEMPT_IS_OVER:
                return
            reason, message = upload_failure(error.code, error.message)
        else:
            _log.error("the secure sum failed", exc_info=error)
            reason, message = Reason.CRASHED, f"the client failed: {type(error).__name__}"
        try:
            await self.report(clients, TrainerFailed(reason=reason, message=message), target)
        except TransferError as refusal:
            _log.warning("the aggregator does not take the report: %s", refusal.message)

    async def close(self) -> None:
        """Cancel everything. A training stops at its next check."""
        self._progress.is_cancelled = True
        await cancel_all(self._running.values())

    def _view(self, task: Task) -> TaskView:
        target = task.posted.destination
        return TaskView(
            round=task.round, state=self._state, term=target.term, attempt=target.attempt, trainings=self._trainings
        )

    async def _deliver(self, task: Task, posted: SecureTrainTask) -> None:
        target = posted.destination
        try:
            if earlier := self._running.get("training"):
                await asyncio.wait([earlier])
            training = asyncio.create_task(self._train_all(task, posted))
            self._running["training"] = training
            for client, failure in (await asyncio.shield(training)).items():
                await self.report([client], failure, target)
            self._state = TaskState.FAILED if self._input is None else TaskState.UPLOADING
            if self._input is not None:
                await self._announce(task, posted, self._input)
                self._state = TaskState.REPORTED
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            self._state = TaskState.FAILED
            await self.give_up(posted.seeds, error, target)

    async def _announce(self, task: Task, posted: SecureTrainTask, given: Input) -> None:
        target = posted.destination
        name = SumName(purpose=Purpose.UPDATE, round=task.round, attempt=target.attempt)
        async with self._steps:
            ready = await asyncio.to_thread(self._job.party.ready, name, given)
        report = ReadyReport(job_uid=posted.job_uid, term=target.term, boot_id=target.boot_id, ready=ready)
        about = Outgoing(task="status", round=task.round)
        send = partial(self._transfer.report_ready, posted.ready_url, report, about=about)
        await until_deadline(send, task.gives_up_at)

    async def _train_all(self, task: Task, posted: SecureTrainTask) -> dict[int, TrainerFailed]:
        """Make the input that of the task's clients; return those that have failed."""
        assert posted.sum_rule is not None
        failures = dict[int, TrainerFailed]()
        terms = self._job.terms(posted.columns)
        kept = self._input or await asyncio.to_thread(self._job.party.folder.update, self._context, terms)
        if kept is not None and not kept.examples.keys() <= posted.seeds.keys():
            kept = None  # a client cannot be taken out of a sum
        if kept is not None and not await asyncio.to_thread(fits, kept, posted.sum_rule):
            kept = None
        if kept is not None and kept is not self._input:
            kept = replace(kept, weights=posted.sum_rule if kept.form == "array" else None)
        self._input = kept
        if not (missing := [client for client in posted.seeds if kept is None or client not in kept.examples]):
            return failures
        try:
            base = await self._transfer.load_with_retries(
                posted.origin, seconds=task.gives_up_at - _now(), with_state=True
            )
        except TransferError as error:
            return dict.fromkeys(missing, TrainerFailed(reason=Reason.TRANSFER_FAILED, message=error.message))
        total = UpdateSum(self._context, posted.sum_rule, kept)
        for client in missing:
            if failure := await self._train(client, task.round, posted, base, total):
                failures[client] = failure
        self._input = await asyncio.to_thread(total.input)
        return failures

    async def _train(
        self, client: int, number: int, posted: SecureTrainTask, base: LoadedModel, total: UpdateSum
    ) -> TrainerFailed | None:
        began, progress = time.perf_counter(), self._progress
        seed = self._job.seed(number, client)
        own = posted.model_copy(update={"config": posted.config.model_copy(update={"seed": seed})})

        def work(job: Loaded) -> tuple[EncodedUpdate, str | None]:
            check_epochs(self._job.site, own.config.epochs)
            update = train_for(job, job.trainer, base, number, own, progress)
            self._recorder.trainings.labels(backend=trainer_backend(job.trainer)).inc()
            return update, self._job.terms()

        result = await self._job.clients.call(
            client,
            f"round {number}: training",
            work,
            step=(number, 0),
            columns=own.columns,
            preparation=base.preparation,
        )
        self._trainings += 1
        self._recorder.training_seconds.observe(time.perf_counter() - began)
        if isinstance(result, TrainerFailed):
            return result
        update, terms = result
        if proof := proof_of(update):
            self._job.note("train", number, None, 0, proof)
        try:
            await asyncio.to_thread(total.add, client, update, terms)
        except TooLargeError as error:
            _log.error("round %d: the update of client %d is left out: %s", number, client, error)
            return TrainerFailed(reason=Reason.UPDATE_REFUSED, message=f"{ErrorCode.VALUE_OUT_OF_RANGE}: {error}")
        return None


def _attempt(target: Destination) -> tuple[int, int, str]:
    return target.term, target.attempt, target.boot_id


def _now() -> float:
    return asyncio.get_running_loop().time()
