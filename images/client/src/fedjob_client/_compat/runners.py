"""The runners and services of earlier releases, for code that still imports them.

Those releases had a class for each kind of task. `Steps` runs all kinds, so these classes only forward to it. A party
has a ``handshake`` for the keys. A *note* is a function that writes a line to the site's audit log.
"""

import asyncio
import logging
import math
import secrets
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, Self, TypeVar

import aiohttp
from starlette.requests import Request

from fedjob_client._compat import step_routes as released
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.audit import Note
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.routes import job_router
from fedjob_client._program.service import Service
from fedjob_client._program.steps import Steps
from fedjob_client._secure.handshake import Handshake
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.job import SecureJob
from fedjob_client._secure.masked_reply import MaskedReply
from fedjob_client._tasks import machine
from fedjob_client._tasks.delivery.interface import now
from fedjob_client._tasks.machine import TrainerFailed, pause_seconds
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.transfer_failure import ATTEMPT_IS_OVER, upload_failure
from fedjob_client._tasks.turns import Turns
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client.app import create_app
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import (
    Destination,
    EvaluateTask,
    EvaluationState,
    EvaluationView,
    InitTask,
    SurveyView,
    TaskView,
    TrainTask,
)
from fedjob_protocol._messages.host_api import HostEvaluateTask, HostSurveyTask, HostTask
from fedjob_protocol._messages.party_api import PartyView, SecureEvaluateTask, SecureSurveyTask, SecureTrainTask
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol.wire import MAX_MESSAGE

Result = TypeVar("Result")
Clients = Turns
secure_router = job_router

_log = logging.getLogger(__name__)


class OneClient(Turns):
    """The turns of a single client."""

    def __init__(self, job: Loaded, worker: Worker) -> None:
        super().__init__(job, None, worker=worker)
        self.job = job


class _View:
    """An old interface on top of `Steps`."""

    _steps: Steps

    @classmethod
    def of(cls, steps: Steps) -> Self:
        """Wrap existing steps. This skips the released constructor, which would create new ones."""
        view = cls.__new__(cls)
        view._steps = steps  # noqa: SLF001 - its own class
        return view

    async def close(self) -> None:
        await self._steps.close()


class _NotingTransfer:
    """Calls ``note`` before each try to send an update or a failure."""

    def __init__(self, transfer: Transfer, note: Note) -> None:
        self._transfer = transfer
        self._note = note

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transfer, name)

    async def upload(self, target: Destination, update: EncodedUpdate, *, seconds: float, about: Outgoing) -> None:
        privacy_arguments = [about.privacy] if about.privacy else []  # a note of release 0.1.0 takes none
        refusal = None
        self._note(about.task, about.round, refusal, update.size, *privacy_arguments)
        await self._transfer.upload(target, update, seconds=seconds, about=about)

    async def report_failure(
        self, target: Destination, reason: Reason, message: str, *, about: Outgoing, **options: Any
    ) -> None:
        refusal = about.failing(reason, message).refused
        sent_bytes = 0
        self._note(about.task, about.round, refusal, sent_bytes)
        await self._transfer.report_failure(target, reason, message, about=about, **options)


class _Single(_View):
    _note: Note | None = None

    def __init__(
        self,
        job: Loaded,
        worker: Worker,
        transfer: Transfer,
        recorder: MetricsRecorder,
        site: SitePolicy,
        note: Note | None = None,
    ) -> None:
        noting: Any = transfer if note is None else _NotingTransfer(transfer, note)
        self._steps = Steps(job.config, OneClient(job, worker), noting, recorder, site)
        self._note = note


class TaskRunner(_Single):
    """Runs the rounds of a single client."""

    def post(self, round_number: int, task: TrainTask | InitTask) -> TaskView:
        """Start a task, or accept a new destination for the current one."""
        return released.start_round(self._steps, round_number, task)

    def view(self, round_number: int) -> TaskView:
        """Return the state of a round's task."""
        return self._steps.view(round_number)


