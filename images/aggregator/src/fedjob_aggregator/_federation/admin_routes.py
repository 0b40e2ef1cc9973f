"""The routes on which a federation's coordinator manages its hub.

The ``fedjob`` command invites and removes sites here, and the operator announces jobs. Sites use another port. Each
route parses its request, and leaves the decision to `AdminService`. `described` documents a route in OpenAPI, and
`described_without_json` one whose answer is a file or, with ``None``, empty.
"""

from typing import Final, TypeVar

from fastapi import APIRouter
from pydantic import TypeAdapter, ValidationError
from starlette.requests import Request
from starlette.responses import Response

from fedjob_aggregator._federation.admin_service import AdminService
from fedjob_aggregator._federation.descriptions import BYTES, FILE, JOB, POLL, described_without_json
from fedjob_aggregator._federation.files import receive
from fedjob_aggregator._federation.settings import NAME_RULE
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.admin_api import Announcement, FederationView, JobView, Members
from fedjob_protocol._federation.catalogue import Catalogue
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._federation.names import Label
from fedjob_protocol._federation.site_api import Invitation
from fedjob_protocol._http.application import answer, described, parameter, read_message, wait_seconds, while_connected
from fedjob_protocol.wire import Identifier

OPENAPI_SECTION: Final = "coordinator's port"
_LABEL: Final = TypeAdapter[str](Label)
_UID: Final = TypeAdapter[str](Identifier)
_FILE: Final = TypeAdapter(JobFile)

T = TypeVar("T")


def federation_routes(service: AdminService) -> APIRouter:
    """Return the routes that manage sites and keys."""
    router = APIRouter(tags=[OPENAPI_SECTION])
    site = parameter("site", "path", "Name of the site.", kind="string")

    @router.get(routes.FEDERATION_PATH, **described(FederationView))
    async def get_federation(_request: Request) -> Response:
        """Return the sites and jobs. Every route of this port needs the header `Fedjob-Token`."""
        return answer(service.view())

    @router.get(routes.CATALOGUE_PATH, **described(Catalogue))
    async def get_catalogue(_request: Request) -> Response:
        """Return the offers of the sites."""
        return answer(service.catalogue())

    @router.put(routes.SITES_PATH, **described(FederationView, takes=Members))
    async def set_sites(request: Request) -> Response:
        """List these sites, and remove all others."""
        listed = await read_message(request, Members)
        service.keep_only(listed.names)
        return answer(service.view())

    @router.delete(routes.SITE_PATH, **described(FederationView, parameters=[site]))
    async def remove_site(request: Request) -> Response:
        """Remove a site, with its key, invitation and offer."""
        service.remove(label_in_path(request, "site"))
        return answer(service.view())

    @router.post(routes.INVITATION_PATH, **described(Invitation, parameters=[site]))
    async def invite(request: Request) -> Response:
        """List a site and return its invitation, which replaces an unused one."""
        return answer(service.invite(label_in_path(request, "site")))

    @router.put(routes.INVITATION_PATH, **described(Invitation, parameters=[site]))
    async def current_invitation(request: Request) -> Response:
        """Return a listed site's unused invitation. A site without one gets one, unless it has joined or left."""
        return answer(service.current_invitation(label_in_path(request, "site")))

    @router.post(routes.AUTHORITY_PATH, **described(FederationView))
    async def rotate(_request: Request) -> Response:
        """Replace the hub's key and authority. The old ones sign the new ones."""
        service.rotate()
        return answer(service.view())

    return router


def job_routes(service: AdminService) -> APIRouter:
    """Return the routes by which an operator announces its jobs."""
    router = APIRouter(tags=[OPENAPI_SECTION])
    drop_state = parameter(routes.DROP_STATE, "query", "Whether the sites delete their state of it.", kind="boolean")

    @router.put(routes.JOB_PATH, **described(JobView, takes=Announcement, parameters=[JOB, *POLL]))
    async def announce(request: Request) -> Response:
        """Announce a job or renew its lease, and return the decisions of its sites."""
        uid = _path_parameter(request, "job", _UID, "use its metadata.uid")
        announcement = await read_message(request, Announcement)
        tag = request.query_params.get("seen")
        next_view = service.announce(uid, announcement, tag, wait_seconds(request))
        return answer(await while_connected(request, next_view))

    @router.delete(routes.JOB_PATH, **described_without_json(None, parameters=[JOB, drop_state]))
    async def delete_job(request: Request) -> Response:
        """Forget a job. Its sites can still fetch its results, or learn that it has failed."""
        service.delete(request.path_params["job"], drops_state=request.query_params.get(routes.DROP_STATE) == "true")
        return Response(status_code=204)

    @router.put(routes.FILE_PATH, **described(JobView, body={"content": BYTES}, parameters=[JOB, FILE]))
    async def put_file(request: Request) -> Response:
        """Store a file for the sites of an announced job."""
        uid = request.path_params["job"]
        name = _path_parameter(request, "file", _FILE, f"use one of {', '.join(JobFile)}")
        await receive(service.state, uid, name, request.stream())
        return answer(service.job(uid))

    return router


def label_in_path(request: Request, name: str) -> str:
    """Return the name of a site or researcher in a request's path, or raise `Refusal`."""
    return _path_parameter(request, name, _LABEL, NAME_RULE)


def _path_parameter(request: Request, name: str, kind: TypeAdapter[T], remedy: str) -> T:
    text = request.path_params[name]
    try:
        return kind.validate_python(text)
    except ValidationError:
        raise Refusal(ErrorCode.BAD_REQUEST, f"{quote(text)} cannot name a {name}; {remedy}") from None
