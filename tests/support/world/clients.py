"""Clients with their real task machine, and an evaluator."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from fedjob_aggregator._rounds.admission import TaskReference
from fedjob_client._tasks.machine import Done, Event, Next, Task, TrainerFailed, TransferFailed, accept, advance
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import (
    NON_FINITE_METRICS,
    EvaluationState,
    EvaluationView,
    TaskState,
)
from fedjob_protocol._steps.api import ClientAnswer, StepTask, StepView
from fedjob_protocol.aggregator_api import FailureReport, ModelReference
from tests.support.builders import info
from tests.support.world.aggregator import SimulatedAggregator
from tests.support.world.invariants import Fence
from tests.support.world.network import Network, Reply
from tests.support.world.simulation import Simulation


@dataclass(frozen=True, slots=True, kw_only=True)
class Behaviour:
    """Behaviour of a job's simulated clients."""

    train_seconds: float = 2.0
    """Longest training."""
    poisonous: frozenset[int] = frozenset()
    """Clients whose updates are not finite."""
    failing: frozenset[int] = frozenset()
    """Clients whose trainer raises."""
    evaluate_seconds: float = 1.0
    """Longest evaluation."""
    diverged: int | None = None
    """Round whose model has no finite loss."""


class SimulatedClient:
    """One run of a client's program.

    Args:
        simulation: The virtual clock.
        network: Network that connects it to the aggregator.
        index: The client's index.
        behaviour: Behaviour settings.
        trained: Called after every training run that produces an update.
        raises: Returns whether the trainer should raise now.
    """

    def __init__(
        self,
        simulation: Simulation,
        network: Network,
        *,
        index: int,
        behaviour: Behaviour,
        trained: Callable[[int], None],
        raises: Callable[[], bool],
    ) -> None:
        self.alive = True
        self._simulation = simulation
        self._network = network
        self._index = index
        self._behaviour = behaviour
        self._trained = trained
        self._raises = raises
        self._task: Task | None = None
        self._steps = 0
        self._fence = Fence(f"client {index}")

    def read_info(self, reply: Reply) -> None:
        """``GET /v1/info``."""
        reply(info(self._index))

    def post(self, task: StepTask, reply: Reply) -> None:
        """``POST /v1/steps``."""
        goal, number = task.destination, task.round
        before = self._task
        deadline = self._simulation.seconds + goal.deadline_seconds
        try:
            following = accept(
                before, Task(round=number, posted=task, deadline=deadline, clients=frozenset(task.clients))
            )
        except Refusal as refusal:
            reply(refusal)
            return
        self._fence.taken("a task", goal.term, has_effect=following[0] != before)
        self._follow(following)
        reply(StepView(round=number, state=following[0].state, term=goal.term, attempt=goal.attempt))

    def read_task(self, number: int, reply: Reply) -> None:
        """``GET /v1/rounds/{r}``, with figures that differ in each answer."""
        if self._task is None or self._task.round != number:
            reply(Refusal(ErrorCode.NOT_FOUND, "no such task"))
            return
        step = math.ceil(self._simulation.seconds * 100)
        reply(StepView(round=number, state=self._task.state, client=self._index, step=step, loss=1 / step))

    def _follow(self, following: Next) -> None:
        self._task, pause = following
        task = self._task
        if pause is None:
            return
        self._steps += 1
        perform = {
            TaskState.FETCHING: self._fetch,
            TaskState.TRAINING: self._train,
            TaskState.UPLOADING: self._upload,
            TaskState.FAILED: self._report,
        }[task.state]
        if task.state is TaskState.TRAINING:
            pause = self._simulation.rng.random() * self._behaviour.train_seconds
        self._simulation.later(pause, self._unless_replaced(lambda: perform(task)))

    def _unless_replaced(self, effect: Callable[..., None]) -> Callable[..., None]:
        """Discard the result of a step if the next one has started."""
        step = self._steps
        return lambda *values: effect(*values) if self.alive and self._steps == step else None

    def _end(self, event: Event) -> None:
        assert self._task is not None
        self._follow(advance(self._task, event))

    def _fetch(self, task: Task) -> None:
        model = task.posted.origin
        assert model is not None
        number = int(model.model_url.rpartition("/")[2])

        def answered(digest: str) -> None:
            assert digest == model.digest, "the model that is served is not the one that was announced"
            self._end(Done())

        self._call(model.model_url, lambda aggregator, reply: aggregator.serve_model(number, reply), answered)

    def _train(self, task: Task) -> None:
        if self._index in self._behaviour.failing or self._raises():
            self._end(TrainerFailed(reason=Reason.TRAINER_ERROR, message="ValueError: no"))
        else:
            self._trained(task.round)
            self._end(Done())

    def _upload(self, task: Task) -> None:
        target = task.posted.destination
        reference = TaskReference(
            job_uid=task.posted.job_uid, term=target.term, attempt=target.attempt, boot_id=target.boot_id
        )
        value = math.nan if self._index in self._behaviour.poisonous else 1.0
        self._call(
            target.upload_url,
            lambda aggregator, reply: aggregator.upload(task.round, self._index, reference, value, reply),
        )

    def _report(self, task: Task) -> None:
        target = task.posted.destination
        assert task.reason is not None
        report = FailureReport(
            job_uid=task.posted.job_uid,
            term=target.term,
            attempt=target.attempt,
            boot_id=target.boot_id,
            reason=task.reason,
            message=task.message or "",
        )
        self._call(
            target.failure_url,
            lambda aggregator, reply: aggregator.report_failure(task.round, self._index, report, reply),
        )

    def _call(
        self,
        url: str,
        serve: Callable[[SimulatedAggregator, Reply], None],
        answered: Callable[[str], None] | None = None,
    ) -> None:
        def failed(code: str | None, message: str) -> None:
            retryable = code is None or ErrorCode(code).retryable
            now = self._simulation.seconds
            self._end(TransferFailed(now=now, retryable=retryable, message=message, code=code))

        self._network.call(
            url,
            serve,
            answered=self._unless_replaced(answered or (lambda _: self._end(Done()))),
            failed=self._unless_replaced(failed),
        )

    def kill(self) -> None:
        """SIGKILL."""
        self.alive = False


