"""The routes by which operators of releases 0.1.0 and 0.2.0 ask for a step. Each translates to ``/v1/steps``.

Those releases had three routes for a round, and for each statistic: for a single client, for a host, and for a party.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from fastapi import APIRouter
from pydantic import ValidationError
from starlette.requests import Request
from starlette.responses import Response

from fedjob_client._program.steps import Steps
from fedjob_client._tasks.answering_site import NO_TABLE
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import (
    ROUND,
    answer,
    describe,
    described,
    parameter,
    read_message,
    round_of,
    wait_seconds,
)
from fedjob_protocol._messages.client_api import (
    EvaluateTask,
    EvaluationState,
    EvaluationView,
    InitTask,
    SurveyTask,
    SurveyView,
    TaskView,
    TrainTask,
)
from fedjob_protocol._messages.host_api import HostEvaluateTask, HostEvaluations, HostSurveyTask, HostTask, Summaries
from fedjob_protocol._messages.party_api import PartyView, SecureEvaluateTask, SecureSurveyTask, SecureTrainTask
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.evaluation import EvaluationSettings
from fedjob_protocol._steps.api import EACH_CLIENT, StepTask
from fedjob_protocol.wire import Message

SURVEY_SECONDS: Final = 3600.0
"""The plain survey has no poll: its request waits for the summary."""
_WAIT: Final = parameter("wait", "query", "Seconds to wait for the result, at most 60.")

released_router = APIRouter(tags=["released"], deprecated=True)


def round_step(steps: Steps, number: int, task: TrainTask | InitTask) -> StepTask:
    """Return the step of a released task of a round."""
    if isinstance(task, InitTask):
        return _step(**dict(task), round=0, clients=[steps.config.index])
    if number == 0:
        raise Refusal(ErrorCode.WRONG_BASE, f"round 0 cannot start from the model of round {task.base.round}")
    target = task.destination
    seeds = {steps.config.index: task.config.seed}
    sums = dict[str, object]()
    if isinstance(task, HostTask):
        urls = {"upload_url": target.upload_url + EACH_CLIENT, "failure_url": target.failure_url + EACH_CLIENT}
        target = target.model_copy(update=urls)
        seeds = task.seeds
        sums = {"sum_rule": task.sum_rule, "sum_url": task.sum_url}
    if isinstance(task, SecureTrainTask):
        sums |= {"sum_url": task.ready_url, "masked_attempt": target.attempt}
    work = {"round": number, "origin": task.origin, "columns": task.columns, "config": task.config}
    return _step(job_uid=task.job_uid, clients=[*seeds], seeds=seeds, destination=target, **work, **sums)


def statistic_step(steps: Steps, task: SurveyTask | EvaluateTask) -> StepTask:
    """Return the step of a released survey or evaluation."""
    # The task of a single client has no list of clients, and only a party's has an attempt.
    asked = {
        "clients": getattr(task, "clients", [steps.config.index]),
        "masked_attempt": getattr(task, "attempt", None),
    }
    if isinstance(task, SurveyTask):
        return _step(job_uid=task.job_uid, purpose=Purpose.SURVEY, round=0, question=task.question, **asked)
    question = EvaluationSettings(batch_size=task.batch_size, parameters=task.parameters)
    model = {"round": task.base.round, "origin": task.origin, "columns": task.columns}
    return _step(job_uid=task.job_uid, purpose=Purpose.EVALUATION, question=question, **model, **asked)


def _step(**fields: object) -> StepTask:
    try:
        return StepTask.model_validate(fields)
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, describe(error)) from None


def start_round(steps: Steps, number: int, task: TrainTask | InitTask) -> TaskView:
    """Post the task of a round."""
    steps.post(round_step(steps, number, task))
    return TaskView(**dict(steps.view(number)))


async def evaluations(steps: Steps, task: EvaluateTask, seconds: float) -> HostEvaluations:
    """Evaluate at some clients."""
    answers = (await steps.answer(statistic_step(steps, task), seconds)).answers.items()
    failed = partial(EvaluationView, base=task.base, state=EvaluationState.FAILED)
    views = {client: reply.value or failed(reason=reply.reason, message=reply.message) for client, reply in answers}
    return HostEvaluations(clients=views)


async def evaluation(steps: Steps, task: EvaluateTask, seconds: float) -> EvaluationView:
    """Evaluate at the only client."""
    views = (await evaluations(steps, task, seconds)).clients
    return views.get(steps.config.index) or EvaluationView(base=task.base, state=EvaluationState.RUNNING)


async def summaries(steps: Steps, task: SurveyTask, seconds: float) -> Summaries:
    """Survey some clients."""
    answers = (await steps.answer(statistic_step(steps, task), seconds)).answers.items()
    if any(reply.message == NO_TABLE for _, reply in answers):
        raise Refusal(ErrorCode.NOT_FOUND, "this client has no table")
    view = partial(SurveyView, question=task.question)
    views = {client: view(summary=reply.value, reason=reply.reason, message=reply.message) for client, reply in answers}
    return Summaries(clients=views)


async def summary(steps: Steps, task: SurveyTask, _seconds: float = 0.0) -> SurveyView:
    """Survey the only client."""
    views = (await summaries(steps, task, SURVEY_SECONDS)).clients
    if view := views.get(steps.config.index):
        return view
    raise Refusal(ErrorCode.UNAVAILABLE, "the data check was interrupted; ask again")


async def statement(steps: Steps, task: SecureSurveyTask | SecureEvaluateTask, seconds: float) -> PartyView:
    """Compute a party's input to a statistic."""
    step = statistic_step(steps, task)
    view = await steps.answer(step, seconds)
    if view.attempt == task.attempt and view.party:
        return view.party
    return PartyView(sum=step.sum_name, reason=view.reason, message=view.message)


