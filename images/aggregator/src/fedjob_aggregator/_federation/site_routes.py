"""The routes on which sites reach a federation's hub.

A site's agent joins, logs in, publishes its offer of data, polls for jobs, and fetches their files. This port is
public, so the routes that precede a login are kept apart. The traffic of running jobs is forwarded, and has no routes
here. `described` and `described_without_json` only add to the OpenAPI document.
"""

from typing import Final, TypeVar

from fastapi import APIRouter
from pydantic import BaseModel
from starlette.requests import Request
from starlette.responses import FileResponse, Response

from fedjob_aggregator._federation.descriptions import BYTES, FILE, JOB, PROJECT, described_without_json
from fedjob_aggregator._federation.rates import RateLimit
from fedjob_aggregator._federation.site_service import SiteService
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import DIGEST_HEADER, LENGTH_HEADER, REGISTER_PATH
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.keys import KeyList, Succession
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.site_api import AgentPoll, Challenge, ChallengeRequest, Join, Login, Notice, Session
from fedjob_protocol._http.application import answer, described, parameter, read_message, wait_seconds, while_connected
from fedjob_protocol._messages.registration import POLL_SECONDS

MAX_LOGIN_BYTES: Final = 4 << 10
MAX_AGENT_BYTES: Final = 1 << 20
OPENAPI_SECTION: Final = "public port"

M = TypeVar("M", bound=BaseModel)


async def read_before_login(request: Request, kind: type[M], rate: RateLimit) -> M:
    """Parse the body of an unknown caller, within the limits of size and rate."""
    rate.count(request.client.host if request.client else "")
    return await read_message(request, kind, limit=MAX_LOGIN_BYTES)


def login_routes(service: SiteService) -> APIRouter:
    """Return the routes whose bodies are read before the caller is known."""
    router = APIRouter(tags=[OPENAPI_SECTION])
    state = service.state
    logins = state.logins
    rate = RateLimit(state.timing.clock)

    async def read(request: Request, kind: type[M]) -> M:
        return await read_before_login(request, kind, rate)

    @router.post(routes.CHALLENGE_PATH, **described(Challenge, takes=ChallengeRequest))
    async def challenge(request: Request) -> Response:
        """Prove the hub's key, and return a challenge for one login."""
        nonce = (await read(request, ChallengeRequest)).nonce
        return answer(logins.challenge(state.keyring, nonce))

    @router.post(routes.JOIN_PATH, **described_without_json(None, takes=Join))
    async def join(request: Request) -> Response:
        """Register a site's key with its invitation."""
        service.join(await read(request, Join))
        return Response(status_code=204)

    @router.post(routes.LOGIN_PATH, **described(Session, takes=Login))
    async def login(request: Request) -> Response:
        """Return the credential for the header `Fedjob-Site`, which all further routes of this port need."""
        remedy = "use the --state-dir with which it has joined last"
        return answer(logins.login(await read(request, Login), state.keyring.identity, state.members, remedy))

    @router.put(routes.KEY_PATH, **described_without_json(None, takes=Succession))
    async def change_key(request: Request) -> Response:
        """Replace the site's key between its jobs. That ends its credential."""
        service.change_key(_credential(request), await read(request, Succession))
        return Response(status_code=204)

    @router.post(REGISTER_PATH, include_in_schema=False)
    @router.post("/client", include_in_schema=False)
    async def register(_request: Request) -> Response:
        # A client that takes the hub for an aggregator registers here.
        remedy = "run `fedjob-client join` with an invitation"
        raise Refusal(ErrorCode.FORBIDDEN, f"this is the hub of a federation; {remedy} from its coordinator")

    return router


def agent_routes(service: SiteService) -> APIRouter:
    """Return the routes of agents that have logged in."""
    router = APIRouter(tags=[OPENAPI_SECTION])
    state = service.state
    rate = RateLimit(service.state.timing.clock)
    wait = parameter("wait", "query", f"Seconds to wait for a new notice, at most {POLL_SECONDS:g}.")

    def authenticate_and_count(request: Request) -> str:
        site = service.site_of(_credential(request))
        rate.count(site)
        return site

    @router.put(routes.POLL_PATH, **described(Notice, takes=AgentPoll, parameters=[wait]))
    async def poll(request: Request) -> Response:
        """Record the site's state and decisions, and return its jobs."""
        authenticate_and_count(request)
        agent_poll = await read_message(request, AgentPoll, limit=MAX_AGENT_BYTES)
        seconds = wait_seconds(request, POLL_SECONDS)
        return answer(await while_connected(request, service.poll(_credential(request), agent_poll, seconds)))

    @router.delete(routes.POLL_PATH, **described_without_json(None))
    async def leave(request: Request) -> Response:
        """Leave the federation."""
        service.leave(_credential(request))
        return Response(status_code=204)

    @router.get(routes.KEYS_PATH, **described(KeyList))
    async def list_keys(request: Request) -> Response:
        """Return the newest list of keys."""
        authenticate_and_count(request)
        return answer(state.members.keys)

    @router.put(routes.OFFER_PATH, **described_without_json(None, takes=SiteOffer))
    async def publish_offer(request: Request) -> Response:
        """Replace the site's part of the catalogue."""
        authenticate_and_count(request)
        offer = await read_message(request, SiteOffer, limit=MAX_AGENT_BYTES)
        site = service.site_of(_credential(request))  # again: it may have been removed while the body arrived
        state.save_offer(site, offer)
        state.reconcile_jobs()
        return Response(status_code=204)

    @router.get(routes.SITE_ANALYSIS_PATH, **described(JobScope, parameters=[JOB]))
    async def get_analysis(request: Request) -> Response:
        """Return a job's analysis without its defaults."""
        site = authenticate_and_count(request)
        analysis = state.job(request.path_params["job"], site).analysis
        return Response(analysis.model_dump_json(by_alias=True, exclude_defaults=True), media_type="application/json")

    @router.get(routes.SITE_PROJECT_PATH, **described(Project, parameters=[PROJECT]))
    async def get_site_project(request: Request) -> Response:
        """Return the newest revision of a project that lists the site, without its defaults."""
        document = service.project(authenticate_and_count(request), request.path_params["project"])
        return Response(document.model_dump_json(by_alias=True, exclude_defaults=True), media_type="application/json")

    @router.get(routes.SITE_FILE_PATH, **described_without_json(BYTES, parameters=[JOB, FILE]))
    async def get_file(request: Request) -> Response:
        """Return a file that the site's notice lists, or the part in the header `Range`."""
        path, info = service.file(_credential(request), request.path_params["job"], request.path_params["file"])
        headers = {DIGEST_HEADER: info.digest, "ETag": f'"{info.digest}"', "Cache-Control": "no-store"}
        headers[LENGTH_HEADER] = str(info.size)
        return FileResponse(path, headers=headers, media_type="application/octet-stream")

    return router


def _credential(request: Request) -> str:
    return request.headers.get(routes.SITE_HEADER, "")
