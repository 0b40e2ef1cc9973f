"""Run one task of the operator, such as a round's training, for all clients of a process.

A `Runner` joins three parts. The state machine decides whether to fetch the model, wait for answers, send them, or
report a failure. The work computes one client's answer. The delivery holds the answers, knows which are missing, and
sends them. Two coroutines run side by side: one computes the missing answers, and one takes the machine's steps. If the
operator posts the same work again with a new destination, only the second starts anew, so no training is lost.

Some rounds begin with queries from the aggregator, which are answered before any update is computed.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from fedjob_client._tasks import machine
from fedjob_client._tasks.delivery.interface import Delivery, now
from fedjob_client._tasks.machine import TrainerFailed, failure_stands
from fedjob_client._tasks.queries import MakeMasking, QueryFailedError, QuerySession
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.transfer.connection import SILENCE_SECONDS
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.vectorized_round import GroupWork, Outcome
from fedjob_client._tasks.work import Work
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import one_line
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import TaskState
from fedjob_protocol._runtime.concurrency import wait_while
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol._transfer.errors import is_logged

WARNING_SECONDS: Final = 1.0
"""Time before the deadline at which a client that holds the others up is named; at most a tenth of the deadline."""

_log = logging.getLogger(__name__)


class Runner:
    """Runs one piece of work. One coroutine computes answers, across attempts; another takes the machine's steps."""

    def __init__(
        self,
        task: machine.Task,
        work: Work,
        delivery: Delivery,
        turns: Turns,
        transfer: Transfer,
        *,
        make_masking: MakeMasking | None = None,
        form_of: Callable[[StepTask], ModelForm] = lambda _: CHECKPOINT,
    ) -> None:
        self.task = task
        self.work = work
        self.delivery = delivery
        self._turns = turns
        self._transfer = transfer
        self._make_masking = make_masking
        self._form_of = form_of
        self._queries: QuerySession | None = None
        self._model: LoadedModel | None = None
        self._computed: set[int] = set()
        self._attempt = task.attempt
        """The attempt that the delivery serves."""
        self._is_directed = False
        """True if the delivery knows the operator's last request."""
        self._warn_at = math.inf
        """The time, just before the deadline, at which a client that is still computing is named."""
        self._changed = asyncio.Event()
        self._delivery_lock = asyncio.Lock()
        self._stepping: asyncio.Task[None] | None = None
        self._computing: asyncio.Task[None] | None = asyncio.create_task(self._compute_all())

    @property
    def posted(self) -> StepTask:
        """The operator's last request."""
        return self.task.posted

    def redirect(self, transition: machine.Next) -> None:
        """Follow a request for this work, which may have another destination and other clients."""
        task, _ = transition
        is_new_request = task is not self.task  # for a repeated one, the machine returns the same object
        if is_new_request:
            self._is_directed = False
        self._follow(transition)

    def resume(self, transition: machine.Next) -> None:
        """Follow a request for a further message, such as a masked input. The caller has told the delivery of it."""
        self._is_directed = True
        self._follow(transition)

    def _follow(self, transition: machine.Next) -> None:
        """Store the next state of the task, and start its step if there is a new one."""
        before = self.task
        self.task, pause = transition
        if self.task.state is TaskState.FAILED and before.state is not TaskState.FAILED:
            _log.warning("%s: %s %s", self.work.title, self.task.state, self.task.message)
            self.delivery.count_failures(len(self.delivery.unsettled))
        if not self.task.has_model:
            self._model = None
        if pause is not None:
            if self._stepping is not None:
                self._stepping.cancel()
            self._stepping = asyncio.create_task(self._step(pause))
        self._changed.set()

    async def wait(self, seconds: float) -> bool:
        """Wait until nothing is left to send; return whether that is so."""
        if seconds > 0:
            await wait_while(lambda: self._stepping is not None, self._changed, seconds)
        return self._stepping is None

    def view(self, metrics: Mapping[str, float]) -> StepView:
        """Return the state of the task, with the metrics of its progress that may be told."""
        task = self.task
        posted = self.posted
        answers = self.delivery.response() if self._is_directed else {}
        return StepView(
            purpose=posted.purpose,
            round=task.round,
            state=task.state,
            term=posted.destination.term if posted.destination else 0,
            attempt=task.attempt or 0,
            epoch=self.work.progress.epoch,
            epochs=posted.config.epochs if posted.config and not posted.config.local_steps else 0,
            metrics=dict(metrics),
            reason=task.reason,
            message=task.message,
            trainings=len(self._computed),
            transfers_repeated=task.transfers_repeated,
            **answers,
        )

    def cancel(self) -> list[asyncio.Task[None]]:
        """Cancel everything, and return the coroutines that end. A training stops at its next check."""
        running = [coroutine for coroutine in (self._stepping, self._computing) if coroutine]
        for coroutine in running:
            coroutine.cancel()
        self.work.progress.is_cancelled = True
        # A cancelled coroutine refers to this runner, so keeping it would leave the answers to the garbage collector.
        self._stepping = None
        self._computing = None
        if self._queries is not None:
            self._queries.is_cancelled = True
        self._changed.set()
        return running

    # Computing

    async def _compute_all(self) -> None:
        while True:
            await wait_while(lambda: not self._can_compute(), self._changed, None)
            await self._store(await self._compute_next())
            self._changed.set()

    def _can_compute(self) -> bool:
        needs_model = self.posted.origin is not None
        has_model = self.task.has_model or not needs_model
        is_ready = self._is_directed and has_model and not self._has_open_queries()
        return is_ready and bool(self.delivery.missing) and not self.delivery.is_full

    async def _compute_next(self) -> Mapping[int, Outcome]:
        """Make one call of the trainers; return the outcome for each client that it has served."""
        client = next(iter(self.delivery.missing))
        task = self.posted
        model = self._model
        work = self.work
        work.progress = TrainingProgress(client=None if isinstance(work, GroupWork) else client)
        try:
            if isinstance(work, GroupWork):
                assert model is not None
                clients = list(self.delivery.missing)
                compute = partial(work.compute_group, self._turns, task, model, clients, self.delivery.terms)
                return await self._turns.worker.run(compute)
            outcome = await self._turns.call(
                client,
                work.title,
                lambda job: (work.compute(job, task, model), self.delivery.terms()),
                step=work.step,
                columns=task.columns,
                # A table is encoded as the model says, except in round 0, which creates the model.
                preparation=model.preparation if model and task.round else None,
            )
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            outcome = self._crash(error)
        return {client: outcome}

    async def _store(self, outcomes: Mapping[int, Outcome]) -> None:
        """Pass the answers and failures of some clients to the delivery."""
        self._computed.update(outcomes)
        async with self._delivery_lock:
            answers = {client: each[0] for client, each in outcomes.items() if not isinstance(each, TrainerFailed)}
            if len(answers) > 1:
                with suppress(MemoryError, ValueError):  # adding them one by one shows whose fault it is
                    self.delivery.add_stack(answers)
            missing = self.delivery.missing
            for client, outcome in outcomes.items():
                if client in missing:
                    await self._store_one(client, outcome)

    async def _store_one(self, client: int, outcome: Outcome) -> None:
        if isinstance(outcome, TrainerFailed):
            self.delivery.fail(client, outcome)
            return
        answer, terms = outcome
        try:
            await self.delivery.add(client, answer, terms)
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            self.delivery.fail(client, self._crash(error))

    def _crash(self, error: Exception) -> TrainerFailed:
        """Log an error outside the trainer, and describe it for the job's status."""
        _log.error("%s failed", self.work.title, exc_info=error)
        cause = type(error).__name__ if self._turns.worker.hides_details else one_line(error)
        if isinstance(error, MemoryError):
            return TrainerFailed(reason=Reason.OOM_KILLED, message=f"no memory for the answers: {cause}; give it more")
        if isinstance(error, TransferError):  # the audit log could not be written
            return TrainerFailed(reason=Reason.TRANSFER_FAILED, message=error.message)
        return TrainerFailed(reason=Reason.CRASHED, message=f"the client failed: {cause}")

    # The machine's steps

    async def _step(self, pause: float) -> None:
        """Take one step after a pause, and tell the machine how it ended."""
        event: machine.Event
        try:
            if pause:
                await asyncio.sleep(pause)
            event = await self._perform()
        except TransferError as error:
            if error.retryable and is_logged(self.task.failures + 1):
                _log.warning("%s: try %d failed: %s", self.work.title, self.task.failures + 1, error.message)
            event = machine.TransferFailed(now=now(), retryable=error.retryable, message=error.message, code=error.code)
        except Exception as error:  # noqa: BLE001 - a bug of the client must not stop the round
            failure = self._crash(error)
            was_reporting_failure = self.task.state is TaskState.FAILED  # it must not be reported again and again
            event = machine.Done() if was_reporting_failure else failure
        if self._stepping is asyncio.current_task():  # not cancelled
            self._stepping = None
            self._follow(machine.advance(self.task, event))

    async def _perform(self) -> machine.Event:
        """Do what the task's state asks for."""
        await self._direct()
        delivery = self.delivery
        seconds = self.task.gives_up_at - now()
        match self.task.state:
            case TaskState.FETCHING:
                self._take_model(await self._fetch(seconds))
                return machine.Done()
            case TaskState.TRAINING:
                if self._has_open_queries():
                    failure = await self._answer_queries()
                    if failure is not None:
                        return failure
                await self._await_message()
            case TaskState.UPLOADING:
                await self._send_next(seconds)
            case _:
                await self._give_up()
                return machine.Done()
        have_all_failed = len(delivery.failures) == len(self.task.clients)
        if have_all_failed:
            # If possible, the task's failure is one that lets the next attempt retry.
            return min(delivery.failures.values(), key=lambda each: failure_stands(each.reason, is_same_attempt=False))
        has_message = delivery.due_at < math.inf
        return machine.Done(has_more=bool(delivery.missing or delivery.unreported or has_message))

    def _take_model(self, model: LoadedModel) -> None:
        if model.view != self.delivery.view:
            if self.delivery.view is not None:
                raise TransferError("the aggregator has sent two different models under one digest", retryable=False)
            self.delivery.view = model.view
            self._is_directed = False  # an input that was stored for this view may serve now
        self._model = model

    async def _fetch(self, seconds: float) -> LoadedModel:
        """Fetch the model. Only the operator knows the deadline of a statistic, so that download ends on silence."""
        origin = self.posted.origin
        assert origin is not None  # otherwise there is nothing to fetch
        with_state = self.work.needs_state
        form = replace(self._form_of(self.posted), initial=self.posted.initial)
        if self.posted.destination is not None:
            return await self._transfer.load(origin, seconds=seconds, with_state=with_state, form=form)
        try:
            return await self._transfer.load_with_retries(
                origin, silence_seconds=SILENCE_SECONDS, with_state=with_state, form=form
            )
        except TransferError as error:
            if not error.retryable:
                raise
            problem = f"the model could not be fetched: no progress for {SILENCE_SECONDS:g} s"
            raise TransferError(f"{problem}; last error: {error.message}", retryable=False) from error

    def _has_open_queries(self) -> bool:
        if self.posted.queries is None:
            return False
        session = self._queries
        return session is None or not session.has_ended or not session.belongs_to(self.posted)

    async def _answer_queries(self) -> TrainerFailed | None:
        """Answer the queries of the attempt. If a client fails, report it alone: that ends the attempt for all."""
        session = self._queries
        posted = self.posted
        model = self._model
        assert model is not None
        if session is None or not session.belongs_to(posted):
            if session is not None:
                session.is_cancelled = True
            session = QuerySession(posted, self.work, self._turns, self._transfer, self._make_masking)
            self._queries = session
        message_before = session.number
        try:
            await session.run(posted, model, self.task.gives_up_at)
        except QueryFailedError as error:
            await self._report(error.client, error.failure)
            self.delivery.unsettled.clear()
            self.delivery.count_failures(1)
            return error.failure
        except TransferError:
            has_progressed = session.number > message_before
            if has_progressed:  # the back-off starts anew
                self.task = replace(self.task, failures=0)
            raise
        self._changed.set()
        return None

    async def _direct(self) -> None:
        """Tell the delivery of the last request."""
        while not self._is_directed:
            async with self._delivery_lock:
                task = self.task
                target = self.posted.destination
                await self.delivery.direct(self.posted, is_same_attempt=task.attempt == self._attempt)
            self._attempt = task.attempt
            self._is_directed = task is self.task  # a newer request may have arrived meanwhile
            if target is None:
                self._warn_at = math.inf
            else:
                self._warn_at = task.deadline - min(WARNING_SECONDS, target.deadline_seconds / 10)
            self._changed.set()

    def _due_at(self) -> float:
        """Return when the next answer, failure or warning is to be sent."""
        if self.delivery.unreported or not self.delivery.missing:
            return 0.0
        return min(self.delivery.due_at, self._warn_at)

    async def _await_message(self) -> None:
        while (seconds := self._due_at() - now()) > 0:
            self._changed.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds if seconds < math.inf else None):
                    await self._changed.wait()
            await self._direct()

    async def _send_next(self, seconds: float) -> None:
        delivery = self.delivery
        if self._due_at() > now():
            return
        if delivery.unreported:
            client, failure = next(iter(delivery.unreported.items()))
            await self._report(client, failure)
            delivery.count_failures(1)
        elif delivery.due_at < math.inf:
            await delivery.send(seconds)
        elif delivery.missing:  # only the warning before the deadline is due
            self._warn_at = math.inf
            await self._name_straggler()

    async def _report(self, client: int, failure: TrainerFailed) -> None:
        await self.delivery.report(client, failure, self.task.deadline - now())
        self.delivery.settle(client)

    async def _give_up(self) -> None:
        """Report every client whose answer is not delivered. The answers are kept for another attempt."""
        assert self.task.reason is not None
        common = TrainerFailed(reason=self.task.reason, message=self.task.message or "")
        for client in list(self.delivery.unsettled):
            await self._report(client, self.delivery.failures.get(client, common))

    async def _name_straggler(self) -> None:
        """Log where the current call is.

        A host also reports its client, since all behind it will miss the deadline. A script's line is reported too.
        """
        turn = self._turns.current
        missing = self.delivery.missing
        count = len(self.task.clients)
        if turn is None:
            return
        busy = f"has been busy with client {turn.client} ({turn.what}) for {time.monotonic() - turn.began:.1f} s"
        script = self._turns.script
        place, stack = await asyncio.to_thread(script.processes.stacks) if script else ("", turn.stack())
        _log.warning(
            "round %d: the deadline is near, and this process %s. It is here:\n%s", self.task.round, busy, stack
        )
        is_host = len(self._turns.clients.indices) > 1
        if is_host:
            message = (
                f"its worker has trained {count - len(missing)} of {count} clients, and {busy}; if that is too long, "
                "`fedjob logs` shows where it hangs; otherwise raise deadlineSeconds, or lower clientsPerPod"
            )
        elif place and self._turns.current is turn and missing:  # the script has not finished meanwhile
            where = "" if self._turns.worker.hides_details else place
            message = f"the script is still running at the deadline{where}; unless it hangs, raise deadlineSeconds"
        else:  # a single client may still be in time; otherwise the aggregator names it
            return
        traceback = "" if self._turns.worker.hides_details else stack
        failure = TrainerFailed(reason=Reason.DEADLINE_EXCEEDED, message=message, traceback=traceback)
        straggler = turn.client if turn.client in missing else next(iter(missing))
        await self._report(straggler, failure)
