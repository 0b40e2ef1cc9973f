"""Fetch models, and send updates and failure reports.

Responses are limited in size, and models are verified by their digest. Every request of a client passes
`Transfer._request`, where a member writes its line in the audit log.
"""

import asyncio
import json
import re
import secrets
import ssl
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from http import HTTPStatus
from typing import Final, TypeVar
from urllib.parse import urlsplit

import aiohttp
import numpy as np
import tenacity
from aiohttp.abc import AbstractStreamWriter
from aiohttp.payload import Payload
from pydantic import ValidationError
from typing_extensions import override

from fedjob_client.local.encoding import EncodedUpdate, encoded_bytes, evenly_spaced
from fedjob_client.local.model_files import LoadedModel, decoded
from fedjob_client.site._authority import server_context
from fedjob_client.site._outgoing import OTHER, Outgoing
from fedjob_client.site.proxies import Proxy
from fedjob_client.tasks.machine import pause_seconds
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_protocol import routes
from fedjob_protocol.aggregator_api import STATE_KEY, FailureReport, TrainingReport
from fedjob_protocol.algorithms._checkpoint import SHARED_KEY
from fedjob_protocol.client_api import Destination, ModelOrigin
from fedjob_protocol.errors import ErrorCode, FedJobError, ProblemDetails, Refusal
from fedjob_protocol.partial_sums import SUM_MEDIA_TYPE, SumReceipt
from fedjob_protocol.privacy.secure_api import MASKED_MEDIA_TYPE, ReadyReport
from fedjob_protocol.privacy.tls import PodTls, TlsError, require_https, trusting, verified
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tensors import Digest

EXPECT_BYTES: Final = 1 << 20
"""Larger updates are sent with ``Expect: 100-continue``, so that a refused one costs nothing."""
ANSWER_SECONDS: Final = 300.0
"""Time limit for the response to an update, from its last byte on: the aggregator verifies and folds it."""
EXPECT_SECONDS: Final = 1.0
"""Time to wait for ``100 Continue``. Then the update is sent anyway: some servers do not support it."""
ONE_PIECE_BYTES: Final = 64 << 10
"""Smaller updates are sent in one piece with their headers."""
CONNECT_SECONDS: Final = 5.0
SILENCE_SECONDS: Final = 60.0
"""Read timeout of all requests but uploads."""
SHORTEST_TRY_SECONDS: Final = 1.0
"""Minimum time for a transfer, even if its deadline is nearer."""
MAX_ANSWER_BYTES: Final = 64 << 10
"""Largest part of a response that is read, except for models."""
TAIL_SECONDS: Final = 1.0
"""Time limit for the body of a successful response. It is read mainly to reuse the connection."""

RETRYABLE_STATUS: Final = frozenset({HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS})


Result = TypeVar("Result")


