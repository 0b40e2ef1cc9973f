"""Registration of members, the operator's requests to them, and the replacement of clients.

A member registers, polls for the operator's requests, and posts its answers on these routes. `described` only adds to
the OpenAPI document.
"""

import re
import secrets
from http import HTTPStatus
from typing import Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_aggregator._http.v1 import CLIENT, client_of
from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._sessions import TrainingDesk
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import (
    ANSWER_PATH,
    BOOT_HEADER,
    CLIENT_PATH,
    CLIENT_PULSE_PATH,
    CLIENTS_PATH,
    MEMBER_PATH,
    PROTOCOL_HEADER,
    REGISTER_PATH,
    TOKEN_HEADER,
    VERSION_HEADER,
    protocol_mismatch,
)
from fedjob_protocol._http.application import (
    answer,
    described,
    parameter,
    read_body,
    read_message,
    wait_seconds,
    while_connected,
    whole_number,
)
from fedjob_protocol._http.server import check_same_origin
from fedjob_protocol._messages.registration import (
    POLL_SECONDS,
    ExternalGroups,
    MemberAnswer,
    MemberRequest,
    Poll,
    PollAnswer,
    RegisteredAnswer,
    RegisterRequest,
    body_limit,
)
from fedjob_protocol._transfer.upload import PIECE_BYTES
from fedjob_protocol.aggregator_api import ClientReplacements, ReplacedClients

MAX_REGISTRATION_BYTES: Final = 16 << 10
MAX_ANSWER_BYTES: Final = 1 << 20
MAX_GENERATION: Final = 1_000_000
_RUN: Final = re.compile("[!-~]{1,253}")


def member_routes(service: Service, desk: TrainingDesk | None) -> APIRouter:
    """Return the routes of members. On a server of training sessions, ``desk`` tells their state."""
    router = APIRouter(tags=["clients"])
    registrations = service.registrations
    wait = parameter("wait", "query", f"Seconds to wait while there are no requests, at most {POLL_SECONDS:g}.")
    name = parameter("request", "path", "Id of the request.", kind="string")

    async def register(request: Request) -> Response:
        """Register a client; may be repeated. Send a required token in the header `Fedjob-Token`."""
        check_same_origin(request.headers)
        registered = await registrations.register(
            await read_message(request, RegisterRequest, limit=MAX_REGISTRATION_BYTES),
            peer=registrations.peer_of(request.headers, request.client.host if request.client else ""),
            shown=request.headers.get(TOKEN_HEADER),
            mismatch=protocol_mismatch(request.headers.get(PROTOCOL_HEADER), request.headers.get(VERSION_HEADER)),
        )
        if registered.client is not None:  # it has an index, and so may upload
            registered.piece_bytes = PIECE_BYTES
        return JSONResponse(registered.model_dump(exclude_none=True), 201)

    arguments = described(RegisteredAnswer, takes=RegisterRequest, status=201)
    router.post(REGISTER_PATH, name="register", **arguments)(register)
    router.post("/client", name="register_alias", **arguments)(register)

    @router.put(CLIENTS_PATH, **described(PollAnswer, takes=Poll, parameters=[wait]))
    async def poll(request: Request) -> Response:
        """Return the operator's requests to a member, which shows that it is alive."""
        message = await read_message(request, Poll)
        registrations.check_credential(message.boot_id, request.headers.get(TOKEN_HEADER, ""))
        seconds = wait_seconds(request, POLL_SECONDS)
        requests = await while_connected(request, registrations.requests(message, seconds=seconds))
        state = service.state
        newest = state.current or (state.last.record if state.last else None)
        poll_answer = PollAnswer(
            client=registrations.index_of(message.boot_id),
            round=newest.round if newest else None,
            connected=registrations.about_connected(),
            status=None if desk is None else str(desk.state),
            requests=requests,
        )
        return answer(poll_answer)

    @router.put(ANSWER_PATH, **described(None, takes=MemberAnswer, parameters=[name], status=204))
    async def take_answer(request: Request) -> Response:
        """Accept a member's answer to a request."""
        message = await read_message(request, MemberAnswer, limit=MAX_ANSWER_BYTES)
        registrations.check_credential(message.boot_id, request.headers.get(TOKEN_HEADER, ""))
        registrations.relay.answer(request.path_params["request"], message)
        return Response(status_code=204)

    return router


def clients_routes(service: Service) -> APIRouter:
    """Return the routes by which the operator manages clients, and that of their pulses."""
    router = APIRouter(tags=["v1"])
    generation = parameter("generation", "query", "Number of earlier replacements of this index; default 0.")
    path = parameter("path", "path", "Path of the member's API, such as `v1/info`.", kind="string")

    @router.get(CLIENTS_PATH, **described(ReplacedClients))
    async def list_clients(_request: Request) -> Response:
        """Return the requests to replace clients, the members, and whose pulse has stopped."""
        replaced = service.store.manifest.replaced
        registrations = service.registrations
        pulses = registrations.pulses.report() or None
        return answer(ReplacedClients(clients=replaced, members=registrations.members(), pulses=pulses))

    @router.put(CLIENT_PULSE_PATH, **described(None, parameters=[CLIENT], status=204))
    async def take_pulse(request: Request) -> Response:
        """Accept a client's sign of life. The header `Fedjob-Boot-Id` names its run."""
        run = request.headers.get(BOOT_HEADER, "")
        if not _RUN.fullmatch(run):
            raise Refusal(ErrorCode.BAD_REQUEST, f"{BOOT_HEADER} must have 1 to 253 printable characters")
        service.registrations.hear_pulse(client_of(request), run)
        return Response(status_code=204)

    @router.post(CLIENTS_PATH, **described(ReplacedClients, takes=ExternalGroups))
    async def allow_members(request: Request) -> Response:
        """Set the names of the members that may register; answer as `GET` does."""
        service.registrations.allow(await read_message(request, ExternalGroups))
        return await list_clients(request)

    @router.delete(CLIENT_PATH, **described(ClientReplacements, parameters=[CLIENT, generation]))
    async def replace_client(request: Request) -> Response:
        """Replace a client that will not return: another pod or process gets its index and data.

        The same request again changes nothing. To replace the replacement, pass its generation.
        """
        replaced_generation = whole_number(request.query_params.get("generation", "0"), "generation", MAX_GENERATION)
        return answer(await service.replace_client(client_of(request), replaced_generation))

    async def ask_member(request: Request) -> Response:
        """Forward a request to a member, and return its answer. The member fetches it with `PUT /v1/clients`."""
        query = request.url.query
        target = f"/{request.path_params['path']}{'?' if query else ''}{query}"
        passed = MemberRequest(
            id=secrets.token_hex(16),
            method=request.method,
            path=target,
            body=(await read_body(request, body_limit(target))).decode(),
        )
        boot_id = service.registrations.reachable(client_of(request))  # refuses if the member is lost
        asking = service.registrations.relay.ask(boot_id, passed)
        member_answer = await while_connected(request, asking)
        is_error = member_answer.status >= HTTPStatus.BAD_REQUEST
        status = member_answer.status if is_error else HTTPStatus.OK  # a status such as 204 would allow no body
        return Response(member_answer.body, status, media_type="application/json")

    for method in ("GET", "PUT", "POST"):
        route = f"{MEMBER_PATH}/{{path:path}}"
        arguments = described(None, parameters=[CLIENT, path])
        router.add_api_route(route, ask_member, methods=[method], name=f"{method.lower()}_member", **arguments)
    return router
