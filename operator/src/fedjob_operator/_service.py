"""The operator's process: create all parts, run them, and stop them in order.

``fedjob-operator`` calls `serve`, which logs in to the cluster, watches jobs, and serves probes and metrics. It also
competes for the Lease: only the operator that holds this object leads, and drives jobs. The operator's key is a Secret
from which the key of each job is derived, and from that the credentials of its pods.
"""

import asyncio
import base64
import binascii
import hashlib
import hmac
import logging
import os
import secrets
import socket
import ssl
import time
from asyncio.sslproto import SSLProtocol
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated, Final, Literal

import aiohttp
from cyclopts import Parameter, Token
from pydantic import ValidationError

from fedjob_operator._adapters.connections import Connections, Share
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._adapters.kube.client import KubeClient, log_in
from fedjob_operator._adapters.kube.crds import CrdGuard
from fedjob_operator._adapters.kube.documents import SECRETS, text
from fedjob_operator._adapters.kube.events import EventWriter
from fedjob_operator._adapters.kube.federations import Federations
from fedjob_operator._adapters.kube.hub_keeper import HubKeeper
from fedjob_operator._adapters.kube.hubs import Hubs
from fedjob_operator._adapters.kube.lease import LeaseKeeper
from fedjob_operator._adapters.kube.pods import KubePods, through_api_server
from fedjob_operator._adapters.kube.sweep import Sweep
from fedjob_operator._adapters.metrics import OperatorMetrics
from fedjob_operator._api.problems import problems_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._build.names import MANAGED_BY_LABEL, MANAGER
from fedjob_operator._core.state.context import Platform
from fedjob_operator._driver import END_SECONDS, Dependencies, JobDriver, Supervisor, Watches
from fedjob_operator._health import HealthServer, Heart, ProbeResult
from fedjob_operator._ports import Programs
from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._codes.routes import METRICS_PORT
from fedjob_protocol._http.metrics import serve_metrics
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol._kubernetes.login import SERVICE_ACCOUNT, Login, pod_namespace
from fedjob_protocol._kubernetes.session import open_session
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.tls import PodTls
from fedjob_protocol._runtime.concurrency import background
from fedjob_protocol._runtime.options import CommandSettings, CommaSeparated, Port
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._runtime.system import allow_open_files
from fedjob_protocol.config import POD_IPS_VARIABLE

log = logging.getLogger(__name__)
HEALTH_PORT: Final = 8080
KEY_BYTES: Final = 32
_KEY_ENTRY: Final = "key"
KEY_SECONDS: Final = 30.0
"""Interval at which the leading operator checks that the Secret still contains its key."""
KEY_RETRY_SECONDS: Final = 2.0
FLUSH_SECONDS: Final = 0.5
"""Time for the last Events to be written when the operator stops."""
OPEN_FILES: Final = 1 << 20
TLS_BUFFER_BYTES: Final = 16 << 10
"""asyncio's buffer for each connection. With its own 256 KiB, those to 2000 pods would exceed the operator's memory."""


def job_settings(_type: type, tokens: Sequence[Token]) -> JobSettings:
    """Parse the settings of all jobs."""
    try:
        return JobSettings.model_validate_json(tokens[-1].value, by_alias=True, by_name=False)
    except ValidationError as error:
        raise ValueError("; ".join(map(str, problems_of(error, JobSettings)))) from error


AS_JSON: Final = Parameter(converter=job_settings, accepts_keys=False, show_default=False)


def own_identity() -> str:
    """Return a unique name for this process."""
    return f"{socket.gethostname()}_{os.getpid()}_{secrets.token_hex(4)}"


@dataclass(frozen=True, kw_only=True)
class OperatorSettings(CommandSettings):
    """Settings of an operator."""

    log_format: Literal["text", "json"] = "text"
    """Format of log lines."""
    jobs: Annotated[JobSettings, AS_JSON] = field(default_factory=JobSettings)
    """Settings for all jobs as JSON: the chart's value jobs."""
    namespaces: CommaSeparated = ()
    """Comma-separated namespaces to watch for jobs. [default: all]"""
    namespace: Annotated[str, Parameter(show_default=False)] = field(
        default_factory=lambda: pod_namespace(SERVICE_ACCOUNT, environment={})
    )
    """Namespace of the operator, with its Lease and key. [default: that of the pod, or default]"""
    identity: Annotated[str, Parameter(show_default=False)] = field(default_factory=own_identity)
    """Unique name of this operator in the Lease, such as that of its pod. [default: host name and a random part]"""
    key_secret: str = "fedjob-operator-key"  # noqa: S105 - its name
    """Secret with the key for the credentials of jobs; created if it does not exist."""
    lease: str = "fedjob-operator"
    """Lease for the leader election."""
    host: str = "0.0.0.0"  # noqa: S104 - a pod
    """Address to listen on for health checks and metrics."""
    health_port: Port = HEALTH_PORT
    """Port of /healthz and /readyz; 0 picks a free one."""
    metrics_port: Port = METRICS_PORT
    """Port of /metrics; 0 picks a free one."""
    reach: Literal["direct", "api-proxy"] = "direct"
    """Reach pods directly, or from outside the cluster through the API server."""
    kubeconfig: str | None = None
    """Kubeconfig file. [default: KUBECONFIG, the pod's ServiceAccount, or ~/.kube/config]"""
    context: str | None = None
    """Context of the kubeconfig. [default: the current one]"""


