"""Train the participants of a host one after the other, and deliver their results meanwhile."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.errors import one_line
from fedjob_client.host.outbox import Outbox
from fedjob_client.host.turns import Turns
from fedjob_client.local.encoding import EncodedUpdate
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.local.training import TrainingProgress, trainer_backend
from fedjob_client.tasks._giving_up import ATTEMPT_IS_OVER, upload_failure
from fedjob_client.tasks.machine import Task, TrainerFailed, check_admission, pause_seconds
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.training import initial_for, train_for
from fedjob_client.tasks.transfer import Transfer, TransferError, until_deadline
from fedjob_protocol.client_api import Destination, InitTask, TaskState, TaskView
from fedjob_protocol.concurrency import cancel_all, wait_while
from fedjob_protocol.errors import INVALID_CONTENT, ErrorCode, Refusal
from fedjob_protocol.host_api import HostTask
from fedjob_protocol.process import program_fields
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tensors import TensorSchema
from fedjob_protocol.wire import MAX_MESSAGE

SUM_SECONDS: Final = 2.0
"""Time after which a partial sum is uploaded although clients are missing. A kill loses this much training."""
UPLOAD_SHARE: Final = 5
"""With a large model, a sum waits this many times as long as the last upload took."""
WARNING_SECONDS: Final = 1.0
"""Time before the deadline at which the host names the client that holds it up; at most a tenth of the deadline."""
_UNFETCHED: Final = "the model could not be fetched before the deadline"


_log = logging.getLogger(__name__)


class HostRunner:
    """Runs the host's task. One coroutine trains, across attempts; another delivers to the current destination.

    Args:
        turns: The clients.
        transfer: Calls the aggregator.
        recorder: The host's metrics.
        observe: Called with a client's job after its training, in the worker's thread.
    """

    def __init__(
        self, turns: Turns, transfer: Transfer, recorder: MetricsRecorder, observe: Callable[[Loaded], None]
    ) -> None:
        self._turns, self._transfer, self._recorder, self._observe = turns, transfer, recorder, observe
        self._task: Task | None = None
        self._outbox = Outbox()
        self._progress = TrainingProgress()
        self._changed = asyncio.Event()
        self._running: dict[str, asyncio.Task[None]] = {}
        self._sum_seconds = SUM_SECONDS
        self._trainings = 0
        self._download_problem: str | None = None
        """Set while the clients wait for the base model."""

    def post(self, round_number: int, posted: HostTask | InitTask) -> TaskView:
        """Start a task, or accept a new destination for the current one.

        Raises:
            Refusal: The task is outdated; see `fedjob_client.tasks.machine.accept`.
        """
        before = self._task
        task = Task(round=round_number, posted=posted, deadline=_now() + posted.destination.deadline_seconds)
        if before is not None:
            check_admission(before, task)
        is_new = before is None or before.work != task.work
        if before is not None and not is_new and _identity(before.posted.destination) == _identity(posted.destination):
            return self.view(round_number)
        self._task, program_fields["round"] = task, round_number
        if is_new:
            self._progress.is_cancelled, self._outbox, self._trainings = True, Outbox(), 0
            self._start("training", self._train_all)
        if isinstance(posted, HostTask):
            # By seed, so that no client is always the last: it would lose every race of overSelect.
            self._outbox.direct(sorted(posted.seeds, key=posted.seeds.__getitem__), posted.sum_rule)
        else:
            self._outbox.direct(self._turns.clients.indices[:1], None)
        self._start("delivery", partial(self._deliver, task))
        self._changed.set()
        return self.view(round_number)

    def view(self, round_number: int) -> TaskView:
        """Return the state of a round's task.

        Raises:
            Refusal: ``not-found``.
        """
        task, outbox = self._task, self._outbox
        if task is None or task.round != round_number:
            raise Refusal(ErrorCode.NOT_FOUND, f"this host has no task for round {round_number}")
        state = TaskState.REPORTED if outbox.is_empty else TaskState.TRAINING if outbox.missing else TaskState.UPLOADING
        target = task.posted.destination
        return TaskView(
            round=round_number, state=state, term=target.term, attempt=target.attempt, trainings=self._trainings
        )

    async def idle(self, seconds: float) -> bool:
        """Wait until all results are delivered; return whether they are."""
        await wait_while(lambda: not self._outbox.is_empty, self._changed, seconds)
        return self._outbox.is_empty

    async def close(self) -> None:
        """Cancel everything. A training stops at its next check."""
        self._progress.is_cancelled = True
        await cancel_all(self._running.values())

    def _start(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        async def guarded() -> None:
            try:
                await work()
            except Exception:  # noqa: BLE001 - logged; the round's deadline ends the attempt
                _log.exception("the host's %s failed", name)

        if name in self._running:
            self._running[name].cancel()
        self._running[name] = asyncio.create_task(guarded(), name=name)

    # Training

    async def _train_all(self) -> None:
        outbox, base, tensors = self._outbox, None, None
        while True:
            await wait_while(lambda: not outbox.missing or outbox.is_full, self._changed, None)
            assert self._task is not None
            if base is None and self._task.posted.origin is not None:
                self._download_problem = _UNFETCHED
                if (base := await self._fetch()) is not None:
                    tensors = TensorSchema.of_arrays(base.params)
                continue
            client, self._download_problem = next(iter(outbox.missing)), None
            result = await self._train(client, self._task, base)
            try:
                outbox.add(client, result, tensors)
            except MemoryError as error:
                message = f"the host has no memory for its sum: {one_line(error)}; give it more"
                outbox.add(client, TrainerFailed(reason=Reason.OOM_KILLED, message=message), tensors)
            self._changed.set()

    async def _fetch(self) -> LoadedModel | None:
        """Return the base model from the newest destination; if it is refused for good, let all clients fail."""
        failures = 0
        while True:
            task = self._task
            assert task is not None
            assert task.posted.origin is not None
            try:
                return await self._transfer.load(
                    task.posted.origin, seconds=task.deadline - _now(), with_state=task.round > 0
                )
            except TransferError as error:
                self._download_problem = f"{_UNFETCHED}; last error: {error.message}"
                if not error.retryable and task is self._task:
                    failure = TrainerFailed(reason=Reason.TRANSFER_FAILED, message=error.message)
                    for client in list(self._outbox.missing):
                        self._outbox.add(client, failure, None)
                    self._changed.set()
                    return None
            failures += 1
            pause = pause_seconds(failures, task.posted.destination.upload_url)
            await wait_while(lambda task=task: task is self._task, self._changed, pause)  # type: ignore[misc]

    async def _train(self, client: int, task: Task, base: LoadedModel | None) -> EncodedUpdate | TrainerFailed:
        posted, began = task.posted, time.perf_counter()
        progress = self._progress = TrainingProgress()

        def work(job: Loaded) -> EncodedUpdate:
            if isinstance(posted, InitTask):
                return initial_for(job, job.trainer, base or job.model, posted)
            assert isinstance(posted, HostTask)
            assert base is not None
            config = posted.config.model_copy(update={"seed": posted.seeds[client]})
            own = posted.model_copy(update={"config": config})
            update = train_for(job, job.trainer, base, task.round, own, progress)
            self._recorder.trainings.labels(backend=trainer_backend(job.trainer)).inc()
            self._observe(job)
            return update

        preparation = base.preparation if base and task.round else None
        what = f"round {task.round}: training"
        result = await self._turns.call(
            client, what, work, step=(task.round, 0), columns=posted.columns, preparation=preparation
        )
        self._trainings += 1
        self._recorder.training_seconds.observe(time.perf_counter() - began)
        if isinstance(result, EncodedUpdate):
            self._recorder.model.values = result.report.metrics
        return result

    # Delivery

    async def _deliver(self, task: Task) -> None:
        """Send results until all are settled, the deadline is near, or the attempt is over."""
        outbox, began, count = self._outbox, _now(), len(self._outbox.missing)
        last_call = task.deadline - min(WARNING_SECONDS, task.posted.destination.deadline_seconds / 10)
        due = began if outbox.sealed else min(began + self._sum_seconds, last_call)
        try:
            while not outbox.is_empty and (_now() < last_call or not outbox.missing):
                await wait_while(lambda: bool(outbox.missing) and not outbox.singles, self._changed, due - _now())
                with_sum = not outbox.missing or _now() >= due
                await self._send_all(task, with_sum=with_sum)
                due = min(_now() + self._sum_seconds, last_call) if with_sum else due
            if outbox.missing and self._download_problem:
                await self._give_up(task, TransferError(self._download_problem, retryable=False))
            elif outbox.missing:
                await self._name_straggler(task, count)
            else:
                _log.info("round %d: all clients have reported after %.2f s", task.round, _now() - began)
        except TransferError as error:
            _log.warning("round %d: the results cannot be delivered: %s", task.round, error.message)
            if error.code not in ATTEMPT_IS_OVER:
                await self._give_up(task, error)

    async def _give_up(self, task: Task, error: TransferError) -> None:
        """Report every client whose result is not delivered. The results are kept for another attempt."""
        outbox, (reason, message) = self._outbox, upload_failure(error.code, error.message)
        summed = [client for each in (outbox.sealed, outbox.open) if each for client in each.entries]
        try:
            for client in [*outbox.singles, *summed, *outbox.missing]:
                own = outbox.singles.get(client)
                failure = own if isinstance(own, TrainerFailed) else TrainerFailed(reason=reason, message=message)
                await self._send_single(task, client, failure)
        except TransferError as refusal:
            _log.warning("round %d: the aggregator does not take the report: %s", task.round, refusal.message)

    async def _send_all(self, task: Task, *, with_sum: bool) -> None:
        outbox = self._outbox
        for client, result in list(outbox.singles.items()):
            await self._send_single(task, client, result)
            outbox.single_answered(client)
            self._changed.set()
        if with_sum and (sealed := outbox.seal()):
            assert isinstance(task.posted, HostTask)
            send = partial(self._transfer.upload_sum, task.posted.destination, task.posted.sum_url, sealed.encoded())
            began = _now()
            try:
                outbox.sum_answered(frozenset((await until_deadline(send, task.gives_up_at)).settled))
                self._recorder.tasks.labels(outcome=TaskState.REPORTED.value).inc(len(sealed.entries))
            except TransferError as error:
                if error.code not in INVALID_CONTENT:
                    raise
                outbox.sum_refused(TrainerFailed(reason=Reason.UPDATE_REFUSED, message=error.message))
            self._sum_seconds = max(SUM_SECONDS, UPLOAD_SHARE * (_now() - began))
            self._changed.set()

    async def _send_single(self, task: Task, client: int, result: EncodedUpdate | TrainerFailed) -> None:
        target, state = task.posted.destination, TaskState.FAILED
        if isinstance(task.posted, HostTask):
            urls = {"upload_url": f"{target.upload_url}{client}", "failure_url": f"{target.failure_url}{client}"}
            target = target.model_copy(update=urls)
        if isinstance(result, TrainerFailed):
            message, report = result.message[:MAX_MESSAGE], self._transfer.report_failure
            await until_deadline(
                partial(report, target, result.reason, message, traceback=result.traceback), task.deadline
            )
        else:
            try:
                await until_deadline(partial(self._transfer.upload, target, result), task.gives_up_at)
                state = TaskState.REPORTED
            except TransferError as error:
                if error.code != ErrorCode.ALREADY_REPORTED and error.code not in INVALID_CONTENT:
                    raise
                _log.warning("round %d: the update of client %d is refused: %s", task.round, client, error.message)
        self._recorder.tasks.labels(outcome=state.value).inc()

    async def _name_straggler(self, task: Task, count: int) -> None:
        """Report the client whose turn it is, since all that wait behind it will miss the deadline, too."""
        turn, missing = self._turns.current, self._outbox.missing
        if turn is None:
            return
        message = (
            f"its host has trained {max(count - len(missing), 0)} of {count} clients, and has been busy with client "
            f"{turn.client} ({turn.what}) for {time.monotonic() - turn.began:.1f} s; if that is too long, "
            "`fedjob logs` shows where it hangs; otherwise raise deadlineSeconds, or lower clientsPerPod"
        )
        failure = TrainerFailed(reason=Reason.DEADLINE_EXCEEDED, message=message, traceback=turn.stack())
        _log.error("round %d: %s. It is here:\n%s", task.round, message, failure.traceback)
        await self._send_single(task, turn.client if turn.client in missing else next(iter(missing)), failure)


def _identity(target: Destination) -> tuple[int, int, str]:
    return target.term, target.attempt, target.boot_id


def _now() -> float:
    return asyncio.get_running_loop().time()
