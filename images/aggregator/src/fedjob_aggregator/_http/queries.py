"""The routes of the queries within a round.

The response to an answer is the next query, so each query costs a party one request.

A party's message number 0 *joins* the round, and message n answers query n. The service's desk collects the answers.
"""

from http import HTTPStatus
from typing import Any, Final

from fastapi import APIRouter
from pydantic import ValidationError
from starlette.requests import Request
from starlette.responses import Response

from fedjob_aggregator._http.ranged_upload import serve_upload
from fedjob_aggregator._http.v1 import MAX_CLIENT, UPLOAD_HEADERS, parse_headers
from fedjob_aggregator._rounds.admission import Sender, TaskReference
from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._uploads.reception import RequestBody, UploadHeaders
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import (
    ROUND,
    describe,
    described,
    parameter,
    read_message,
    round_of,
    whole_number,
)
from fedjob_protocol._messages.query_api import (
    ANSWER_MEDIA_TYPE,
    HOLD_SECONDS,
    POLL_SECONDS,
    QUERY_MEDIA_TYPE,
    SESSION_HEADER,
    Joining,
    QuerySession,
)
from fedjob_protocol._privacy.credentials import named_range
from fedjob_protocol._steps.queries import MAX_QUERIES

_BYTES: Final = {"schema": {"type": "string", "format": "binary"}}
_SESSION_HEADERS: Final = {field: f"fedjob-{field.replace('_', '-')}".encode() for field in QuerySession.model_fields}
_CONTENT_HEADERS: Final = frozenset({"digest", "examples", "training"})
"""The headers that describe an upload's content, and so are not part of every request here."""
_PARAMETERS: Final = [
    ROUND,
    parameter("clients", "path", "Index of the client, or the range of a host, such as `250-499`.", kind="string"),
    parameter("number", "path", "0 for the joining, otherwise the number of the query."),
    parameter(SESSION_HEADER, "header", "64 random hexadecimal digits per attempt.", required=True, kind="string"),
    *(header for header in UPLOAD_HEADERS if header["name"].removeprefix("fedjob-") not in _CONTENT_HEADERS),
]


def query_routes(service: Service) -> APIRouter:
    """Return the routes of parties."""
    router = APIRouter(tags=["v1"])
    desk = service.queries

    async def following(sender: Sender, number: int, seconds: float) -> Response:
        """Wait for the query after message ``number``; answer without content if it does not come in time."""
        if (query := await desk.following(sender, number, seconds)) is None:
            return Response(status_code=HTTPStatus.NO_CONTENT)
        return Response(query.data, headers={routes.DIGEST_HEADER: query.digest}, media_type=QUERY_MEDIA_TYPE)

    @router.put(routes.QUERY_PATH, **_described(has_body=True))
    async def answer_query(request: Request) -> Response:
        """Join, or answer a query with the headers of an upload; return the next query. A repetition does not count."""
        service.check_leads()
        sender, number = _sender_and_number(request)
        if number == 0:
            desk.join(sender, await read_message(request, Joining))
            return await following(sender, number, HOLD_SECONDS)

        async def take(headers: UploadHeaders, body: RequestBody) -> Response:
            await desk.answer(sender, number, headers, body)
            if body.ranged:  # the party asks for the next query with GET
                return Response(status_code=HTTPStatus.NO_CONTENT)
            return await following(sender, number, HOLD_SECONDS)

        return await serve_upload(request, parse_headers(request.headers), take)

    @router.get(routes.QUERY_PATH, **_described(has_body=False))
    async def await_query(request: Request) -> Response:
        """Return the query that follows a message."""
        service.check_leads()
        sender, number = _sender_and_number(request)
        return await following(sender, number, POLL_SECONDS)

    return router


def _sender_and_number(request: Request) -> tuple[Sender, int]:
    name = request.path_params["clients"]
    headers = dict(request.headers.raw)
    clients = named_range(name)  # such as 250-499
    if not clients:
        index = whole_number(name, "the client", MAX_CLIENT)
        clients = range(index, index + 1)
    try:
        session = QuerySession.model_validate(
            {field: headers.get(header) for field, header in _SESSION_HEADERS.items()}
        )
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, describe(error)) from None
    reference = TaskReference(
        job_uid=session.job_uid, term=session.term, attempt=session.attempt, boot_id=session.boot_id
    )
    sender = Sender(round=round_of(request), reference=reference, clients=clients, session=session.session)
    return sender, whole_number(request.path_params["number"], "the query", MAX_QUERIES)


def _described(*, has_body: bool) -> dict[str, Any]:
    """Return the options that describe a route in the OpenAPI document."""
    options = described(None, takes=Joining if has_body else None, parameters=_PARAMETERS)
    extra = options["openapi_extra"]
    extra["responses"]["200"] = {"description": "The next query", "content": {QUERY_MEDIA_TYPE: _BYTES}}
    extra["responses"]["204"] = {"description": "The message has arrived; ask for the next query with GET"}
    if has_body:
        extra["requestBody"]["content"][ANSWER_MEDIA_TYPE] = _BYTES
    return options
