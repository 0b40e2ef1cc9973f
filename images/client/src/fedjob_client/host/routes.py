"""The HTTP API of a host."""

import logging
from typing import Final

from fastapi import APIRouter
from starlette.background import BackgroundTask
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client.host.service import Host
from fedjob_client.secure.routes import check_init, refuse_plain
from fedjob_protocol import routes
from fedjob_protocol.client_api import ClientInfo, Dismissal, InitTask, TaskView
from fedjob_protocol.errors import ErrorCode, Refusal, quote
from fedjob_protocol.host_api import (
    CountRequest,
    Counts,
    HostEvaluateTask,
    HostEvaluations,
    HostSurveyTask,
    HostTask,
    Summaries,
)
from fedjob_protocol.http_application import (
    ROUND,
    Status,
    answer,
    described,
    parameter,
    read_message,
    round_of,
    wait_seconds,
)
from fedjob_protocol.process import EXIT_FATAL, exit_now

WAIT: Final = parameter("wait", "query", "Seconds after which the answer has the clients that are done, at most 60.")

host_router = APIRouter(tags=["host"])

_log = logging.getLogger(__name__)


def _host(request: Request) -> Host:
    host: Host = request.app.state.service
    return host


@host_router.post(routes.HOST_TRAIN_PATH, **described(TaskView, takes=HostTask, parameters=[ROUND]))
async def train(request: Request) -> Response:
    """Train some clients and upload their updates. Posting the task again returns its state, or redirects it."""
    host, round_number, task = _host(request), round_of(request), await read_message(request, HostTask)
    refuse_plain(request)
    host.check(task.job_uid, task.seeds)
    if round_number <= task.base.round:
        detail = f"round {round_number} cannot start from the model of round {task.base.round}"
        raise Refusal(ErrorCode.WRONG_BASE, detail)
    return answer(host.tasks.post(round_number, task))


@host_router.post(routes.INIT_PATH, **described(TaskView, takes=InitTask))
async def init(request: Request) -> Response:
    """Let the first client create the initial model, and upload it as round 0."""
    host, task = _host(request), await read_message(request, InitTask)
    check_init(request)
    host.check(task.job_uid)
    return answer(host.tasks.post(0, task))


@host_router.get(routes.ROUND_PATH, **described(TaskView, parameters=[ROUND]))
async def read_task(request: Request) -> Response:
    """Return the state of a round's task; `trainings` counts those of all clients."""
    return answer(_host(request).tasks.view(round_of(request)))


@host_router.post(routes.HOST_COUNTS_PATH, **described(Counts, takes=CountRequest, parameters=[WAIT]))
async def count(request: Request) -> Response:
    """Count the training examples of some clients."""
    host, asked = _host(request), await read_message(request, CountRequest)
    host.check(asked.job_uid, asked.clients)
    return answer(Counts(clients=await host.count(asked, wait_seconds(request))))


@host_router.post(routes.HOST_EVALUATE_PATH, **described(HostEvaluations, takes=HostEvaluateTask, parameters=[WAIT]))
async def evaluate(request: Request) -> Response:
    """Evaluate a committed model at some clients."""
    host, task = _host(request), await read_message(request, HostEvaluateTask)
    refuse_plain(request)
    host.check(task.job_uid, task.clients)
    return answer(HostEvaluations(clients=await host.evaluate(task, wait_seconds(request))))


@host_router.post(routes.HOST_SURVEY_PATH, **described(Summaries, takes=HostSurveyTask, parameters=[WAIT]))
async def survey(request: Request) -> Response:
    """Summarise the tables of some clients."""
    host, task = _host(request), await read_message(request, HostSurveyTask)
    refuse_plain(request, is_survey=True)
    host.check(task.job_uid, task.clients)
    return answer(Summaries(clients=await host.survey(task, wait_seconds(request))))


@host_router.get(routes.INFO_PATH, **described(ClientInfo))
async def info(request: Request) -> Response:
    """Describe the first client."""
    return answer(_host(request).loaded.info)


@host_router.post(routes.DISMISSAL_PATH, **described(ClientInfo, takes=Dismissal))
async def dismiss(request: Request) -> Response:
    """Notify the host that its job has ended. It exits with code 1."""
    notice = await read_message(request, Dismissal)
    _log.info("the job is finished: %s: %s", quote(notice.reason), quote(notice.message))
    response = await info(request)
    response.background = BackgroundTask(exit_now, EXIT_FATAL)
    return response


@host_router.get(routes.HEALTH_PATH, **described(Status))
async def health(request: Request) -> Response:
    """Return status, version, job and the number of clients."""
    loaded = _host(request).loaded
    identity = {"index": loaded.config.index, "clients": loaded.config.hosts, "job": loaded.config.job_name}
    return JSONResponse({"status": "ok", "backend": loaded.info.backend, **identity, "version": routes.__version__})


@host_router.get(routes.READY_PATH, **described(Status))
async def ready(_request: Request) -> Response:
    """Return success: the host serves only after its first client is loaded."""
    return JSONResponse({"status": "ready"})
