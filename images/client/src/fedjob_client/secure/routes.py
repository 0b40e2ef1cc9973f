"""The HTTP API of a party. In a job with secure sums, it replaces the routes that would send plain results."""

from fastapi import APIRouter, Request, Response

from fedjob_client.secure.service import SecureService
from fedjob_protocol import routes
from fedjob_protocol.client_api import TaskView
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.http_application import ROUND, answer, described, parameter, read_message, round_of, wait_seconds
from fedjob_protocol.privacy.party_api import (
    PartyView,
    RevealTask,
    RosterTask,
    SecureEvaluateTask,
    SecureSurveyTask,
    SecureTrainTask,
)

secure_router = APIRouter(tags=["secure"])
_WAIT = parameter("wait", "query", "Seconds to wait until the input is ready, at most 60.")


def refuse_plain(request: Request, *, is_survey: bool = False) -> None:
    """Refuse a task whose result is not masked, if the job has secure sums.

    With differential privacy, a survey is answered from the manifest.
    """
    secure: SecureService | None = request.app.state.service.secure
    privacy = secure.job.config.privacy if secure else None
    if privacy is not None and not (is_survey and privacy.differential):
        raise Refusal(ErrorCode.FORBIDDEN, "this job has secure sums, so its clients take no plain tasks")


def check_init(request: Request) -> None:
    """Refuse the task of an initial model if it could reveal an update."""
    if (secure := request.app.state.service.secure) is not None:
        secure.check_init()


def _party(request: Request) -> SecureService:
    secure: SecureService | None = request.app.state.service.secure
    if secure is None:
        raise Refusal(ErrorCode.WRONG_JOB, "this client has no job with secure sums")
    return secure


@secure_router.post(routes.SECURE_TRAIN_PATH, **described(TaskView, takes=SecureTrainTask, parameters=[ROUND]))
async def train_securely(request: Request) -> Response:
    """Train, and tell the aggregator when the input is ready."""
    number, task = round_of(request), await read_message(request, SecureTrainTask)
    party = _party(request)
    party.check(task.job_uid, task.seeds)
    if number <= task.base.round:
        raise Refusal(ErrorCode.WRONG_BASE, f"round {number} cannot start from the model of round {task.base.round}")
    return answer(party.training.post(number, task))


@secure_router.post(routes.SECURE_SURVEY_PATH, **described(PartyView, takes=SecureSurveyTask, parameters=[_WAIT]))
async def survey_securely(request: Request) -> Response:
    """Summarise the tables, and keep the result for a secure sum."""
    task, party = await read_message(request, SecureSurveyTask), _party(request)
    party.check(task.job_uid, task.clients)
    return answer(await party.survey(task, wait_seconds(request)))


@secure_router.post(routes.SECURE_EVALUATE_PATH, **described(PartyView, takes=SecureEvaluateTask, parameters=[_WAIT]))
async def evaluate_securely(request: Request) -> Response:
    """Evaluate a committed model, and keep the result for a secure sum."""
    task, party = await read_message(request, SecureEvaluateTask), _party(request)
    party.check(task.job_uid, task.clients)
    return answer(await party.evaluate(task, wait_seconds(request)))


@secure_router.post(routes.ROSTER_PATH, **described(PartyView, takes=RosterTask))
async def mask(request: Request) -> Response:
    """Check the other parties, and send the masked input."""
    task, party = await read_message(request, RosterTask), _party(request)
    party.check(task.job_uid)
    return answer(await party.mask(task))


@secure_router.post(routes.REVEAL_PATH, **described(PartyView, takes=RevealTask))
async def reveal(request: Request) -> Response:
    """Store the seal, and return the seed of the self mask."""
    task, party = await read_message(request, RevealTask), _party(request)
    party.check(task.job_uid)
    return answer(await party.reveal(task))