class SimulatedEvaluator:
    """One run of the evaluator's program.

    Args:
        simulation: The virtual clock.
        behaviour: Timing settings.
    """

    def __init__(self, simulation: Simulation, behaviour: Behaviour) -> None:
        self.alive = True
        self._simulation = simulation
        self._behaviour = behaviour
        self._done: dict[ModelReference, StepView] = {}
        self._waiting: dict[ModelReference, list[Reply]] = {}

    def read_info(self, reply: Reply) -> None:
        """``GET /v1/info``."""
        reply(info(0, role="Evaluator"))

    def post(self, task: StepTask, reply: Reply) -> None:
        """``POST /v1/steps?wait=``: one evaluation per model, however often it is asked for."""
        base = task.base
        if base in self._done:
            reply(self._done[base])
        elif base in self._waiting:
            self._waiting[base].append(reply)
        else:
            self._waiting[base] = [reply]
            self._simulation.soon(lambda: self._end(base), most=self._behaviour.evaluate_seconds)

    def _end(self, base: ModelReference) -> None:
        diverged = base.round == self._behaviour.diverged
        view = EvaluationView(
            base=base,
            state=EvaluationState.DONE,
            metrics={} if diverged else {"accuracy": accuracy_of(base.digest)},
            examples=50,
            message=NON_FINITE_METRICS + "accuracy, loss" if diverged else None,
        )
        self._done[base] = StepView(
            purpose="Evaluation", round=base.round, state=TaskState.REPORTED, answers={0: ClientAnswer(value=view)}
        )
        for reply in self._waiting.pop(base):
            reply(self._done[base])

    def kill(self) -> None:
        """SIGKILL."""
        self.alive = False


def accuracy_of(digest: str) -> float:
    """Return an arbitrary metric that depends only on the model."""
    return int(digest[-4:], 16) / 0x10000