class TransferError(FedJobError):
    """A transfer failed, or was refused with an error code. If ``retryable``, the same transfer may succeed later."""

    def __init__(self, message: str, *, retryable: bool, code: str | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.retryable = retryable
        self.code = code


class Transfer:
    """Calls the aggregator's API, and keeps the last model. All methods raise `TransferError`.

    Redirects are not followed, since they would send the client's token to another server.

    Args:
        session: HTTP session; closed by the caller.
        job_uid: The job that updates belong to.
        roots: URLs of an external client's servers. The current one replaces scheme and host of all URLs in tasks: the
            client reaches the aggregator by another address than the pods, and sends its updates to no other server.
        recorder: The client's metrics.
    """

    def __init__(
        self,
        session: aiohttp.ClientSession,
        *,
        job_uid: str,
        roots: Sequence[str] = (),
        recorder: MetricsRecorder | None = None,
    ) -> None:
        self._session = session
        self._recorder = recorder or MetricsRecorder()
        self._roots = deque(root.rstrip("/") for root in roots)
        self.job_uid = job_uid
        self.model: LoadedModel | None = None
        """The last model."""
        self.token: str | None = None
        """Token that a member received when it registered."""
        self.max_model_bytes = sys.maxsize
        """Largest model that a member downloads, whatever its server says."""
        self.proxies: Mapping[str, Proxy] = {}
        """Proxies of a member, by the URL of its server."""
        self._write_line: Callable[[Outgoing, str, int, str], None] | None = None
        self._checks: tuple[aiohttp.ClientMiddlewareType, ...] = ()

    def audit_with(self, write_line: Callable[[Outgoing, str, int, str], None], *, requires_tls: bool) -> None:
        """Call a function with description, server, size and digest before each try to send. If it raises, do not send.

        ``requires_tls`` repeats the rule of the session, whose middlewares are replaced by those of a request.
        """
        self._write_line, self._checks = write_line, (_only_https,) if requires_tls else ()

    @property
    def server_url(self) -> str:
        """URL of an external client's current server, without a slash at the end."""
        return self._roots[0]

    def try_next_server(self) -> None:
        """Use the next server, since the current one does not answer."""
        self._roots.rotate(-1)

    async def load(self, source: ModelOrigin, *, seconds: float, with_state: bool = False) -> LoadedModel:
        """Return a model, fetched unless it is the last one; ``with_state`` adds the arrays of the algorithm.

        Raises:
            TransferError: It cannot be fetched or decoded.
        """
        model, job_uid, clock = self.model, self.job_uid, asyncio.get_running_loop().time
        deadline = clock() + seconds
        if model is None or model.digest != source.digest:
            model = await self._decoded(source, seconds)
        if with_state and model.arrays is None and SHARED_KEY in model.metadata:
            place = {"model_url": f"{source.model_url}/state", "digest": model.metadata.get(STATE_KEY, "")}
            state = await self._decoded(source.model_copy(update=place), deadline - clock())
            model = replace(model, arrays=state.params)
        if self.job_uid == job_uid:  # otherwise the client has begun another job
            self.model = model
        return model

    async def _decoded(self, source: ModelOrigin, seconds: float) -> LoadedModel:
        data, digest = await self.fetch(source, seconds=seconds)
        try:
            return decoded(data, digest, source.round, is_checkpoint=source.digest is not None)
        except Refusal as refusal:
            message = f"{source.model_url}: {refusal.detail}"
            raise TransferError(message, retryable=False, code=refusal.code) from refusal

    async def load_with_retries(self, source: ModelOrigin, *, seconds: float, with_state: bool = False) -> LoadedModel:
        """Return a model; retry until the time limit.

        Args:
            source: The model.
            seconds: Time limit for all tries.
            with_state: As for `load`.

        Raises:
            TransferError: The time limit has passed, or a retry would fail as well.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds

        @tenacity.retry(
            retry=tenacity.retry_if_exception(lambda error: isinstance(error, TransferError) and error.retryable),
            wait=lambda state: pause_seconds(state.attempt_number, secrets.token_hex()),
            stop=tenacity.stop_before_delay(seconds),
            reraise=True,
        )
        async def load() -> LoadedModel:
            return await self.load(source, seconds=deadline - loop.time(), with_state=with_state)

        return await load()

    async def fetch(self, model: ModelOrigin, *, seconds: float) -> tuple[memoryview, str]:
        """Return a model's file and its digest; verify the size and, if it is known, the digest."""
        headers = {"Accept-Encoding": "identity", **self._authority()}
        if model.token is not None:
            headers[routes.TOKEN_HEADER] = model.token  # instead of the client's own
        url, other_job = self._url(model.model_url), model if model.token and model.digest and not self._roots else None
        async with self._request("GET", url, headers, seconds=seconds, other_job=other_job) as response:
            data, digest = await _read_model(response, model, min(model.max_model_bytes, self.max_model_bytes))
        self._recorder.received_bytes.inc(len(data))
        if model.digest not in {None, digest}:
            raise TransferError(
                f"{model.model_url} has the digest {digest}, expected {model.digest}",
                retryable=True,
                code=ErrorCode.DIGEST_MISMATCH,
            )
        return data, digest

    async def upload(
        self, target: Destination, update: EncodedUpdate, *, seconds: float, about: Outgoing = OTHER
    ) -> None:
        """Send an update without copying it."""
        headers = self._upload_headers(target, update, routes.SAFETENSORS_MEDIA_TYPE)
        told = {"examples": update.examples, **json.loads(headers[routes.TRAINING_HEADER])}
        url, about = self._url(target.upload_url), replace(about, told=told)
        async with self._request("PUT", url, headers, update, seconds=seconds, about=about) as response:
            await _read_answer(response)
        self._recorder.sent_bytes.inc(update.size)

    async def upload_sum(self, target: Destination, url: str, body: EncodedUpdate, *, seconds: float) -> SumReceipt:
        """Send the partial sum of a host."""
        headers = self._upload_headers(target, body, SUM_MEDIA_TYPE)
        async with self._request("PUT", url, headers, body, seconds=seconds) as response:
            answer = await _read_bounded(response, routes.MAX_JSON_BODY_BYTES)
        self._recorder.sent_bytes.inc(body.size)
        try:
            return SumReceipt.model_validate_json(answer)
        except ValidationError as error:
            raise TransferError(f"{url} does not answer with a receipt", retryable=True) from error

    async def report_ready(self, url: str, report: ReadyReport, *, seconds: float, about: Outgoing = OTHER) -> None:
        """Tell the aggregator that a party has its input for a secure sum."""
        about = replace(about, told={"ready": report.ready.model_dump(mode="json", by_alias=True)})
        await self.send_json("PUT", self._url(url), report.model_dump_json(by_alias=True), seconds=seconds, about=about)

    async def upload_masked(
        self, target: Destination, masked: memoryview, *, seconds: float, about: Outgoing = OTHER
    ) -> None:
        """Send the masked input of a party."""
        url, body = self._url(target.upload_url), encoded_bytes(masked)
        headers = self._upload_headers(target, body, MASKED_MEDIA_TYPE)
        async with self._request("PUT", url, headers, body, seconds=seconds, about=about) as response:
            await _read_answer(response)
        self._recorder.sent_bytes.inc(body.size)

    def _upload_headers(self, target: Destination, update: EncodedUpdate, media_type: str) -> dict[str, str]:
        return {
            "Content-Type": media_type,
            routes.JOB_HEADER: self.job_uid,
            routes.TERM_HEADER: str(target.term),
            routes.ATTEMPT_HEADER: str(target.attempt),
            routes.BOOT_HEADER: target.boot_id,
            routes.EXAMPLES_HEADER: str(update.examples),
            routes.DIGEST_HEADER: update.digest,
            routes.TRAINING_HEADER: training_header(update.report),
            **self._authority(),
        }

    async def report_failure(
        self,
        target: Destination,
        reason: Reason,
        message: str,
        *,
        traceback: str,
        seconds: float,
        about: Outgoing = OTHER,
    ) -> None:
        """Report to the aggregator that this client sends no update."""
        report = FailureReport(
            job_uid=self.job_uid,
            term=target.term,
            attempt=target.attempt,
            boot_id=target.boot_id,
            reason=reason,
            message=message,
            traceback=traceback,
        )
        url = self._url(target.failure_url)
        about = replace(about.failing(reason, message), told={"traceback": traceback} if traceback else None)
        try:
            await self.send_json("PUT", url, report.model_dump_json(by_alias=True), seconds=seconds, about=about)
        except TransferError as error:
            error.retryable |= error.code is None  # a proxy has refused it, so the aggregator still waits
            raise

    async def send_json(
        self,
        method: str,
        url: str,
        body: str,
        headers: Mapping[str, str] | None = None,
        *,
        seconds: float,
        most: int | None = None,
        about: Outgoing | None = OTHER,
    ) -> bytes:
        """Send JSON, by default with the client's own token, and return the response.

        If its content matters, ``most`` limits its size. ``about`` describes the message for the audit log; ``None``
        is for registration and polls, which hold nothing of a job or of the data.
        """
        headers = {"Content-Type": "application/json", **(self._authority() if headers is None else headers)}
        async with self._request(method, url, headers, body.encode(), seconds=seconds, about=about) as response:
            return await (_read_answer(response) if most is None else _read_bounded(response, most))

    @asynccontextmanager
    async def _request(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str],
        body: EncodedUpdate | bytes | None = None,
        *,
        seconds: float,
        other_job: ModelOrigin | None = None,
        about: Outgoing | None = OTHER,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request and yield its successful response.

        The model of an ``other_job`` is fetched with the TLS of that job, or without if it has none: the request holds
        nothing of this job, and the digest proves the answer.
        """
        proxy = next((proxy for root, proxy in self.proxies.items() if url.startswith(f"{root}/")), None)
        try:
            target = verified(url) if other_job is None else {**verified(url, other_job.authority), "middlewares": ()}
            if body is not None and about is not None:
                target |= self._audited(about, body)
            async with asyncio.timeout(max(seconds, SHORTEST_TRY_SECONDS)) as limit:
                async with self._session.request(
                    method,
                    **target,
                    data=_payload(body, limit) if isinstance(body, EncodedUpdate) else body,
                    headers=headers,
                    expect100=isinstance(body, EncodedUpdate) and body.size > EXPECT_BYTES,
                    timeout=aiohttp.ClientTimeout(
                        sock_connect=CONNECT_SECONDS,
                        sock_read=None if isinstance(body, EncodedUpdate) else SILENCE_SECONDS,
                    ),
                    allow_redirects=False,
                    proxy=proxy.url if proxy else None,
                    proxy_headers=proxy.headers if proxy else None,
                ) as response:
                    if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
                        raise await _refusal(response)
                    yield response
        except TlsError as error:
            raise TransferError(str(error), retryable=False) from error
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            way = f" through the proxy {proxy.url}" if proxy else ""
            message = f"{url}{way}: {type(error).__name__}: {error}".rstrip(": ")
            raise TransferError(message + self._hint(error, url, proxy), retryable=True) from error

    def _audited(self, about: Outgoing, body: EncodedUpdate | bytes) -> dict[str, object]:
        """Return the options of a request that write its line. A middleware also sees aiohttp's own second try."""
        if (write_line := self._write_line) is None:
            return {}
        if isinstance(body, EncodedUpdate):
            about = replace(about, sent_bytes=body.size)
        server, sent = self.server_url, encoded_bytes(memoryview(body)) if isinstance(body, bytes) else body

        async def write(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
            await asyncio.to_thread(write_line, about, server, sent.size, sent.digest)
            return await send(request)

        return {"middlewares": (*self._checks, write)}

    def _hint(self, error: Exception, url: str, proxy: Proxy | None) -> str:
        is_unknown = re.search("issuer|self.signed", str(error)) is not None
        if isinstance(error, aiohttp.ClientConnectorCertificateError) and is_unknown and self._roots:
            return "; if another authority signed the certificate, name its file with --server-ca"
        if isinstance(error, aiohttp.ServerDisconnectedError) and url.startswith("http://"):
            return "; perhaps the server needs https://"
        if getattr(error, "status", None) == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
            return "; check user and password in HTTPS_PROXY: http://USER:PASSWORD@HOST:PORT"
        return "; check HTTPS_PROXY, or add the server to NO_PROXY to connect directly" if proxy else ""

    def _authority(self) -> dict[str, str]:
        return {routes.TOKEN_HEADER: self.token} if self.token else {}

    def _url(self, url: str) -> str:
        if not self._roots:
            return url
        parts = urlsplit(url)
        return f"{self.server_url}{parts.path}{f'?{parts.query}' if parts.query else ''}"


def open_session(
    token: str | None, authority: str | None = None, *, tls: PodTls | None = None, has_https: bool = False
) -> aiohttp.ClientSession:
    """Open the HTTP session of a process, inside its event loop.

    Args:
        token: Token that is sent with every request, if any.
        authority: PEM file with the authority that signed the servers' certificates; ``None``: those of the system.
        tls: Credentials of a pod. Then only its job's authority counts, and requests without TLS are refused.
        has_https: True if a member's server has TLS. Other processes are spared reading the system's authorities.
    """
    context: ssl.SSLContext | bool = True
    if tls is not None:
        context = trusting(tls.authority)
    elif authority is not None or has_https:
        context = server_context(authority)
    headers = {routes.PROTOCOL_HEADER: str(routes.PROTOCOL_VERSION)}
    if token:
        headers[routes.TOKEN_HEADER] = token
    return aiohttp.ClientSession(
        headers=headers,
        auto_decompress=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        connector=aiohttp.TCPConnector(limit=8, ssl=context),
        request_class=PatientRequest,
        middlewares=() if tls is None else (_only_https,),
    )


async def _only_https(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    require_https(str(request.url))
    return await send(request)


async def until_deadline(send: Callable[..., Awaitable[Result]], deadline: float) -> Result:
    """Repeat a request that may succeed later, until a time on the event loop's clock. It takes ``seconds``."""
    now, failures = asyncio.get_running_loop().time, 0
    while True:
        try:
            return await send(seconds=deadline - now())
        except TransferError as error:
            failures += 1
            pause = pause_seconds(failures, secrets.token_hex())
            if not error.retryable or now() + pause >= deadline:
                raise
        await asyncio.sleep(pause)


def training_header(report: TrainingReport) -> str:
    """Return a report as JSON in ASCII. If it is too long, leave out epochs, then metrics."""
    epochs, most = report.epochs, len(report.epochs)
    while len(text := report.model_dump_json(by_alias=True, ensure_ascii=True)) > routes.MAX_REPORT_BYTES:
        if most:
            most //= 2
            report = report.model_copy(update={"epochs": evenly_spaced(epochs, most)})
        else:
            report = report.model_copy(update={"metrics": dict(list(report.metrics.items())[:-1])})
    return text


class PatientRequest(aiohttp.ClientRequest):
    """A request that waits for ``100 Continue`` for a limited time (RFC 9110, section 10.1.1)."""

    @override
    def update_expect_continue(self, expect: bool = False) -> None:
        super().update_expect_continue(expect)
        if self._continue is not None:
            self.loop.call_later(EXPECT_SECONDS, _go_on, self._continue)


def _go_on(permission: asyncio.Future[bool]) -> None:
    if not permission.done():
        permission.set_result(True)


class UpdatePayload(Payload):
    """A request body that is sent block by block without copies, and can be sent again.

    Once it is sent, the time limit of the request becomes that of the response.
    """

    _autoclose = True

    def __init__(self, body: EncodedUpdate, limit: asyncio.Timeout) -> None:
        super().__init__(body.blocks, content_type=routes.SAFETENSORS_MEDIA_TYPE)
        self._size = body.size
        self._limit = limit

    @override
    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        raise TypeError("an update is not text")

    @override
    async def write(self, writer: AbstractStreamWriter) -> None:
        for block in self._value:
            await writer.write(block)
        end = asyncio.get_running_loop().time() + ANSWER_SECONDS
        when = self._limit.when()
        if when is not None and when > end:
            self._limit.reschedule(end)


def _payload(body: EncodedUpdate, limit: asyncio.Timeout) -> UpdatePayload | bytes:
    return UpdatePayload(body, limit) if body.size > ONE_PIECE_BYTES else b"".join(body.blocks)


async def _read_model(response: aiohttp.ClientResponse, model: ModelOrigin, most: int) -> tuple[memoryview, str]:
    declared = response.headers.get("Content-Length", "").strip()
    if not re.fullmatch("[0-9]{1,20}", declared):
        raise TransferError(f"{model.model_url} answers without a valid Content-Length", retryable=False)
    length = int(declared)
    has = f"{model.model_url} has {length} bytes"
    if length > most:
        raise TransferError(f"{has}, the limit is {most}", retryable=False, code=ErrorCode.TOO_LARGE)
    try:
        data = np.empty(length, dtype=np.uint8).data  # only written pages use memory, so a false length costs nothing
    except MemoryError:
        raise TransferError(f"{has}, more than fit into memory", retryable=False, code=ErrorCode.TOO_LARGE) from None
    hasher, received = Digest(), 0
    async for chunk in response.content.iter_any():  # never more than the length
        data[received : received + len(chunk)] = chunk
        received += len(chunk)
        hasher.update(chunk)
    if received != length:
        raise TransferError(f"{model.model_url} ended after {received} of {length} bytes", retryable=True)
    return data, hasher.digest()


async def _read_answer(response: aiohttp.ClientResponse) -> bytes:
    """Return the body of a successful response, or nothing if it does not arrive in time."""
    with suppress(aiohttp.ClientError, OSError, TimeoutError):  # then the connection is not reused
        async with asyncio.timeout(TAIL_SECONDS):
            return await _read_bounded(response)
    return b""


async def _read_bounded(response: aiohttp.ClientResponse, most: int = MAX_ANSWER_BYTES) -> bytes:
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) >= most:
            break
    return bytes(body)


async def _refusal(response: aiohttp.ClientResponse) -> TransferError:
    """Convert an error response to an exception."""
    raw = await _read_bounded(response)
    status = response.status
    by_status = status in RETRYABLE_STATUS or status >= HTTPStatus.INTERNAL_SERVER_ERROR
    try:
        problem = ProblemDetails.model_validate_json(raw)
    except ValidationError:
        message = f"{response.method} {response.url} answers with status {status}"
        size = response.request_info.headers.get("Content-Length")
        if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and size:
            message += f": a request of {size} bytes is too large for a proxy"
        return TransferError(message, retryable=by_status)
    try:
        retryable = ErrorCode(problem.code).retryable
    except ValueError:  # an unknown code
        retryable = by_status
    return TransferError(problem.detail, retryable=retryable, code=problem.code)