async def serve(settings: OperatorSettings) -> None:
    """Run the operator until cancelled; stopping takes a few seconds at most.

    It ends the jobs, the Lease, the watches, the Events and the connections, in this order. Return if another operator
    must follow, because the key has changed or a CRD was replaced with an older one.

    Raises:
        LoginError: There are no usable credentials for an API server.
        OSError: A port cannot be listened on.
    """
    login = await log_in(settings.kubeconfig, settings.context)
    # Separate clients, so that the Lease is renewed however many requests of jobs are waiting.
    api = KubeClient(login, at_once=20)
    own_api = KubeClient(login, at_once=2)  # for Events and the operator's key
    lease_api = KubeClient(login, at_once=2)
    # The two lambdas use `shared`, `hubs` and `key`, which are set below, before the watches start.
    supervisor = Supervisor(drive=lambda job: JobDriver(job, shared), sweep=Sweep(api, settings.namespaces))
    federations = Federations(
        keep=lambda federation: HubKeeper(
            key=federation, hubs=hubs, settings=settings.jobs, key_id=key_id(key), clock=utc_now
        )
    )
    metrics = OperatorMetrics(
        pods=supervisor.pods,
        phases=supervisor.phases,
        jobs=supervisor.jobs,
        is_leading=lambda: supervisor.is_leading,
    )
    events = EventWriter(own_api, instance=settings.identity, clock=utc_now)
    lease = LeaseKeeper(
        lease_api,
        namespace=settings.namespace,
        name=settings.lease,
        identity=settings.identity,
        on_change=partial(_lead, supervisor, federations),
        clock=utc_now,
        monotonic=time.monotonic,
    )
    watches = Watches(login, supervisor, namespaces=settings.namespaces, federations=federations)
    crds = CrdGuard(own_api)
    heart = Heart(unsettled=lease.unsettled_seconds, deaf=watches.failing_seconds, monotonic=time.monotonic)

    # The stack calls its callbacks in reverse order when the operator stops.
    async with AsyncExitStack() as stack:
        ready = partial(_readiness, crds, watches, lease)
        health = HealthServer(settings.host, settings.health_port, alive=heart.verdict, ready=ready)
        stack.callback(health.close)
        metrics_server = serve_metrics(metrics.registry, settings.host, settings.metrics_port, _metrics_tls())
        stack.enter_context(metrics_server)
        stack.callback(metrics_server.shutdown)
        _ = await stack.enter_async_context(background(heart.run(), "heart"))
        log.info("health on port %d of %s", health.server_port, health.server_name)
        for client in (api, own_api, lease_api):
            stack.push_async_callback(client.close)
        key = await _fetch_key(own_api, settings)
        await crds.until_current()
        connections = Connections(allow_open_files(OPEN_FILES))
        session = await stack.enter_async_context(_pod_session(settings, login, connections))
        proxy = None if settings.reach == "direct" else login.server
        hubs: Hubs = Hubs(api=api, session=session, key_of=partial(job_key, key), proxy=proxy)
        images = Images(client=settings.jobs.client.image, aggregator=settings.jobs.aggregator.image)
        shared: Dependencies = Dependencies(
            api=api,
            login=login,
            programs=partial(_programs, session, connections, proxy),
            hub=hubs.of_job,
            job_key=partial(job_key, key),
            # The id is in the names of Secrets, which are immutable. Those with the bare id may lack certificates.
            platform=Platform(
                jobs=settings.jobs, images=images, looks_after_finished=True, kept_pods=3, key_id=f"{key_id(key)}-tls"
            ),
            clock=utc_now,
            on_change=events.report,
            want_model=supervisor.want_model,
        )
        stack.push_async_callback(events.close, FLUSH_SECONDS)
        watches.start()
        stack.push_async_callback(asyncio.to_thread, watches.stop)
        stack.push_async_callback(lease.release)
        stack.push_async_callback(_lead, supervisor, federations, leads=False)
        keeping = await stack.enter_async_context(background(lease.run(), "lease"))
        guarding = await stack.enter_async_context(background(_guard_key(own_api, settings, supervisor, key), "key"))
        checking = await stack.enter_async_context(background(crds.until_outdated(), "crds"))
        stack.callback(log.info, "stopping")
        ended, _ = await asyncio.wait({keeping, guarding, checking}, return_when=asyncio.FIRST_COMPLETED)
        ended.pop().result()  # raises the error of the task that has ended, if it had one


def _metrics_tls() -> ssl.SSLContext | None:
    """In a pod, return a context with a certificate of its own. Prometheus sends no token, and does not verify it."""
    if POD_IPS_VARIABLE not in os.environ:
        return None
    authority = Authority(secrets.token_hex(KEY_BYTES))
    return PodTls(authority.certificate(), authority.issue("operator", 0)).serving()


