"""Forward the requests of a job's members to its aggregator. Only listed routes and headers pass.

Sites can reach only the federation's hub. The hub keeps nothing of a transfer, so its restart costs only the ranges
that are on their way.
"""

import asyncio
import logging
import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Final

import aiohttp
from starlette.requests import Request
from starlette.types import Message, Receive, Scope, Send

from fedjob_aggregator._http.proxy import SILENCE_SECONDS, Forwarded, Upstreams, answering_refusals
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._federation.routes import MEMBERS_ROOT, SITE_HEADER

MAX_BODY_BYTES: Final = 1 << 20
"""Members send larger uploads in ranges."""
MAX_OPEN_REQUESTS: Final = 64
"""The limit for one member. It needs fewer than 20; the others are for connections that have died without a sign."""

_WORD: Final = "[A-Za-z0-9_-]{1,64}"
_ROUTES: Final = {
    "POST": [routes.REGISTER_PATH],
    "GET": [
        routes.MODEL_PATH,
        routes.MODEL_STATE_PATH,
        routes.MODEL_STEP_PATH,
        routes.MODEL_HALVES_PATH,
        routes.QUERY_PATH,
    ],
    "PUT": [
        routes.CLIENTS_PATH + r"(?:\?wait=[0-9.]{1,16})?",
        routes.ANSWER_PATH,
        routes.CLIENT_PULSE_PATH,
        routes.UPDATE_PATH,
        routes.FAILURE_PATH,
        routes.PARTY_READY_PATH,
        routes.MASKED_PATH,
        routes.QUERY_PATH,
    ],
}
_ROOT: Final = MEMBERS_ROOT.format(job="([A-Za-z0-9_][A-Za-z0-9._-]{0,62})")


def _pattern_of(paths: list[str]) -> re.Pattern[str]:
    """Return a pattern whose two groups are the job and the route. A placeholder such as ``{round}`` takes one word."""
    any_route = re.sub("{[a-z_]+}", _WORD, "|".join(paths))
    return re.compile(f"{_ROOT}({any_route})")


_TARGETS: Final = {method: _pattern_of(paths) for method, paths in _ROUTES.items()}
"""Patterns of path and query as they were sent. No route has a dot or a percent sign, so none is ambiguous."""
_REQUEST_HEADERS: Final = re.compile("fedjob-(?!site$|peer$)[a-z-]+|content-(type|length|encoding)|(if-)?range")
"""Two of our headers stay behind: ``Fedjob-Site`` has the pass, and only aggregators may set ``Fedjob-Peer``."""
_ANSWER_HEADERS: Final = re.compile(b"fedjob-[a-z-]+|content-(type|length|range)|accept-ranges|etag")

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Passage:
    """The way of one member to the aggregator of its job."""

    url: str
    authority: str | None
    """The CA certificate that verifies the pod at `url`, if the job has TLS."""
    token: str = field(repr=False)
    """The token that the hub adds when the member registers with the aggregator."""


class Forwarder:
    """The application for all paths below ``/jobs/``.

    Args:
        admit: Returns the passage for a job's id and a member's pass, or raises `Refusal`. It is asked again for each
            block of an answer, so a site that is removed gets nothing more.
    """

    def __init__(self, admit: Callable[[str, str], Passage]) -> None:
        self._admit = admit
        self._upstreams: Upstreams | None = None
        self._open: Counter[str] = Counter()

    async def close(self) -> None:
        """Close the connections to aggregators."""
        if self._upstreams is not None:
            await self._upstreams.close()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Forward a request, or refuse it."""
        request = Request(scope, receive)
        try:
            async with answering_refusals(request, send) as answer:
                job, target = _target(scope)
                member_pass = _pass_of(request)
                admit = partial(self._admit, job, member_pass)
                passage = admit()
                with self._counted(member_pass):
                    await self._forward(request, passage, target, partial(_send_if_admitted, answer, admit))
        except (aiohttp.ClientError, TimeoutError) as error:  # the server closes the connection; the member resumes
            _log.info("the answer to %s broke off: %r", quote(scope["path"]), error)

    @contextmanager
    def _counted(self, member_pass: str) -> Iterator[None]:
        if self._open[member_pass] >= MAX_OPEN_REQUESTS:
            raise Refusal(ErrorCode.UNAVAILABLE, f"this member has {MAX_OPEN_REQUESTS} open requests; try again")
        self._open[member_pass] += 1
        try:
            yield
        finally:
            self._open[member_pass] -= 1
            if not self._open[member_pass]:
                del self._open[member_pass]

    async def _forward(self, request: Request, passage: Passage, target: str, send: Send) -> None:
        if (length := int(request.headers.get("Content-Length", "0"))) > MAX_BODY_BYTES:
            raise Refusal(ErrorCode.TOO_LARGE, f"the body has {length} bytes, the hub's limit is {MAX_BODY_BYTES}")
        headers = {name: value for name, value in request.headers.items() if _REQUEST_HEADERS.fullmatch(name)}
        if target == routes.REGISTER_PATH:
            headers[routes.TOKEN_HEADER.lower()] = passage.token
        self._upstreams = self._upstreams or Upstreams()
        url = passage.url.rstrip("/") + target
        name = "the job's aggregator"
        forwarded = partial(Forwarded, request.method, url, headers, authority=passage.authority, name=name)
        await self._upstreams.pass_on(request, forwarded, send)


async def _send_if_admitted(send: Send, admit: Callable[[], Passage], message: Message) -> None:
    """Pass a part of an answer on, or raise `Refusal` if its member is no longer admitted."""
    is_start = message["type"] == "http.response.start"
    if is_start or message["body"]:
        admit()
    if is_start:
        if HTTPStatus.MULTIPLE_CHOICES <= message["status"] < HTTPStatus.BAD_REQUEST:
            raise Refusal(ErrorCode.UNAVAILABLE, "the address of the job's aggregator answers with a redirect")
        message["headers"] = [(name, value) for name, value in message["headers"] if _ANSWER_HEADERS.fullmatch(name)]
    async with asyncio.timeout(SILENCE_SECONDS):
        await send(message)


def _target(scope: Scope) -> tuple[str, str]:
    """Return the job of a request, and its path and query at the aggregator."""
    query = scope["query_string"]
    pattern = _TARGETS.get(scope["method"])
    asked = scope["raw_path"].decode("latin-1")
    if query:
        asked += "?" + query.decode("latin-1")
    if pattern is None or (match := pattern.fullmatch(asked)) is None:
        raise Refusal(ErrorCode.NOT_FOUND, f"{scope['method']} {quote(asked)} is not a route of members")
    return match[1], match[2]


def _pass_of(request: Request) -> str:
    if member_pass := request.headers.get(SITE_HEADER):
        return member_pass
    remedy = "ask the coordinator for an invitation, and run `fedjob-client join`"
    raise Refusal(ErrorCode.BAD_TOKEN, f"this is the hub of a federation, and {SITE_HEADER} is missing: {remedy}")
