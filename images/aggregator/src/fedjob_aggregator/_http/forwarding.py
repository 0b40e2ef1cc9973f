"""Forward the requests of members to the leader, so that they can use the address of any aggregator.

A job may have several aggregators, of which only the leader runs rounds. A member is outside the cluster, and cannot
choose among them.
"""

from collections.abc import Callable
from functools import partial

from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from fedjob_aggregator._http.proxy import Forwarded, Upstreams, answering_refusals, kept_headers
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import PEER_HEADER, REGISTER_PATH, TOKEN_HEADER
from fedjob_protocol._privacy.credentials import PEER, credential, holder_of, member_boot_id


class Forwarding:
    """The application of one of several aggregators.

    Args:
        app: The application.
        key: Key of the members' credentials.
        leader_url: Returns the leader's URL; empty if this aggregator leads, ``None`` if there is no leader.
        authority: Certificate of the job's authority, if it has TLS.
    """

    def __init__(
        self, app: ASGIApp, key: str | None, leader_url: Callable[[], str | None], authority: str | None = None
    ) -> None:
        self._app = app
        self._key = key
        self._leader_url = leader_url
        self._authority = authority
        self._upstreams: Upstreams | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request, or forward it to the leader."""
        url = self._leader_url()
        is_leader = url == ""
        if is_leader or not self._is_of_member(scope):
            await self._app(scope, receive, send)
            return
        request = Request(scope, receive)
        async with answering_refusals(request, send) as answer:
            await self._forward(url, request, answer)

    def _is_of_member(self, scope: Scope) -> bool:
        """Return whether a request is a registration, or has a valid credential whose holder is a member."""
        if scope["type"] != "http":
            return False
        if scope["path"] == REGISTER_PATH:
            return bool(scope["method"] == "POST")
        holder = holder_of(self._key, Headers(scope=scope).get(TOKEN_HEADER, "")) if self._key else None
        return holder is not None and member_boot_id(holder) is not None

    async def _forward(self, url: str | None, request: Request, send: Send) -> None:
        """Send a request to the leader, and its answer to the member."""
        if url is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "the job has no leader now; try again")
        self._upstreams = self._upstreams or Upstreams()
        headers = [(name.decode(), value.decode("latin-1")) for name, value in kept_headers(request.headers.raw)]
        if self._key is not None and request.client is not None:
            # The leader limits registrations per address, so it is told the member's, in a form that it can verify.
            headers.append((PEER_HEADER, credential(self._key, PEER + request.client.host)))
        target = f"{url}{request.url.path}?{request.url.query}"
        forwarded = partial(Forwarded, request.method, target, headers, authority=self._authority, name="the leader")
        await self._upstreams.pass_on(request, forwarded, send)
