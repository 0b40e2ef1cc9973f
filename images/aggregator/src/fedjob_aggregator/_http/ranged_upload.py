"""Answer the requests of an upload in ranges, which `fedjob_protocol._transfer.upload` describes.

Each passes the same admission as a whole upload, so a range counts only for the attempt that is open. Ranges are joined
here and not at a federation's hub, so that sites without a hub gain too.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import TypeAlias

from starlette.requests import Request
from starlette.responses import Response

from fedjob_aggregator._http.server import BODY_EXTENSION
from fedjob_aggregator._uploads.partial import IncompleteError, Ranged
from fedjob_aggregator._uploads.reception import RequestBody, UploadHeaders
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import LENGTH_HEADER, OFFSET_HEADER
from fedjob_protocol._http.application import answer, read_body, whole_number

Take: TypeAlias = Callable[[UploadHeaders, RequestBody], Awaitable[Response]]
"""Admits, receives and adds an upload."""


def body_of(request: Request) -> RequestBody:
    """Return the ways to receive an upload's body: ``read`` it whole, or if it is large ``move`` it without copies."""
    large = request.scope.get("extensions", {}).get(BODY_EXTENSION)
    return RequestBody(read=partial(read_body, request), move=None if large is None else large["body"].into)


async def serve_upload(request: Request, headers: UploadHeaders, take: Take) -> Response:
    """Answer a whole upload, a range, or the question which bytes have arrived."""
    body = body_of(request)
    if LENGTH_HEADER not in request.headers:
        return await take(headers, body)
    length = whole_number(request.headers[LENGTH_HEADER], LENGTH_HEADER, 2**63)
    if length == 0:
        raise Refusal(ErrorCode.BAD_REQUEST, f"{LENGTH_HEADER} is 0; send an empty body whole")
    ranged = Ranged(name=(request.scope["path"], headers.digest), length=length)
    if OFFSET_HEADER in request.headers:
        begin = whole_number(request.headers[OFFSET_HEADER], OFFSET_HEADER, length - 1)
        size = whole_number(headers.length, "Content-Length", length - begin)
        if size == 0 or body.move is None:
            raise Refusal(ErrorCode.BAD_REQUEST, "a range needs a body, after the answer to the previous request")
        ranged = replace(ranged, span=(begin, begin + size), move=body.move)
    whole = headers.model_copy(update={"length": str(length), "transfer_encoding": None})
    try:
        return await take(whole, replace(body, ranged=ranged))
    except IncompleteError as incomplete:
        response = answer(incomplete.arrived)
        response.status_code = HTTPStatus.ACCEPTED
        return response
