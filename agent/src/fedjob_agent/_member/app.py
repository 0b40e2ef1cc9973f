"""The HTTP application of a member.

A member only connects out: it fetches the operator's requests from its server, and passes them to its job API in
memory. On its port, if it has one, it serves only probes and predictions.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from fedjob_agent._member.mandated_service import MandatedService, member_service
from fedjob_agent._member.registration import Membership
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.routes import job_router
from fedjob_client._program.server import PROGRAM, check_access, serving, session_for
from fedjob_client._program.simple_routes import simple_router
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.settings import Settings
from fedjob_protocol._http.application import Application
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now

_log = logging.getLogger(__name__)


def create_member_app(settings: Settings, recorder: MetricsRecorder, pulse: Pulse | None = None) -> Application:
    """Create the application, which registers with its server when it starts."""
    api = Application(PROGRAM, [job_router], lambda *_: None, is_documented=False)  # in memory, so it needs no check

    @asynccontextmanager
    async def lifespan(app: Application) -> AsyncIterator[None]:
        async with session_for(settings) as session, AsyncExitStack() as stack:
            service = api.state.service = member_service(settings, session, recorder)
            if isinstance(service, MandatedService):
                stack.callback(service.guard.close)
            await stack.enter_async_context(serving(app, service, pulse))
            membership = await stack.enter_async_context(background(Membership(service, api).run(), "membership"))
            membership.add_done_callback(_exit_if_failed)
            yield

    app = Application(PROGRAM, [simple_router], partial(check_access, settings), is_documented=True, lifespan=lifespan)
    app.state.api = api
    return app


def _exit_if_failed(membership: asyncio.Task[None]) -> None:
    """Exit if the membership failed, since the client would keep running without taking part."""
    if not membership.cancelled() and (error := membership.exception()) is not None:
        _log.critical("the connection to the server has failed", exc_info=error)
        exit_now(EXIT_FATAL)
