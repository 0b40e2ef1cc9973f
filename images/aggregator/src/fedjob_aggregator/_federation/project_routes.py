"""The routes for projects at a federation's hub.

Researchers read projects and ask for analyses on the public port, and the coordinator does the same on the
coordinator's port. Only that port changes researchers and projects, and has the queue of requests for the runner, which
starts their jobs.
"""

from collections.abc import Callable
from typing import Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import FileResponse, Response

from fedjob_aggregator._federation import admin_routes, site_routes
from fedjob_aggregator._federation.descriptions import BYTES, FILE, POLL, PROJECT, described_without_json
from fedjob_aggregator._federation.logins import authenticate
from fedjob_aggregator._federation.project_service import ProjectService
from fedjob_aggregator._federation.rates import RateLimit
from fedjob_aggregator._federation.request_service import RequestService
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.project_api import (
    MAX_REQUEST_BYTES,
    ProjectList,
    ProjectView,
    RequestFailure,
    RequestList,
    RequestQueue,
    RequestView,
    Submission,
)
from fedjob_protocol._federation.projects import COORDINATOR, Proposal
from fedjob_protocol._federation.site_api import Join, Login, ResearcherInvitation, Session
from fedjob_protocol._http.application import answer, described, parameter, read_message, wait_seconds, while_connected

_REQUEST: Final = parameter("request", "path", "Id of the request.", kind="string")
_RESEARCHER: Final = parameter("researcher", "path", "Name of the researcher.", kind="string")


def researcher_routes(requests: RequestService) -> APIRouter:
    """Return the routes of researchers, for the public port."""
    router = APIRouter(tags=[site_routes.OPENAPI_SECTION])
    state = requests.projects.state
    by_address = RateLimit(state.timing.clock)
    by_name = RateLimit(state.timing.clock)

    def caller_of(request: Request) -> str:
        name = authenticate(state.store.researchers, request.headers.get(routes.SITE_HEADER, ""))
        by_name.count(name)
        return name

    @router.post(routes.RESEARCHER_JOIN_PATH, **described_without_json(None, takes=Join))
    async def join_as_researcher(request: Request) -> Response:
        """Register a researcher's key with their invitation. The field `site` has the researcher's name."""
        requests.projects.join(await site_routes.read_before_login(request, Join, by_address))
        return Response(status_code=204)

    @router.post(routes.RESEARCHER_LOGIN_PATH, **described(Session, takes=Login))
    async def login_as_researcher(request: Request) -> Response:
        """Return a researcher's credential for the header `Fedjob-Site`. It opens none of the sites' routes."""
        login = await site_routes.read_before_login(request, Login, by_address)
        remedy = "use the machine of the latest login"
        return answer(state.logins.login(login, state.keyring.identity, state.store.researchers, remedy))

    _add_analysis_routes(router, requests, caller_of, routes.researcher_path)
    return router


def coordinator_routes(requests: RequestService) -> APIRouter:
    """Return the routes for projects on the coordinator's port."""
    router = APIRouter(tags=[admin_routes.OPENAPI_SECTION])

    @router.get(routes.QUEUE_PATH, **described(RequestQueue, parameters=POLL))
    async def get_queue(request: Request) -> Response:
        """Return the requests that are to have a job."""
        queue = requests.changed(requests.queue, request.query_params.get("seen"), wait_seconds(request))
        return answer(await while_connected(request, queue))

    @router.put(
        routes.REQUEST_FAILURE_PATH, **described_without_json(None, takes=RequestFailure, parameters=[_REQUEST])
    )
    async def fail_request(request: Request) -> Response:
        """End a request whose job cannot run, unless it has ended."""
        requests.fail(request.path_params["request"], await read_message(request, RequestFailure))
        return Response(status_code=204)

    _add_management_routes(router, requests.projects)
    _add_analysis_routes(router, requests, lambda _: COORDINATOR, lambda path: path)
    return router