class Evaluations(_Single):
    """Evaluates committed models at a single client."""

    _noted: EvaluationView | None = None

    async def post(self, task: EvaluateTask, *, wait_seconds: float) -> EvaluationView:
        """Start an evaluation, or continue the current one."""
        view = await released.evaluation(self._steps, task, wait_seconds)
        is_new_result = view.state is not EvaluationState.RUNNING and view != self._noted
        if self._note is not None and is_new_result:
            self._noted = view
            refused = view.message if view.reason == Reason.REFUSED_BY_SITE else None
            self._note("evaluate", task.base.round, refused, len(view.model_dump_json()))
        return view


class HostRunner(_View):
    """Runs the rounds of a host."""

    def __init__(
        self, turns: Turns, transfer: Transfer, recorder: MetricsRecorder, observe: Callable[[Loaded], None]
    ) -> None:
        config = turns.clients.call(turns.clients.indices[0], lambda job: job.config)
        self._steps = Steps(config, turns, transfer, recorder, observe=lambda job, _: observe(job))

    def post(self, round_number: int, posted: HostTask | InitTask) -> TaskView:
        """Start a task, or accept a new destination for the current one."""
        return released.start_round(self._steps, round_number, posted)

    def view(self, round_number: int) -> TaskView:
        """Return the state of a round's task."""
        return self._steps.view(round_number)

    async def idle(self, seconds: float) -> bool:
        """Wait until all results are delivered; return whether they are."""
        return self._steps.round is None or await self._steps.round.wait(seconds)


def _party_steps(job: SecureJob, transfer: Transfer, recorder: MetricsRecorder) -> Steps:
    return Steps(job.config, job.clients, transfer, recorder, job.site, Handshake(job))


class SecureTraining(_View):
    """Runs the rounds of a party."""

    def __init__(self, job: SecureJob, transfer: Transfer, recorder: MetricsRecorder, steps: asyncio.Lock) -> None:  # noqa: ARG002
        self._steps = _party_steps(job, transfer, recorder)

    @property
    def task(self) -> machine.Task | None:
        """The current task."""
        return self._steps.round.task if self._steps.round else None

    def post(self, number: int, posted: SecureTrainTask) -> TaskView:
        """Start a task, or accept a new destination for the current one."""
        return released.start_round(self._steps, number, posted)

    async def give_up(self, clients: Iterable[int], error: Exception, target: Destination) -> None:
        """Tell the aggregator why the input of some clients is not delivered, if it waits for them."""
        reason = Reason.CRASHED
        message = f"the client failed: {type(error).__name__}"
        if isinstance(error, TransferError):
            reason, message = upload_failure(error.code, error.message)
        if getattr(error, "code", None) not in ATTEMPT_IS_OVER:
            with suppress(TransferError):
                await self.report(clients, TrainerFailed(reason=reason, message=message), target)

    async def report(self, clients: Iterable[int], failure: TrainerFailed, target: Destination) -> None:
        """Tell the aggregator that some clients are not in the sum."""
        deadline = now() + target.deadline_seconds
        send = self._steps.transfer.report_failure
        for client in clients:
            client_target = target.model_copy(update={"failure_url": f"{target.failure_url}{client}"})
            await until_deadline(
                partial(send, client_target, failure.reason, failure.message[:MAX_MESSAGE], traceback=""), deadline
            )


class SecureService(_View):
    """Answers the requests of secure sums for one job."""

    def __init__(self, job: SecureJob, transfer: Transfer, recorder: MetricsRecorder) -> None:
        self._steps = _party_steps(job, transfer, recorder)

    def __getattr__(self, name: str) -> Any:
        """Return ``job``, ``check``, ``check_init``, ``mask`` or ``reveal``."""
        return getattr(self._steps.handshake if name == "job" else self._steps, name)

    @property
    def training(self) -> SecureTraining:
        """The rounds."""
        return SecureTraining.of(self._steps)

    async def survey(self, task: SecureSurveyTask | SecureEvaluateTask, seconds: float) -> PartyView:
        """Compute the input; the view is ready when that is done."""
        return await released.statement(self._steps, task, seconds)

    evaluate = survey


