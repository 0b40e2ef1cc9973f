"""Membership in a job that a server elsewhere runs: register, fetch the operator's requests, and answer them.

A member only opens connections to its server, and fetches requests by a poll, which the server holds open until it has
some. Its API for jobs is called in memory, not over the network. In a federation, the site's agent starts the member,
and the server is a hub, which passes its messages on to the job's aggregator.
"""

import asyncio
import logging
import os
import re
import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar

from pydantic import BaseModel, ValidationError
from starlette.types import ASGIApp, Message
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception, stop_after_delay

from fedjob_agent._member.answers import undelivered
from fedjob_agent._member.service import MemberService
from fedjob_client._policy.locks import first_value
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._tasks.machine import pause_seconds
from fedjob_client._tasks.transfer.aggregator import TransferError
from fedjob_protocol._codes.errors import ErrorCode, quote
from fedjob_protocol._codes.routes import ANSWER_PATH, CLIENT_PULSE_PATH, CLIENTS_PATH, REGISTER_PATH, TOKEN_HEADER
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.routes import PASS_VARIABLE, SITE_HEADER
from fedjob_protocol._messages.registration import (
    LOST_SECONDS,
    MAX_REQUEST_CHARACTERS,
    MAX_REQUESTS,
    POLL_SECONDS,
    MemberAnswer,
    MemberRequest,
    Poll,
    PollAnswer,
    RegisteredAnswer,
    RegisterRequest,
)
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now

TRY_SECONDS: Final = 10.0
LEAVE_SECONDS: Final = 1.0
"""Time limit for the message that this client stops."""
MAX_POLL_BYTES: Final = 2 * MAX_REQUESTS * MAX_REQUEST_CHARACTERS
"""Largest answer to a poll; JSON in JSON has up to twice its length. A roster has few quotes, and fits too."""
REFUSED_SECONDS: Final = 30.0
"""Pause after a refusal that only a change of settings can resolve."""
HUB_PAUSE_SECONDS: Final = 0.2
"""Pause between the first tries at a hub, where a member usually starts a moment before its aggregator."""
HUB_REFUSED_SECONDS: Final = 1.0
"""Pause after a refusal at a hub. If it is meant to last, the agent stops this member."""
SHORTEST_POLL_SECONDS: Final = 1.0
"""Pause after a poll without new requests, which some proxies answer at once."""
IDENTITY_FILE: Final = "identity"
_REGISTER_AGAIN: Final = frozenset(
    {ErrorCode.NOT_FOUND, ErrorCode.BAD_TOKEN, ErrorCode.FORBIDDEN, ErrorCode.METHOD_NOT_ALLOWED}
)
"""Answers to a poll after which the client registers again, since the server does not know it any more."""

Reply = TypeVar("Reply", bound=BaseModel)

_log = logging.getLogger(__name__)


