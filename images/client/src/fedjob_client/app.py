"""The client's HTTP application.

A client in a pod or a local run serves the *job API*, to which the operator posts tasks. A host does so for many
clients. The site's agent builds a member's application from the same parts.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.hosted import LoadedHost
from fedjob_client._program.probe_routes import probe_router
from fedjob_client._program.pulse import Pulse
from fedjob_client._program.routes import job_router
from fedjob_client._program.server import PROGRAM, check_access, check_server_access, serving, session_for
from fedjob_client._program.service import Service
from fedjob_client._program.simple_routes import simple_router
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.settings import Settings
from fedjob_protocol._http.application import Application
from fedjob_protocol.config import Role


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
    if settings.server_urls:
        raise ValueError("this application registers with no server; run fedjob-client --server-url instead")

    @asynccontextmanager
    async def lifespan(app: Application) -> AsyncIterator[None]:
        async with session_for(settings) as session:
            service = Service(settings, loaded, session, recorder or MetricsRecorder())
            async with serving(app, service, pulse):
                yield

    basic_router = probe_router if isinstance(loaded, LoadedHost) else simple_router
    is_model_server = loaded is not None and loaded.config.role is Role.SERVER
    check = partial(check_server_access if is_model_server else check_access, settings)
    return Application(PROGRAM, [job_router, basic_router], check, is_documented=True, lifespan=lifespan)
