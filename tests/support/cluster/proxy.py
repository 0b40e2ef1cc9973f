"""A plain HTTP proxy in front of an API server that records the operator's requests and injects faults."""

import asyncio
import json
import re
import socket
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import aiohttp
from aiohttp import web

from tests.support.background import Background
from tests.support.cluster.access import Access, path

Document = dict[str, Any]

VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
CALL = "call"
"""The verb of a call to a pod through the API server's proxy."""
_PATH = re.compile(
    r"^/(?:api/v1|apis/[^/]+/[^/]+)(?:/namespaces/(?P<namespace>[^/]+)(?=/[^/]))?"
    r"/(?P<resource>[^/]+)(?:/(?P<name>[^/]+))?(?:/(?P<sub>[^/]+))?$"
)
_POD = re.compile(
    r"^/api/v1/namespaces/(?P<namespace>[^/]+)/pods/(?:(?P<scheme>https):)?(?P<name>[^/:]+):(?P<port>\d+)"
    r"/proxy(?P<path>/.*)$"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """One request."""

    at: float
    """Monotonic time of the response, in seconds."""
    verb: str
    """As in RBAC; `CALL` for one that goes to a pod."""
    resource: str
    """Includes the subresource (``federatedjobs/status``). For pod calls, method and path (``PUT /v1/rounds/1``)."""
    namespace: str
    name: str
    dry_run: bool
    body: Any
    code: int
    version: str
    """``resourceVersion`` of the object that was answered."""
    nth: int = 0
    """Sequence number among the writes or among the calls to pods; 0 for reads."""

    @property
    def is_write(self) -> bool:
        """Return whether the request may have changed stored state."""
        return self.verb in VERBS.values() and not self.dry_run

    def __str__(self) -> str:
        return f"{self.verb} {self.resource} {self.name}".rstrip()


def is_watch(request: web.BaseRequest) -> bool:
    """Return whether a request starts a watch."""
    return request.query.get("watch") in ("1", "true")


def call_of(request: web.BaseRequest, body: bytes, code: int = 0, answer: bytes = b"") -> Call:
    """Describe a request and, if known, its response."""
    if pod := pod_of(request.path):
        verb, resource, parts = CALL, f"{request.method} {pod['path']}", pod
    else:
        found = _PATH.match(request.path)
        parts = found.groupdict() if found else {}
        verb = VERBS.get(request.method) or ("get" if parts.get("name") else "list")
        resource = parts.get("resource") or request.path
        resource += f"/{parts['sub']}" if parts.get("sub") else ""
    document = _json(body)
    name = parts.get("name") or (document.get("metadata", {}).get("name", "") if isinstance(document, dict) else "")
    return Call(
        at=time.monotonic(),
        verb="watch" if request.query.get("watch") else verb,
        resource=resource,
        namespace=parts.get("namespace") or "",
        name=name,
        dry_run=bool(request.query.get("dryRun")),
        body=document,
        code=code,
        version=_version(_json(answer)),
    )


def pod_of(path: str) -> dict[str, str] | None:
    """Namespace, name, port and path of a call to a pod through the API server; ``None`` for any other."""
    found = _POD.match(path)
    return found.groupdict() if found else None


def _version(document: Any) -> str:
    metadata = document.get("metadata") if isinstance(document, dict) else None
    return str(metadata.get("resourceVersion", "")) if isinstance(metadata, dict) else ""


def _json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except ValueError:
        return None


EXPIRED = {
    "kind": "Status",
    "apiVersion": "v1",
    "metadata": {},
    "status": "Failure",
    "message": "too old resource version: 1 (2)",
    "reason": "Expired",
    "code": 410,
}


class Streams:
    """Forwards, delays or drops watch events. Settings also apply to open watches."""

    def __init__(self) -> None:
        self.is_frozen = False
        """Keep the streams open but drop all events."""
        self.repeats = 1
        """Number of times each event is delivered."""
        self.lose_every = 0
        """Drop every n-th modification or deletion event of each kind; 0 drops none."""
        self._open = asyncio.Event()
        self._open.set()
        self._changes: dict[str, int] = {}

    def hold(self) -> None:
        """Buffer events instead of delivering them."""
        self._open.clear()

    def proceed(self) -> None:
        """Deliver the buffered events in order and resume."""
        self._open.set()

    async def passed_on(self, lines: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Apply the configured faults to the lines of a watch."""
        async for line in lines:
            await self._open.wait()
            for _ in range(0 if self.is_frozen or self._is_lost(line) else self.repeats):
                yield line

    def _is_lost(self, line: bytes) -> bool:
        if not self.lose_every:
            return False
        event = json.loads(line)
        if event["type"] not in ("MODIFIED", "DELETED"):
            return False
        kind = event["object"]["kind"]
        self._changes[kind] = self._changes.get(kind, 0) + 1
        return self._changes[kind] % self.lose_every == 0


HOP_BY_HOP = {"connection", "keep-alive", "transfer-encoding", "te", "trailer", "upgrade", "host", "content-length"}
TIMED = "leases"
"""Periodic writes, which get no sequence number."""
BUFFER_BYTES = 1 << 22
"""Longest line of a watch."""
SHUTDOWN_SECONDS = 0.1
LATE_TURNS = 5
"""Event loop iterations needed to finish accepting a connection."""

Spoil = Callable[[Call], int | None]
"""Called before a request is forwarded (with ``code`` 0). Returns a status to respond with instead, or ``None``."""
Hook = Callable[[Call], Awaitable[bool]]
"""Async hook for a request or response, which is dropped unless the hook returns true."""


async def let_pass(_: Call) -> bool:
    """Do nothing."""
    return True


@dataclass(frozen=True, slots=True)
class _Answer:
    status: int
    headers: dict[str, str]
    body: bytes

    def response(self) -> web.Response:
        return web.Response(body=self.body, status=self.status, headers=self.headers)


class Proxy:
    """The proxy.

    Args:
        access: The API server.
        background: The loop that it runs in.
    """

    def __init__(self, access: Access, background: Background) -> None:
        self.calls: list[Call] = []
        self.spoil: Spoil = lambda _: None
        self.retry_after_seconds: int | None = None
        """Retry-After value of injected error responses."""
        self.before: Hook = let_pass
        """Hook called before each request, except watches, is forwarded."""
        self.after: Hook = let_pass
        """Hook called before each response is returned."""
        self.streams = Streams()
        """Watch event streams."""
        self.refused = 0
        """Requests that the proxy answered with an injected error."""
        self.numbered: Counter[str] = Counter()
        """Counts of numbered requests: ``write`` and ``call``."""
        self.token: str | None = None
        """Used for requests without a token: kubectl does not send its token without TLS."""
        self._access = access
        self._background = background
        self._expire = 0
        self._expire_in_stream = 0
        self._watches: set[asyncio.Task[Any]] = set()
        self._asked: dict[str, dict[str, str]] = {}
        self._stale: dict[str, _Answer] = {}
        self._session: aiohttp.ClientSession | None = None
        self._runner: web.ServerRunner | None = None
        self._listener: socket.socket | None = None
        self._port = 0

    @property
    def url(self) -> str:
        """The proxy's URL."""
        return f"http://127.0.0.1:{self._port}"

    async def start(self) -> None:
        """Start listening."""
        self._session = self._access.session(auto_decompress=False)
        await self._listen()

    async def stop(self) -> None:
        """Close everything."""
        await self._hang_up()
        if self._session:
            await self._session.close()

    # Fault injection

    def refuse(self) -> None:
        """Close all connections and refuse new ones."""
        self._background.run(self._hang_up())

    def accept(self) -> None:
        """Accept connections again at the same address."""
        self._background.run(self._listen())

    def drop_watches(self) -> int:
        """Cut all watches off; return how many there were."""
        return self._background.run(self._drop_watches())

    def expire_watches(self, count: int, *, in_stream: bool) -> None:
        """Answer 410 to the next watches: as the response, or as the first event of its stream."""
        if in_stream:
            self._expire_in_stream = count
        else:
            self._expire = count

    def go_stale(self) -> None:
        """Freeze the responses for everything read so far, and pause the watches."""
        self._background.run(self._go_stale())

    def catch_up(self) -> None:
        """Serve current data again and deliver the missed watch events."""
        self._background.run(self._catch_up())

    async def _go_stale(self) -> None:
        self.streams.hold()
        for path_and_query, headers in tuple(self._asked.items()):
            self._stale[path_and_query] = await self._fetch("GET", path_and_query, b"", headers)

    async def _catch_up(self) -> None:
        self._stale.clear()
        self.streams.proceed()

    # Inspection

    def writes(self, namespace: str | None = None) -> Counter[str]:
        """Writes so far, by verb and resource."""
        return Counter(
            f"{call.verb} {call.resource}"
            for call in self.calls
            if call.is_write and (namespace is None or call.namespace == namespace)
        )

    # Forwarding

    async def _listen(self) -> None:
        self._runner = web.ServerRunner(web.Server(self._handle, access_log=None), shutdown_timeout=SHUTDOWN_SECONDS)
        await self._runner.setup()
        self._listener = socket.create_server(("127.0.0.1", self._port))
        self._port = self._listener.getsockname()[1]
        await web.SockSite(self._runner, self._listener).start()

    async def _drop_watches(self) -> int:
        watches = list(self._watches)
        for task in watches:
            task.cancel()
        return len(watches)

    async def _hang_up(self) -> None:
        if self._runner is None or self._listener is None:
            return
        # asyncio leaks a socket whose server closes while it is being accepted, so let those finish first.
        asyncio.get_running_loop().remove_reader(self._listener)
        for _ in range(LATE_TURNS):
            await asyncio.sleep(0)
        await self._drop_watches()
        await self._runner.cleanup()
        self._runner = self._listener = None

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        body = await request.read()
        call = self._numbered(call_of(request, body))
        if (code := self.spoil(call)) is not None:
            self.refused += 1
            return self._error_response(code)
        if is_watch(request):
            return await self._watch(request)
        if not await self.before(call):
            return _cut(request)
        answer = await self._answer(request, body)
        done = call_of(request, body, answer.status, answer.body if request.method in VERBS else b"")
        done = replace(done, nth=call.nth)
        self.calls.append(done)
        if not await self.after(done):
            return _cut(request)
        return answer.response()

    def _numbered(self, call: Call) -> Call:
        if call.verb != CALL and (not call.is_write or call.resource == TIMED):
            return call
        kind = CALL if call.verb == CALL else "write"
        self.numbered[kind] += 1
        return replace(call, nth=self.numbered[kind])

    def _error_response(self, code: int) -> web.Response:
        after = self.retry_after_seconds
        headers = {} if after is None else {"Retry-After": str(after)}
        status = {"kind": "Status", "status": "Failure", "code": code, "message": "spoilt"}
        return web.json_response(status, status=code, headers=headers)

    def _headers(self, request: web.BaseRequest) -> dict[str, str]:
        return ({"Authorization": f"Bearer {self.token}"} if self.token else {}) | _kept(request.headers)

    async def _answer(self, request: web.BaseRequest, body: bytes) -> _Answer:
        if pod := pod_of(request.path):
            return await self._ask_pod(request, body, pod)
        if request.method == "GET":
            if (stale := self._stale.get(request.path_qs)) is not None:
                return stale
            self._asked[request.path_qs] = self._headers(request)
        return await self._fetch(request.method, request.path_qs, body, self._headers(request))

    async def _fetch(self, method: str, path_and_query: str, body: bytes, headers: dict[str, str]) -> _Answer:
        assert self._session is not None
        url = self._access.url + path_and_query
        async with self._session.request(method, url, data=body or None, headers=headers) as answer:
            return _Answer(answer.status, _kept(answer.headers), await answer.read())

    async def _ask_pod(self, request: web.BaseRequest, body: bytes, pod: dict[str, str]) -> _Answer:
        """Emulate the API server's pod proxy, because the real one refuses loopback addresses."""
        assert self._session is not None
        found = await self._fetch("GET", path("pods", pod["namespace"], pod["name"]), b"", self._headers(request))
        if found.status != 200:
            return found
        address = json.loads(found.body)["status"].get("podIP")
        query = f"?{request.query_string}" if request.query_string else ""
        headers = {name: value for name, value in self._headers(request).items() if name.lower() != "authorization"}
        url = f"{pod['scheme'] or 'http'}://{address}:{pod['port']}{pod['path']}{query}"
        sent = {"data": body or None, "headers": headers, "ssl": False}  # the real one verifies no pod either
        try:
            async with self._session.request(request.method, url, **sent) as answer:
                return _Answer(answer.status, _kept(answer.headers), await answer.read())
        except aiohttp.ClientError as error:
            status = {"kind": "Status", "status": "Failure", "code": 503, "message": f"error trying to reach: {error}"}
            return _Answer(503, {"Content-Type": "application/json"}, json.dumps(status).encode())

    async def _watch(self, request: web.BaseRequest) -> web.StreamResponse:
        if self._expire > 0:
            self._expire -= 1
            return web.json_response(EXPIRED, status=410)
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        if self._expire_in_stream > 0:
            self._expire_in_stream -= 1
            await response.write(json.dumps({"type": "ERROR", "object": EXPIRED}).encode() + b"\n")
            return response
        task = asyncio.create_task(self._stream(request, response))
        self._watches.add(task)
        try:
            await asyncio.wait({task})
            if task.cancelled():
                _cut(request)
        finally:
            task.cancel()
            self._watches.discard(task)
        return response

    async def _stream(self, request: web.BaseRequest, response: web.StreamResponse) -> None:
        assert self._session is not None
        url = self._access.url + request.path_qs
        headers = self._headers(request) | {"Accept-Encoding": "identity"}
        with suppress(aiohttp.ClientError, ConnectionError):
            async with self._session.get(url, headers=headers, read_bufsize=BUFFER_BYTES) as answer:
                async for line in self.streams.passed_on(aiter(answer.content)):
                    await response.write(line)


def _kept(headers: Any) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.lower() not in HOP_BY_HOP}


def _cut(request: web.BaseRequest) -> web.Response:
    """Abort the connection."""
    if request.transport is not None:
        request.transport.abort()
    return web.Response()