class Host:
    """Answers for a range of clients."""

    def __init__(self, loaded: LoadedHost, session: aiohttp.ClientSession, recorder: MetricsRecorder) -> None:
        self.loaded = loaded
        self._service = Service(Settings(), loaded, session, recorder)
        steps = self._service.steps
        self.steps = steps
        self.tasks = HostRunner.of(steps)
        self.check = steps.check
        self.count = partial(loaded.count, steps)

    def __getattr__(self, name: str) -> Any:
        """Return an attribute of the service."""
        return getattr(self._service, name)

    async def evaluate(self, task: HostEvaluateTask, seconds: float) -> dict[int, EvaluationView]:
        """Evaluate a committed model."""
        return (await released.evaluations(self.steps, task, seconds)).clients

    async def survey(self, task: HostSurveyTask, seconds: float) -> dict[int, SurveyView]:
        """Answer the survey of tables."""
        return (await released.summaries(self.steps, task, seconds)).clients


def service_attribute(service: Service, name: str) -> object:
    """Return a released attribute of a service."""
    match name:
        case "tasks":
            return TaskRunner.of(service.steps) if service.loaded else None
        case "evaluations":
            return Evaluations.of(service.steps) if service.loaded else None
        case "secure":
            return SecureService.of(service.steps) if service.handshake else None
        case "survey":
            return lambda job, task: released.summary(service.steps, task)  # noqa: ARG005 - the service knows its job
        case _:
            raise AttributeError(f"'Service' object has no attribute {name!r}")


create_host_app = create_app


def refuse_plain(request: Request, *, is_survey: bool = False) -> None:
    """Refuse a task whose result is not masked, if the job has secure sums."""
    handshake = request.app.state.service.handshake
    if not handshake:
        return
    is_plain_survey = is_survey and not STATISTICS[Purpose.SURVEY].is_masked(handshake.job.config.privacy)
    if not is_plain_survey:
        raise Refusal(ErrorCode.FORBIDDEN, "this job has secure aggregation, so its clients take no plain tasks")


def check_init(request: Request) -> None:
    """Refuse the task of an initial model if it could reveal an update."""
    if request.app.state.service.handshake:
        request.app.state.service.steps.check_init()


async def evaluation_input(
    job: SecureJob, transfer: Transfer, task: SecureEvaluateTask | SecureSurveyTask
) -> Input | TrainerFailed:
    """Add up the evaluations of some clients, without those that fail."""
    steps = _party_steps(job, transfer, MetricsRecorder())
    runner = steps.post(released.statistic_step(steps, task))
    try:
        await runner.wait(math.inf)
    finally:
        await steps.close()
    assert isinstance(runner.delivery, MaskedReply)
    return runner.delivery.input or TrainerFailed(
        reason=runner.task.reason or Reason.CRASHED, message=runner.task.message or ""
    )


async def survey_input(job: SecureJob, task: SecureSurveyTask) -> Input | TrainerFailed:
    """Add up the summaries of some clients."""
    async with aiohttp.ClientSession() as session:
        return await evaluation_input(job, Transfer(session, job_uid=task.job_uid), task)


def failed_evaluation(task: EvaluateTask, reason: Reason, message: str) -> EvaluationView:
    """Log a failure, and return its view."""
    _log.warning("evaluation of round %d: %s: %s", task.base.round, reason, message)
    return EvaluationView(base=task.base, state=EvaluationState.FAILED, reason=reason, message=message)


async def until_deadline(send: Callable[..., Awaitable[Result]], deadline: float) -> Result:
    """Repeat ``send(seconds=time_left)`` after errors that may pass, until a time on the event loop's clock."""
    now = asyncio.get_running_loop().time
    failures = 0
    while True:
        try:
            return await send(seconds=deadline - now())
        except TransferError as error:
            failures += 1
            pause = pause_seconds(failures, secrets.token_hex())
            if not error.retryable or now() + pause >= deadline:
                raise
        await asyncio.sleep(pause)
