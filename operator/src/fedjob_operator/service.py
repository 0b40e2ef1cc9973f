"""The operator's process: create all parts, run them, and stop them in order."""

import asyncio
import base64
import binascii
import hashlib
import hmac
import logging
import os
import secrets
import time
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Final, Literal

import aiohttp

from fedjob_operator.adapters.http import HttpPrograms
from fedjob_operator.adapters.kube.client import KubeClient, Login, log_in
from fedjob_operator.adapters.kube.documents import SECRETS, ApiError, ApiRefusedError, Document, JobKey, text
from fedjob_operator.adapters.kube.events import EventWriter
from fedjob_operator.adapters.kube.lease import LeaseKeeper
from fedjob_operator.adapters.kube.pods import KubePods, through_api_server
from fedjob_operator.adapters.metrics import OperatorMetrics
from fedjob_operator.api.status import Images
from fedjob_operator.api.types import as_object
from fedjob_operator.build.names import MANAGED_BY_LABEL, MANAGER
from fedjob_operator.build.settings import JobSettings
from fedjob_operator.core.context import Platform
from fedjob_operator.driver import END_SECONDS, Dependencies, JobDriver, Supervisor, Watches, background
from fedjob_operator.health import HealthServer, Heart, ProbeResult
from fedjob_operator.ports import Programs
from fedjob_protocol.errors import FedJobError

log = logging.getLogger(__name__)
HEALTH_PORT: Final = 8080
KEY_BYTES: Final = 32
_KEY_ENTRY: Final = "key"
KEY_SECONDS: Final = 30.0
"""Interval at which the leading operator checks that the Secret still contains its key."""
KEY_RETRY_SECONDS: Final = 2.0
FLUSH_SECONDS: Final = 0.5
CONNECTIONS: Final = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatorSettings:
    """Settings of an operator, one per flag of ``fedjob-operator``, which has the defaults and descriptions."""

    jobs: JobSettings
    namespaces: tuple[str, ...]
    namespace: str
    identity: str
    key_secret: str
    lease: str
    host: str
    health_port: int
    metrics_port: int
    reach: Literal["direct", "api-proxy"]
    kubeconfig: str | None
    context: str | None


def utc_now() -> datetime:
    """Return the time in UTC."""
    return datetime.now(UTC)  # noqa: TID251 - the edge that hands the clock in


async def serve(settings: OperatorSettings) -> None:
    """Run the operator until cancelled; stopping takes a few seconds at most.

    Raises:
        LoginError: There are no usable credentials for an API server.
        OSError: A port cannot be listened on.
    """
    await _Operator(settings, await log_in(settings.kubeconfig, settings.context)).run()


