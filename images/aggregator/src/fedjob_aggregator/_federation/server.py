"""Start and run the hub for ``fedjob-aggregator hub``.

One event loop serves two ports: a public one for the sites, and one for the coordinator and the operator. On the public
port, the hub answers each site's agent itself. Requests of members are forwarded to their job's aggregator.
"""

import asyncio
import logging
import secrets
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NoReturn

from fastapi import APIRouter
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from fedjob_aggregator._federation.admin_routes import federation_routes, job_routes
from fedjob_aggregator._federation.admin_service import AdminService
from fedjob_aggregator._federation.folder import HubFolder
from fedjob_aggregator._federation.forwarding import Forwarder
from fedjob_aggregator._federation.project_routes import coordinator_routes, researcher_routes
from fedjob_aggregator._federation.settings import HubSettings, HubSettingsError
from fedjob_aggregator._federation.site_routes import agent_routes, login_routes
from fedjob_aggregator._federation.site_service import SiteService
from fedjob_aggregator._federation.state import HubState, Timing
from fedjob_aggregator._federation.tls import PublicTls
from fedjob_aggregator._http.server import AggregatorProtocol
from fedjob_aggregator._members.groups import same_secret
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.routes import HEALTH_PATH, READY_PATH, TOKEN_HEADER
from fedjob_protocol._federation.admin_api import ACCESS_FILE, LEASE_SECONDS, HubAccess
from fedjob_protocol._federation.routes import MEMBERS_ROOT
from fedjob_protocol._http.application import Application, Status, answer, described
from fedjob_protocol._http.server import HttpServer, server_config
from fedjob_protocol._privacy.credentials import TOKEN_VARIABLE
from fedjob_protocol._privacy.tls import PodTls
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol._runtime.process import BACKLOG, base_url, check_reach, host_and_port, listen
from fedjob_protocol._storage.durable import write_durably

TITLE: Final = "FederatedJob hub"
TICK_SECONDS: Final = 1.0
HANDSHAKE_SECONDS: Final = 20.0

_log = logging.getLogger(__name__)


