"""The parts of a client's HTTP server that a member shares: its session, its checks of access, and its life."""

import logging
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, NoReturn

import aiohttp
from starlette.datastructures import Headers

from fedjob_client._program.lab import Lab
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.service import Service
from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_client.settings import Settings
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import Application
from fedjob_protocol._http.server import HttpServer, check_host, check_same_origin, server_config
from fedjob_protocol._privacy.credentials import PREDICT, TOKEN_VARIABLE, holder_of
from fedjob_protocol._runtime.process import EXIT_FATAL, announce, base_url, exit_now

PROGRAM: Final = "fedjob-client"

_log = logging.getLogger(__name__)


@asynccontextmanager
async def serving(app: Application, service: Service, pulse: Pulse | None) -> AsyncIterator[None]:
    """Give an application's routes their service, and close it at the end."""
    app.state.service = service
    app.state.lab = Lab()  # the synthetic regressions that a client without a job trains
    async with AsyncExitStack() as stack:
        stack.push_async_callback(service.close)
        if pulse is not None:
            service.pulse = pulse
            stack.callback(pulse.close)
        yield


def session_for(settings: Settings) -> aiohttp.ClientSession:
    """Return the session for a client's requests."""
    has_https = any(url.startswith("https://") for url in settings.server_urls)
    return open_session(settings.aggregator_token, settings.server_ca, tls=settings.tls, has_https=has_https)


def check_access(settings: Settings, method: str, path: str, headers: Headers) -> None:
    """Check the token of a request, except for probes; if the client needs none, refuse foreign web pages."""
    if settings.is_open:
        check_host(headers.get("Host", ""), settings.client_url)
        if path.startswith("/v1") and method != "GET":
            check_same_origin(headers)
    elif path not in (routes.HEALTH_PATH, routes.READY_PATH) and not settings.accepts(headers.get(routes.TOKEN_HEADER)):
        problem = f"this client requires its token in the header {routes.TOKEN_HEADER}"
        if settings.token is None:
            problem += f", since other machines can reach it; start it with {TOKEN_VARIABLE}, or with --host 127.0.0.1"
        raise Refusal(ErrorCode.BAD_TOKEN, problem)


def check_server_access(settings: Settings, method: str, path: str, headers: Headers) -> None:
    """Check a request to a model server, whose users have a token that opens only the predictions."""
    shown = headers.get(routes.TOKEN_HEADER)
    if settings.token is None or path != routes.PREDICT_PATH:
        check_access(settings, method, path, headers)
    elif not settings.accepts(shown) and holder_of(settings.token, shown or "") != PREDICT:
        raise Refusal(ErrorCode.BAD_TOKEN, f"this model server requires its token in the header {routes.TOKEN_HEADER}")


def serve(app: Application, settings: Settings, listening: socket.socket | None) -> NoReturn:
    """Serve until SIGTERM or SIGINT, and then exit without waiting for a training. A member needs no socket."""
    tls = settings.serving_context()
    config = server_config(app, tls=tls)

    async def started() -> None:
        if listening is not None:
            url = base_url(listening, has_tls=tls is not None)
            _log.info("serving at %s", url)
            announce(PROGRAM, url, app.state.service.boot_id)

    server = HttpServer(config, started=started, stopping=lambda: app.state.service.close())  # noqa: PLW0108 - set at the start
    try:
        server.run(sockets=[listening] if listening else [])
    except Exception:  # noqa: BLE001 - logged
        _log.exception("the server failed")
        exit_now(EXIT_FATAL)
    exit_now(settings.stopped_exit_code if server.started else EXIT_FATAL)