class _Operator:
    """The parts of the operator and their connections."""

    def __init__(self, settings: OperatorSettings, login: Login) -> None:
        self._settings = settings
        self._login = login
        self._shared: Dependencies | None = None
        self._supervisor = Supervisor(drive=self._drive)
        self._metrics = OperatorMetrics(
            pods=self._supervisor.pods,
            phases=self._supervisor.phases,
            jobs=self._supervisor.jobs,
            is_leading=lambda: self._supervisor.is_leading,
        )
        # Separate clients: whatever blocks the first one, the Lease is renewed.
        self._api, self._own_api, self._lease_api = (KubeClient(login, at_once=at_once) for at_once in (20, 2, 2))
        self._events = EventWriter(self._own_api, instance=settings.identity, clock=utc_now)
        self._lease = LeaseKeeper(
            self._lease_api,
            namespace=settings.namespace,
            name=settings.lease,
            identity=settings.identity,
            on_change=self._lead,
            clock=utc_now,
            monotonic=time.monotonic,
        )
        self._watches = Watches(
            lambda: log_in(settings.kubeconfig, settings.context),
            self._supervisor,
            namespaces=settings.namespaces,
        )
        self._heart = Heart(
            unsettled=self._lease.unsettled_seconds,
            deaf=self._watches.failing_seconds,
            monotonic=time.monotonic,
        )

    def _readiness(self) -> ProbeResult:
        """Return the answer to a readiness probe; called from another thread."""
        if not self._watches.is_ready:
            return ProbeResult(ok=False, message="the watches have not started")
        if self._lease.is_held is None:
            return ProbeResult(ok=False, message="the Lease has not been read yet")
        return ProbeResult(ok=True, message="holding the Lease" if self._lease.is_held else "waiting for the Lease")

    async def run(self) -> None:
        """Run until cancelled; then end the jobs, the Lease, the watches, the Events and the connections.

        Return if another operator must follow, because the key has changed.
        """
        host = self._settings.host
        async with AsyncExitStack() as stack:
            health = HealthServer(host, self._settings.health_port, alive=self._heart.verdict, ready=self._readiness)
            stack.callback(health.close)
            stack.callback(self._metrics.serve(host, self._settings.metrics_port))
            _ = await stack.enter_async_context(background(self._heart.run(), "heart"))
            log.info("health on port %d of %s", health.server_port, host)
            for client in (self._api, self._own_api, self._lease_api):
                stack.push_async_callback(client.close)
            key = await self._fetch_key()
            self._shared = self._dependencies(key, self._open_programs(stack))
            stack.push_async_callback(self._events.close, FLUSH_SECONDS)
            self._watches.start()
            stack.push_async_callback(asyncio.to_thread, self._watches.stop)
            stack.push_async_callback(self._lease.release)
            stack.push_async_callback(self._lead, False)
            keeping = await stack.enter_async_context(background(self._lease.run(), "lease"))
            guarding = await stack.enter_async_context(background(self._guard_key(key), "key"))
            stack.callback(log.info, "stopping")
            ended, _ = await asyncio.wait({keeping, guarding}, return_when=asyncio.FIRST_COMPLETED)
            ended.pop().result()

    def _dependencies(self, key: bytes, programs: Callable[[KubePods], Programs]) -> Dependencies:
        return Dependencies(
            api=self._api,
            settings=self._settings.jobs,
            programs=programs,
            job_key=lambda uid: job_key(key, uid),
            platform=_platform(self._settings.jobs, key),
            clock=utc_now,
            on_change=self._events.report,
            want_model=self._supervisor.want_model,
        )

    async def _lead(self, leads: bool) -> None:  # noqa: FBT001 - a callback
        """Start or stop to drive jobs; exit if that fails, since another operator is about to drive them."""
        if left := await self._supervisor.lead(leads):
            log.critical("exiting, tasks did not stop within %g s: %s", END_SECONDS, ", ".join(left[:10]))
            os._exit(os.EX_SOFTWARE)

    async def _fetch_key(self) -> bytes:
        settings, new = self._settings, secrets.token_bytes(KEY_BYTES)
        while True:
            try:
                return await operator_key(self._own_api, settings.namespace, settings.key_secret, new)
            except ApiError as error:
                log.warning("cannot read or create the Secret %s: %s", settings.key_secret, error)
                await asyncio.sleep(KEY_RETRY_SECONDS)

    async def _guard_key(self, key: bytes) -> None:
        """Restore the key if its Secret is deleted while this operator leads; return if the Secret has another key."""
        settings = self._settings
        while True:
            await asyncio.sleep(KEY_SECONDS)
            if not self._supervisor.is_leading:
                continue
            try:
                found = await operator_key(self._own_api, settings.namespace, settings.key_secret, key)
            except (ApiError, KeyUnusableError) as error:
                log.warning("cannot check the Secret %s: %s", settings.key_secret, error)
                continue
            if found != key:
                log.error("the key in Secret %s has changed, restarting the operator", settings.key_secret)
                return

    def _open_programs(self, stack: AsyncExitStack) -> Callable[[KubePods], Programs]:
        """Open the session for calls to pods; return a factory of HTTP adapters."""
        is_direct = self._settings.reach == "direct"
        if is_direct:
            session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=CONNECTIONS, keepalive_timeout=60))
        else:
            session = self._login.open_session()
        stack.push_async_callback(session.close)

        def programs(pods: KubePods) -> Programs:
            via = None if is_direct else partial(through_api_server, self._login.server, pods.cache)
            return HttpPrograms(session, job_key=pods.job_key, via=via)

        return programs

    def _drive(self, key: JobKey) -> JobDriver:
        assert self._shared is not None, "the watches start last"
        return JobDriver(key, self._shared)


def _platform(jobs: JobSettings, key: bytes) -> Platform:
    return Platform(
        images=Images(client=jobs.client.image, aggregator=jobs.aggregator.image),
        looks_after_finished=True,
        kept_pods=3,
        key_id=key_id(key),
        release_after_seconds=jobs.release_after_seconds,
        active_deadline_seconds=jobs.active_deadline_seconds,
        ttl_seconds_after_finished=jobs.ttl_seconds_after_finished,
    )


class KeyUnusableError(FedJobError):
    """The operator's Secret contains no valid key."""


def job_key(key: bytes, job_uid: str) -> str:
    """Return the key of a job; it does not reveal the operator's key."""
    return hmac.new(key, job_uid.encode(), hashlib.sha256).hexdigest()


def key_id(key: bytes) -> str:
    """Return a fingerprint of the key; it identifies pods with credentials from another key."""
    return job_key(key, "fingerprint")[:8]


async def operator_key(api: KubeClient, namespace: str, name: str, new: bytes) -> bytes:
    """Return the operator's key from its Secret, the only one that it reads; if there is none, create it with `new`.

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
    try:
        key = base64.b64decode(text(as_object(secret.get("data")).get(_KEY_ENTRY)), validate=True)
    except binascii.Error:
        key = b""
    if len(key) < KEY_BYTES:
        raise KeyUnusableError(
            f"Secret {where} has no {_KEY_ENTRY!r} of at least {KEY_BYTES} bytes; delete it and restart the operator, "
            "which makes a new one and replaces the pods of running jobs"
        )
    return key