class HubServer:
    """Opens ports and folder. Then run `http`; ``ready`` gets the coordinator's URL once both ports serve.

    Raises:
        FedJobError: An option, a port or the folder cannot be used.
        OSError: The folder cannot be read or written.
    """

    def __init__(
        self,
        settings: HubSettings,
        environment: Mapping[str, str],
        ready: Callable[[str], None],
        timing: Timing | None = None,
    ) -> None:
        settings.check()
        pod_tls = PodTls.read(environment)
        admin_tls = pod_tls.serving() if pod_tls else None
        self._tls = _public_tls(settings)
        self._ready = ready
        self._token = environment.get(TOKEN_VARIABLE) or secrets.token_hex(32)
        timing = timing or Timing(lease_seconds=settings.lease_seconds or LEASE_SECONDS)
        with ExitStack() as opened:  # the folder comes last: a start that fails must not change the hub's identity
            self._listen(settings, opened, has_pod_tls=pod_tls is not None)
            folder = HubFolder(settings.folder)
            opened.callback(folder.close)
            name = settings.name
            url = settings.public_url
            self.state = HubState(folder, name, url, has_authority=settings.has_authority, timing=timing)
            if self._tls:
                self._tls.load(self.state)
            if not environment.get(TOKEN_VARIABLE):  # the coordinator reads the generated token from the folder
                access = HubAccess(url=self._admin_url, token=self._token)
                write_durably(folder.path / ACCESS_FILE, [access.model_dump_json(by_alias=True).encode()])
            self.close = opened.pop_all().close  # the start has succeeded, so all stays open until then
        sites = SiteService(self.state)
        self._admin = AdminService(self.state, self._tls)
        self._forwarder = Forwarder(sites.admit)
        requests = self._admin.requests
        site_routers = [agent_routes(sites), login_routes(sites), researcher_routes(requests), _health_routes()]
        # The public port has no common check of credentials: each route makes its own.
        self._site_app = Application(TITLE, site_routers, lambda *_: None, is_documented=False)
        admin_routers = [
            job_routes(self._admin),
            federation_routes(self._admin),
            coordinator_routes(requests),
            _health_routes(),
        ]
        admin_app = Application(TITLE, admin_routers, self._check_token, is_documented=False)
        config = server_config(admin_app, AggregatorProtocol, tls=admin_tls)
        self.http = HttpServer(config, started=self._started, stopping=self._stopping)

    def _listen(self, settings: HubSettings, opened: ExitStack, *, has_pod_tls: bool) -> None:
        """Open both ports. Without ``--insecure``, one without TLS must not be reachable from other machines."""
        if not settings.is_https:
            check_reach(settings.public_host, f"{settings.url} is not encrypted", is_insecure=settings.insecure)
        if not has_pod_tls:
            check_reach(settings.admin_host, "the coordinator's port is not encrypted", is_insecure=settings.insecure)
        self.public_socket = opened.enter_context(listen(settings.public_host, settings.public_port))
        admin = listen(settings.admin_host, settings.admin_port, option="--admin-port")
        self.admin_socket = opened.enter_context(admin)
        self._admin_url = base_url(admin, has_tls=has_pod_tls)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request to the public port."""
        is_of_member = scope["path"].startswith(MEMBERS_ROOT.format(job=""))
        if is_of_member:
            await self._forwarder(scope, receive, send)
        else:
            await self._site_app(scope, receive, send)

    def tick(self) -> None:
        """Renew the certificate if it is due, and let invitations, connections and unannounced jobs expire."""
        if self._tls:
            self._tls.renew(self.state)
        with suppress(Refusal):  # the disk's error is logged, and the next tick tries again
            self.state.tick()

    def _check_token(self, _method: str, path: str, headers: Headers) -> None:
        if path not in {HEALTH_PATH, READY_PATH} and not same_secret(self._token, headers.get(TOKEN_HEADER)):
            raise Refusal(ErrorCode.BAD_TOKEN, f"{TOKEN_HEADER} is missing or not valid for this hub")

    async def _started(self) -> None:
        """Add the public port to the running server, with this object as its application."""
        protocol = partial(AggregatorProtocol, server_config(self), self.http.server_state, {})
        host, port, *_ = self.public_socket.getsockname()
        address = host_and_port(host, port)
        public = await asyncio.get_running_loop().create_server(
            protocol,
            sock=self.public_socket,
            backlog=BACKLOG,
            ssl=self._tls.context if self._tls else None,
            ssl_handshake_timeout=HANDSHAKE_SECONDS if self._tls else None,
        )
        self.http.servers.append(public)
        self._ticking = asyncio.create_task(self._keep_ticking())
        identity = self.state.keyring.identity
        _log.info("serving the federation %s at %s, on %s", identity.federation, identity.url, address)
        self._ready(self._admin_url)

    async def _keep_ticking(self) -> NoReturn:
        while True:
            await asyncio.sleep(TICK_SECONDS)
            try:
                self.tick()
            except Exception:  # noqa: BLE001 - without this task, no lease ends and no certificate is renewed
                _log.exception("failed to check leases and certificates")

    async def _stopping(self) -> None:
        with suppress(Refusal):
            self.state.stop()
        await cancel_all([self._ticking])
        await self._admin.close()
        await self._forwarder.close()


def _public_tls(settings: HubSettings) -> PublicTls | None:
    if settings.tls_cert is None:
        return PublicTls() if settings.has_tls else None
    try:
        return PublicTls((settings.tls_cert, settings.tls_key or settings.tls_cert))
    except OSError as error:
        remedy = "give the certificate and, in --tls-key, its key, both as PEM and without a password"
        raise HubSettingsError(f"--tls-cert {settings.tls_cert} cannot be used: {error}; {remedy}") from error


def _health_routes() -> APIRouter:
    router = APIRouter()

    @router.get(HEALTH_PATH, **described(Status))
    @router.get(READY_PATH, **described(Status))
    async def probe(_request: Request) -> Response:
        return answer(Status(status="ok"))

    return router