Endpoint = Callable[[Request], Awaitable[Response]]


def _round_route(name: str, path: str, takes: type[TrainTask | InitTask]) -> Endpoint:
    async def endpoint(request: Request) -> Response:
        """Take the step of a round, as `POST /v1/steps` does."""
        number = 0 if takes is InitTask else round_of(request)
        task: Any = await read_message(request, takes)
        return answer(start_round(request.app.state.service.steps, number, task))

    parameters = [] if takes is InitTask else [ROUND]
    return released_router.post(path, name=name, **described(TaskView, takes=takes, parameters=parameters))(endpoint)


def _statistic_route(
    name: str, path: str, takes: type[Message], ask: Callable[[Steps, Any, float], Awaitable[Message]]
) -> Endpoint:
    async def endpoint(request: Request) -> Response:
        """Take the step of a statistic, as `POST /v1/steps` does."""
        task = await read_message(request, takes)
        return answer(await ask(request.app.state.service.steps, task, wait_seconds(request)))

    response_type = ask.__annotations__["return"]
    description = described(response_type, takes=takes, parameters=[_WAIT])
    return released_router.post(path, name=name, **description)(endpoint)


init = _round_route("init", routes.INIT_PATH, InitTask)
train = _round_route("train", routes.TRAIN_PATH, TrainTask)
train_hosted = _round_route("train_hosted", routes.HOST_TRAIN_PATH, HostTask)
train_securely = _round_route("train_securely", routes.SECURE_TRAIN_PATH, SecureTrainTask)
evaluate = _statistic_route("evaluate", routes.EVALUATE_PATH, EvaluateTask, evaluation)
evaluate_hosted = _statistic_route("evaluate_hosted", routes.HOST_EVALUATE_PATH, HostEvaluateTask, evaluations)
evaluate_securely = _statistic_route("evaluate_securely", routes.SECURE_EVALUATE_PATH, SecureEvaluateTask, statement)
survey = _statistic_route("survey", routes.SURVEY_PATH, SurveyTask, summary)
survey_hosted = _statistic_route("survey_hosted", routes.HOST_SURVEY_PATH, HostSurveyTask, summaries)
survey_securely = _statistic_route("survey_securely", routes.SECURE_SURVEY_PATH, SecureSurveyTask, statement)
