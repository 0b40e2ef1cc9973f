"""The client's HTTP application and its server.

A client in a pod or a local run serves the *job API*, to which the operator posts tasks. A host does so for many
clients. A member only connects out: it fetches the same requests from the job's server, and passes them to its job API
in memory.
"""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final

import aiohttp
from starlette.datastructures import Headers

from fedjob_agent._member.registration import Membership
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.lab import Lab
from fedjob_client._program.probe_routes import probe_router
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.routes import job_router
from fedjob_client._program.service import Service
from fedjob_client._program.simple_routes import simple_router
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_client.settings import Settings
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import Application
from fedjob_protocol._http.server import (
    HttpServer,
    check_host,
    check_same_origin,
    server_config,
)
from fedjob_protocol._privacy.credentials import PREDICT, TOKEN_VARIABLE, holder_of
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol._runtime.process import EXIT_FATAL, announce, base_url, exit_now
from fedjob_protocol.config import Role

PROGRAM: Final = "fedjob-client"

_log = logging.getLogger(__name__)


def create_app(
    settings: Settings | None = None,
    loaded: Loaded | LoadedHost | None = None,
    recorder: MetricsRecorder | None = None,
    *,
    pulse: Pulse | None = None,
) -> Application:
    """Create the HTTP application of a host or a client, which may have no job.

    Without arguments, it is for ``uvicorn fedjob_client.app:create_app --factory``.
    """
    settings = settings or Settings()
    is_member = bool(settings.server_urls)

    @asynccontextmanager
    async def lifespan(app: Application) -> AsyncIterator[None]:
        async with _session(settings) as session, AsyncExitStack() as stack:
            service = Service(settings, loaded, session, recorder or MetricsRecorder())
            app.state.service = api.state.service = service
            if service.guard is not None:  # a site's agent has started this member
                stack.callback(service.guard.close)
            stack.push_async_callback(service.close)
            if pulse is not None:
                service.pulse = pulse
                stack.callback(pulse.close)
            if is_member:
                member = await stack.enter_async_context(background(Membership(service, api).run(), "membership"))
                member.add_done_callback(_exit_if_failed)
            yield

    basic_router = probe_router if isinstance(loaded, LoadedHost) else simple_router
    routers = [basic_router] if is_member else [job_router, basic_router]
    is_model_server = loaded is not None and loaded.config.role is Role.SERVER
    check = partial(_check_server_access if is_model_server else _check_access, settings)
    app = Application(PROGRAM, routers, check, is_documented=True, lifespan=lifespan)
    api = app
    if is_member:  # its job API is called in memory only, so requests need no check
        api = Application(PROGRAM, [job_router], lambda *_: None, is_documented=False)
    app.state.lab = Lab()  # the synthetic regressions that a client without a job trains
    app.state.api = api
    return app


def _session(settings: Settings) -> aiohttp.ClientSession:
    has_https = any(url.startswith("https://") for url in settings.server_urls)
    return open_session(settings.aggregator_token, settings.server_ca, tls=settings.tls, has_https=has_https)


def _exit_if_failed(member: asyncio.Task[None]) -> None:
    """Exit if the membership failed, since the client would keep running without taking part."""
    if not member.cancelled() and (error := member.exception()) is not None:
        _log.critical("the connection to the server has failed", exc_info=error)
        exit_now(EXIT_FATAL)


def _check_access(settings: Settings, method: str, path: str, headers: Headers) -> None:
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


def _check_server_access(settings: Settings, method: str, path: str, headers: Headers) -> None:
    """Check a request to a model server, whose users have a token that opens only the predictions."""
    shown = headers.get(routes.TOKEN_HEADER)
    if settings.token is None or path != routes.PREDICT_PATH:
        _check_access(settings, method, path, headers)
    elif not settings.accepts(shown) and holder_of(settings.token, shown or "") != PREDICT:
        raise Refusal(ErrorCode.BAD_TOKEN, f"this model server requires its token in the header {routes.TOKEN_HEADER}")


def serve(
    settings: Settings, loaded: Loaded | LoadedHost | None, listening: socket.socket | None, recorder: MetricsRecorder
) -> bool:
    """Serve until SIGTERM or SIGINT; return whether the server started at all. A member needs no socket."""
    app = create_app(settings, loaded, recorder, pulse=Pulse(settings))
    tls = settings.serving_context()
    config = server_config(app, tls=tls)

    async def started() -> None:
        if listening is not None:
            url = base_url(listening, has_tls=tls is not None)
            _log.info("serving at %s", url)
            announce(PROGRAM, url, app.state.service.boot_id)

    server = HttpServer(config, started=started, stopping=lambda: app.state.service.close())  # noqa: PLW0108 - set at the start
    server.run(sockets=[listening] if listening else [])
    return server.started
