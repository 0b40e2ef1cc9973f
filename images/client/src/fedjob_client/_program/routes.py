"""The HTTP routes below ``/v1``, by which the operator gives a client its job and the job's steps.

Each route parses its message and calls the client's `Service`. A member, which the API's texts call an external client,
opens no port for them: it fetches the requests from its server, and calls them in memory.
"""

from fastapi import APIRouter
from starlette.background import BackgroundTask
from starlette.requests import Request
from starlette.responses import Response

from fedjob_client._program.service import Service
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import ROUND, answer, described, parameter, read_message, round_of, wait_seconds
from fedjob_protocol._messages.client_api import ClientInfo, Dismissal
from fedjob_protocol._messages.host_api import CountRequest, Counts
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._messages.pulse import PulseTarget
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol.config import ClientConfig

job_router = APIRouter(tags=["job"])

wait = parameter("wait", "query", "Seconds to wait for the end of the work, at most 60.")


@job_router.post(routes.STEP_PATH, **described(StepView, takes=StepTask, parameters=[wait]))
async def step(request: Request) -> Response:
    """Take a step of an algorithm. Posting it again returns its state, or delivers to a new destination."""
    task = await read_message(request, StepTask)
    return answer(await service_of(request).steps.answer(task, wait_seconds(request)))


@job_router.get(routes.ROUND_PATH, **described(StepView, parameters=[ROUND]))
async def read_task(request: Request) -> Response:
    """Return the state of a round's step."""
    return answer(service_of(request).steps.view(round_of(request)))


@job_router.post(routes.ROSTER_PATH, **described(PartyView, takes=RosterTask))
async def mask(request: Request) -> Response:
    """Check the other parties of a secure sum, and send the masked input."""
    task = await read_message(request, RosterTask)
    return answer(await service_of(request).steps.mask(task))


@job_router.post(routes.REVEAL_PATH, **described(PartyView, takes=RevealTask))
async def reveal(request: Request) -> Response:
    """Store the seal of a secure sum, and return the seed of the self mask."""
    task = await read_message(request, RevealTask)
    return answer(await service_of(request).steps.reveal(task))


@job_router.post(routes.HOST_COUNTS_PATH, **described(Counts, takes=CountRequest, parameters=[wait]))
async def count(request: Request) -> Response:
    """Count the training examples of some clients of a host."""
    service = service_of(request)
    asked = await read_message(request, CountRequest)
    if service.host is None:
        raise Refusal(ErrorCode.NOT_FOUND, f"this client is no host; {routes.INFO_PATH} has its examples")
    service.steps.check(asked.job_uid, asked.clients)
    return answer(Counts(clients=await service.host.count(service.steps, asked, wait_seconds(request))))


@job_router.get(routes.INFO_PATH, **described(ClientInfo))
async def info(request: Request) -> Response:
    """Describe this client, or the first one of a host: its job, identity and data."""
    return answer(service_of(request).info())


@job_router.put(routes.PULSE_PATH, **described(PulseTarget, takes=PulseTarget))
async def direct_pulse(request: Request) -> Response:
    """Tell a pod or a local process where to send its sign of life. A member sends it only to its own server."""
    service = service_of(request)
    target = await read_message(request, PulseTarget)
    if service.pulse is None or service.settings.config is None:
        raise Refusal(ErrorCode.FORBIDDEN, "only a client that got its job at its start takes an address for its pulse")
    service.pulse.direct([target.url], target.run, {routes.TOKEN_HEADER: service.settings.aggregator_token})
    return answer(target)


@job_router.put(routes.JOB_PATH, **described(ClientInfo, takes=ClientConfig))
async def take_job(request: Request) -> Response:
    """Give an external client its job and its index. Repeated requests are idempotent."""
    await service_of(request).take_job(await read_message(request, ClientConfig))
    return await info(request)


@job_router.post(routes.DISMISSAL_PATH, **described(ClientInfo, takes=Dismissal))
async def dismiss(request: Request) -> Response:
    """Notify a client that its job ended or continues without it. A pod or local process exits with code 1."""
    service = service_of(request)
    notice = await read_message(request, Dismissal)
    if not await service.dismiss(notice):
        return answer(service.info().model_copy(update={"is_fetching": True}))
    response = await info(request)
    is_pod_or_local_process = service.settings.config is not None  # it got its job at its start
    if is_pod_or_local_process and not notice.stays:
        response.background = BackgroundTask(exit_now, EXIT_FATAL)
    return response


def service_of(request: Request) -> Service:
    """Return the service that handles a request."""
    service: Service = request.app.state.service
    return service