class Membership:
    """Keeps a client registered, and serves the requests to it.

    Args:
        service: The client.
        api: Its API for jobs.
    """

    def __init__(self, service: MemberService, api: ASGIApp) -> None:
        self._service = service
        self._transfer = service.transfer
        self._api = api
        # The agent gives its member a pass, the credential for the hub.
        self._transfer.site_pass = os.environ.get(PASS_VARIABLE) or None
        self._has_hub = self._transfer.site_pass is not None
        state_dir = service.settings.state_dir
        if state_dir is None:
            _log.warning("there is no audit log, and after a restart the server sees a new client: set --state-dir")
        self._secret = secrets.token_hex(16) if state_dir is None else kept_secret(state_dir)
        self._index = service.settings.index
        self._pulse_index: int | None = None
        self._answering: set[asyncio.Task[None]] = set()
        # The last logged state, to log each change once:
        self._problem: str | None = None
        self._round: tuple[int | None, int] | None = None
        self._status: str | None = None

    async def run(self) -> None:
        """Serve requests until cancelled; register again if the server requires it."""
        try:
            while True:
                await self._register()
                await self._serve()
        finally:
            for task in self._answering:
                task.cancel()
            with suppress(TransferError):
                await self._poll((), is_leaving=True, seconds=LEAVE_SECONDS)

    async def _register(self) -> None:
        """Register, with retries without limit."""
        settings = self._service.settings
        request = RegisterRequest(
            client_url=settings.client_url,
            boot_id=self._service.boot_id,
            secret=self._secret,
            group=settings.group,
            client=self._index,
        )
        headers = {TOKEN_HEADER: settings.registration_token} if settings.registration_token else {}
        retrying = self._retrying(lambda error: error.retryable, "registration with %s failed, retrying: %s")
        send = retrying.wraps(self._send)
        while True:
            try:
                registered = await send("POST", REGISTER_PATH, request, RegisteredAnswer, headers=headers)
                return self._accept(registered)
            except TransferError as error:
                if error.code == ErrorCode.REPLACED:
                    _log.error("%s: %s; this client stops", self._transfer.server_url, error.message)
                    exit_now(EXIT_FATAL)
                pause = HUB_REFUSED_SECONDS if self._has_hub else REFUSED_SECONDS
                if self._has_hub and error.code == ErrorCode.FORBIDDEN:  # as at the end of every job
                    self._log_and_switch_server(error, logging.INFO, "%s is closed to this client: %s")
                else:
                    self._log_and_switch_server(
                        error, logging.ERROR, f"%s refuses this client, trying again every {pause:g} s: %s"
                    )
                await asyncio.sleep(pause)

    def _retrying(self, is_transient: Callable[[TransferError], bool], warning: str) -> AsyncRetrying:
        """Retry without limit after transient errors."""

        def retries(error: BaseException) -> bool:
            if not (isinstance(error, TransferError) and is_transient(error)):
                return False
            if self._has_hub and error.code == ErrorCode.UNAVAILABLE:
                self._log_and_switch_server(error, logging.INFO, "waiting for the job at %s: %s")
            else:
                self._log_and_switch_server(error, logging.WARNING, warning)
            return True

        return AsyncRetrying(retry=retry_if_exception(retries), wait=self._pause)

    def _pause(self, state: RetryCallState) -> float:
        """Return the pause before the next try."""
        backoff = pause_seconds(state.attempt_number, self._secret)  # the secret makes it differ among clients
        if not self._has_hub:
            return backoff
        # The job may start at any moment, so a pause adds at most a tenth to the time waited so far.
        longest = max(HUB_PAUSE_SECONDS, state.idle_for / 10)
        return min(backoff, longest)

    def _log_and_switch_server(self, error: TransferError, level: int, message: str) -> None:
        """Log an error unless it is repeated, and go on to the next address of the server."""
        if error.message != self._problem:
            _log.log(level, message, self._transfer.server_url, error.message)
        self._problem = error.message
        self._transfer.try_next_server()

    def _accept(self, registered: RegisteredAnswer) -> None:
        self._problem = None
        self._round = None
        self._transfer.token = registered.token
        self._index = registered.client
        self._transfer.piece_bytes = registered.piece_bytes
        self._direct_pulse(registered.client)
        _log.info(
            "201: registered with the aggregator at %s as client %s; %d clients are registered there",
            self._transfer.server_url,
            registered.client,
            registered.registered,
        )

    def _direct_pulse(self, index: int | None) -> None:
        """Have the pulse sent to this member's servers. It keeps the member connected while no poll can be sent."""
        self._pulse_index = index
        if self._service.pulse is None or index is None:
            return
        path = CLIENT_PULSE_PATH.format(client=index)
        urls = [server.rstrip("/") + path for server in self._service.settings.server_urls]
        credentials = {TOKEN_HEADER: self._transfer.token, SITE_HEADER: self._transfer.site_pass}
        self._service.pulse.direct(urls, self._service.boot_id, credentials)

    async def _serve(self) -> None:
        """Fetch requests, and answer each in a task of its own, until the server requires a new registration."""
        received: tuple[str, ...] = ()  # the ids of the requests that the next poll acknowledges
        loop = asyncio.get_running_loop()
        retrying = self._retrying(
            lambda error: error.retryable or error.code not in _REGISTER_AGAIN, "%s does not answer: %s"
        )
        while True:
            began = loop.time()
            try:
                answer: PollAnswer = await retrying(self._poll, received)
            except TransferError:
                _log.info("the aggregator at %s requires a new registration", self._transfer.server_url)
                return
            free_places = MAX_REQUESTS - len(self._answering)
            taken = answer.requests[:free_places]  # the server sends the others again
            if not taken:
                await asyncio.sleep(max(began + SHORTEST_POLL_SECONDS - loop.time(), 0.0))
            if self._problem is not None:
                _log.info("%s answers again", self._transfer.server_url)
            self._problem = None
            if answer.client != self._pulse_index:  # a server renumbers its members between training sessions
                self._direct_pulse(answer.client)
            if self._service.joined is not None:
                self._service.joined.has_sessions = answer.status is not None
            received = tuple(request.id for request in taken)
            for request in taken:
                task = asyncio.create_task(self._answer(request))
                self._answering.add(task)
                task.add_done_callback(self._answering.discard)
            self._log_changes(answer)

    async def _poll(
        self, received: tuple[str, ...], *, is_leaving: bool = False, seconds: float = POLL_SECONDS + TRY_SECONDS
    ) -> PollAnswer:
        poll = Poll(boot_id=self._service.boot_id, received=received, is_leaving=is_leaving)
        return await self._send("PUT", f"{CLIENTS_PATH}?wait={POLL_SECONDS:g}", poll, PollAnswer, seconds=seconds)

    async def _send(
        self,
        method: str,
        path: str,
        message: BaseModel,
        kind: type[Reply],
        *,
        headers: Mapping[str, str] | None = None,
        seconds: float = TRY_SECONDS,
    ) -> Reply:
        """Send a message to the server, and return its answer; raise `TransferError`."""
        body = message.model_dump_json(by_alias=True, exclude_none=True)
        url = self._transfer.server_url + path
        raw = await self._transfer.send_json(
            method, url, body, headers, seconds=seconds, most=MAX_POLL_BYTES, about=None
        )
        try:
            return kind.model_validate_json(raw)
        except ValidationError as error:
            raise TransferError(f"invalid answer: {first_error(error.errors())}", retryable=True) from error

    async def _answer(self, request: MemberRequest) -> None:
        """Call the API, and send its answer.

        If this answer can never arrive, as when it is too large, a short one with the cause replaces it. After any
        other failure, the operator asks again.
        """
        describe = self._service.describer(request)  # for the audit log
        status, raw = await call(self._api, request)
        answer = MemberAnswer(boot_id=self._service.boot_id, status=status, body=raw.decode())
        error = await self._deliver(request, answer, describe(answer))
        if error is None or error.retryable:
            return
        if error.code in (None, ErrorCode.TOO_LARGE):  # an error without a code is not the server's, as from a proxy
            _log.warning("the answer to %s %s cannot be delivered: %s", request.method, quote(request.path), error)
            answer = undelivered(answer, error.message)
            await self._deliver(request, answer, describe(answer))

    async def _deliver(self, request: MemberRequest, answer: MemberAnswer, about: Outgoing) -> TransferError | None:
        """Send an answer; return the error, if any.

        At a hub it is repeated, since the operator does not notice a restart of the hub, and would go on waiting.
        """
        url = self._transfer.server_url + ANSWER_PATH.format(request=request.id)
        body = answer.model_dump_json(by_alias=True)
        retrying = AsyncRetrying(
            retry=retry_if_exception(lambda error: isinstance(error, TransferError) and error.retryable),
            wait=lambda state: pause_seconds(state.attempt_number, self._secret),
            stop=stop_after_delay(LOST_SECONDS if self._has_hub else 0),
            reraise=True,
        )
        try:
            await retrying(self._transfer.send_json, "PUT", url, body, seconds=TRY_SECONDS, about=about)
        except TransferError as error:
            _log.debug("the answer to %s %s was not accepted: %s", request.method, request.path, error)
            return error
        return None

    def _log_changes(self, answer: PollAnswer) -> None:
        if (answer.round, answer.connected) != self._round:
            round_text = "no round yet" if answer.round is None else f"round {answer.round}"
            _log.info("%s, %d clients are connected", round_text, answer.connected)
        if answer.status != self._status and self._status is not None:
            _log.info("the server's status is %s", answer.status)
        self._round = (answer.round, answer.connected)
        self._status = answer.status