def _add_management_routes(router: APIRouter, projects: ProjectService) -> None:
    @router.post(routes.RESEARCHER_INVITATION_PATH, **described(ResearcherInvitation, parameters=[_RESEARCHER]))
    async def invite_researcher(request: Request) -> Response:
        """Return a researcher's invitation, which replaces an unused one."""
        return answer(projects.invite(admin_routes.label_in_path(request, "researcher")))

    @router.delete(routes.RESEARCHER_PATH, **described_without_json(None, parameters=[_RESEARCHER]))
    async def remove_researcher(request: Request) -> Response:
        """Remove a researcher from the federation and all its projects."""
        projects.remove(admin_routes.label_in_path(request, "researcher"))
        return Response(status_code=204)

    @router.post(routes.PROJECTS_PATH, **described(ProjectView, takes=Proposal))
    async def propose(request: Request) -> Response:
        """Add a project, or amend the one of that name. A repetition changes nothing."""
        proposal = await read_message(request, Proposal)
        projects.propose(proposal)
        return answer(projects.view(proposal.name, COORDINATOR))

    @router.delete(routes.PROJECT_PATH, **described_without_json(None, parameters=[PROJECT]))
    async def end_project(request: Request) -> Response:
        """End a project for good. Its reports remain."""
        projects.end(request.path_params["project"])
        return Response(status_code=204)


def _add_analysis_routes(
    router: APIRouter, requests: RequestService, caller_of: Callable[[Request], str], at: Callable[[str], str]
) -> None:
    """Add the routes that both ports have; ``at`` gives their paths on this one."""

    def addressed(request: Request) -> tuple[str, str, str]:
        return request.path_params["project"], caller_of(request), request.path_params["request"]

    @router.get(at(routes.PROJECTS_PATH), **described(ProjectList))
    async def list_projects(request: Request) -> Response:
        """Return the caller's projects."""
        return answer(requests.projects.listing(caller_of(request)))

    @router.get(at(routes.PROJECT_PATH), **described(ProjectView, parameters=[PROJECT]))
    async def get_project(request: Request) -> Response:
        """Return a project, with its catalogue and the decisions of its sites."""
        return answer(requests.projects.view(request.path_params["project"], caller_of(request)))

    @router.post(at(routes.REQUESTS_PATH), **described(RequestView, takes=Submission, parameters=[PROJECT]))
    async def submit(request: Request) -> Response:
        """Ask for an analysis."""
        caller = caller_of(request)
        submission = await read_message(request, Submission, limit=MAX_REQUEST_BYTES)
        return answer(requests.submit(request.path_params["project"], caller, submission))

    @router.get(at(routes.REQUESTS_PATH), **described(RequestList, parameters=[PROJECT]))
    async def list_requests(request: Request) -> Response:
        """Return the analyses of a project."""
        return answer(requests.listing(request.path_params["project"], caller_of(request)))

    @router.get(at(routes.REQUEST_PATH), **described(RequestView, parameters=[PROJECT, _REQUEST, *POLL]))
    async def get_request(request: Request) -> Response:
        """Return the state of an analysis, and for whom it waits."""
        address = addressed(request)
        seen = request.query_params.get("seen")
        view = requests.changed(lambda: requests.view(*address), seen, wait_seconds(request))
        return answer(await while_connected(request, view))

    @router.delete(at(routes.REQUEST_PATH), **described_without_json(None, parameters=[PROJECT, _REQUEST]))
    async def cancel(request: Request) -> Response:
        """Cancel an analysis, unless it has ended."""
        requests.cancel(*addressed(request))
        return Response(status_code=204)

    @router.get(at(routes.REQUEST_FILE_PATH), **described_without_json(BYTES, parameters=[PROJECT, _REQUEST, FILE]))
    async def get_result(request: Request) -> Response:
        """Return a file that the analysis lists."""
        path = requests.file(*addressed(request), request.path_params["file"])
        return FileResponse(path, headers={"Cache-Control": "no-store"}, media_type="application/octet-stream")