def _readiness(crds: CrdGuard, watches: Watches, lease: LeaseKeeper) -> ProbeResult:
    """Return the answer to a readiness probe; called from another thread."""
    if crds.refusal:
        return ProbeResult(ok=False, message=crds.refusal)
    if not watches.is_ready:
        return ProbeResult(ok=False, message="the watches have not started")
    if lease.is_held is None:
        return ProbeResult(ok=False, message="the Lease has not been read yet")
    return ProbeResult(ok=True, message="holding the Lease" if lease.is_held else "waiting for the Lease")


async def _lead(supervisor: Supervisor, federations: Federations, leads: bool) -> None:  # noqa: FBT001 - a callback
    """Start or stop driving jobs; exit if that fails, since another operator is about to drive them."""
    stuck_tasks = await federations.lead(leads, END_SECONDS)
    if not stuck_tasks:
        stuck_tasks = await supervisor.lead(leads)
    if stuck_tasks:
        log.critical("exiting, tasks did not stop within %g s: %s", END_SECONDS, ", ".join(stuck_tasks[:10]))
        os._exit(os.EX_SOFTWARE)


async def _fetch_key(api: KubeClient, settings: OperatorSettings) -> bytes:
    while True:
        try:
            return await operator_key(api, settings.namespace, settings.key_secret, secrets.token_bytes(KEY_BYTES))
        except ApiError as error:
            log.warning("cannot read or create the Secret %s: %s", settings.key_secret, error)
            await asyncio.sleep(KEY_RETRY_SECONDS)


async def _guard_key(api: KubeClient, settings: OperatorSettings, supervisor: Supervisor, key: bytes) -> None:
    """Restore the key if its Secret is deleted while this operator leads; return if the Secret has another key."""
    stored_key = key
    while stored_key == key:
        await asyncio.sleep(KEY_SECONDS)
        if supervisor.is_leading:
            try:
                stored_key = await operator_key(api, settings.namespace, settings.key_secret, key)
            except (ApiError, KeyUnusableError) as error:
                log.warning("cannot check the Secret %s: %s", settings.key_secret, error)
    log.error("the key in Secret %s has changed, restarting the operator", settings.key_secret)


def _pod_session(settings: OperatorSettings, login: Login, connections: Connections) -> aiohttp.ClientSession:
    """Open the session for calls to pods. It has no limit of its own, at which one job would hold up the others."""
    if settings.reach != "direct":
        return open_session(login)
    SSLProtocol.max_size = TLS_BUFFER_BYTES
    if connections.keeps_idle:
        return aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=60))
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0, force_close=True))


def _programs(session: aiohttp.ClientSession, connections: Connections, proxy: str | None, pods: KubePods) -> Programs:
    """Return the HTTP adapter of a job; ``proxy`` is the API server, if pods are reached through it."""
    via = partial(through_api_server, proxy, pods.cache) if proxy else None
    return HttpPrograms(session, job_key=pods.job_key, via=via, share=Share(connections))


class KeyUnusableError(FedJobError):
    """The operator's Secret contains no valid key."""


def job_key(key: bytes, job_uid: str) -> str:
    """Return the key of a job; it does not reveal the operator's key."""
    return hmac.new(key, job_uid.encode(), hashlib.sha256).hexdigest()


def key_id(key: bytes) -> str:
    """Return a fingerprint of the key; it identifies pods with credentials from another key."""
    return job_key(key, "fingerprint")[:8]


async def operator_key(api: KubeClient, namespace: str, name: str, new: bytes) -> bytes:
    """Return the operator's key from its Secret. If that does not exist, create it with the key ``new``.

    Raises:
        KeyUnusableError: The Secret exists and contains no valid key.
        ApiError: It can be neither read nor created now.
    """
    while True:
        secret = await api.get(SECRETS, namespace, name)
        if secret is not None:
            return _key(secret, f"{namespace}/{name}")
        log.warning("Secret %s does not exist, creating it", name)
        try:
            await api.create(SECRETS, namespace, _secret(name, new))
        except ApiRefusedError as error:
            if not error.is_conflict:  # another operator was faster: use its key
                raise


def _secret(name: str, key: bytes) -> Document:
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name, "labels": {MANAGED_BY_LABEL: MANAGER}},
        "type": "Opaque",
        "immutable": True,
        "data": {_KEY_ENTRY: base64.b64encode(key).decode()},
    }


def _key(secret: Document, where: str) -> bytes:
    encoded = text(as_object(secret.get("data")).get(_KEY_ENTRY))
    try:
        key = base64.b64decode(encoded, validate=True)
    except binascii.Error:
        key = b""
    if len(key) < KEY_BYTES:
        raise KeyUnusableError(
            f"Secret {where} has no {_KEY_ENTRY!r} of at least {KEY_BYTES} bytes; delete it and restart the operator, "
            "which makes a new one and replaces the pods of running jobs"
        )
    return key