def kept_secret(folder: Path) -> str:
    """Return the secret by which the server recognises this client after a restart; create it at the first start."""
    file = folder / IDENTITY_FILE
    try:
        kept = first_value(file, secrets.token_hex(16).encode())
    except OSError as error:
        _log.warning("%s cannot be written (%s): after a restart, the server sees a new client", file, error.strerror)
        return secrets.token_hex(16)
    if re.fullmatch(rb"[0-9a-f]{32}", kept):
        return kept.decode()
    file.unlink()  # not written completely, as after a power cut
    return kept_secret(folder)


async def call(app: ASGIApp, request: MemberRequest) -> tuple[int, bytes]:
    """Call an application in memory; return status and body of its answer."""
    path, _, query = request.path.partition("?")
    body = request.body.encode()
    scope: dict[str, Any] = {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": request.method,
        "path": path,
        "query_string": query.encode(),
        "headers": [(b"content-type", b"application/json")] if body else [],
    }
    status = 500
    blocks = bytearray()

    async def receive() -> Message:
        return {"type": "http.request", "body": body, "more_body": False}

    async def send(message: Message) -> None:
        nonlocal status
        if message["type"] == "http.response.start":
            status = message["status"]
        else:
            blocks.extend(message.get("body", b""))

    with suppress(Exception):  # the application has answered and logged it
        await app(scope, receive, send)
    return status, bytes(blocks)
