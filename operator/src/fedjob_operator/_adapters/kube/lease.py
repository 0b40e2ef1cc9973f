"""Leader election by a Lease: its holder drives the jobs.

Two operators that both believe they hold it would only slow each other down. Resource versions keep them from
overwriting a status, and aggregators ignore the one with the lower term.

The Kubernetes client's election is not used: it neither releases the Lease nor has a timeout for requests.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import LEASES, integer, text, version_of
from fedjob_operator._api.types import Document, as_object
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError

log = logging.getLogger(__name__)

DURATION_SECONDS: Final = 15
"""Validity of a Lease after its last renewal."""
RENEW_SECONDS: Final = 5.0
WAIT_SECONDS: Final = 1.0
"""Interval at which other operators read the Lease, and so the time to take over a released one."""
LOOK_SECONDS: Final = 3.0
"""The time limit of one attempt to acquire or renew the Lease."""
RETRY_SECONDS: Final = 1.0
GIVE_UP_SECONDS: Final = 10.0
"""Time without a renewal after which the holder stops, before another operator may start."""


@dataclass(eq=False)
class LeaseKeeper:
    """Acquires a Lease and keeps it."""

    api: KubeClient
    """Client with its own concurrency limit, so that a busy operator does not lose its Lease."""
    namespace: str
    name: str
    identity: str
    """Name of this operator; a process that follows in the same pod has the same."""
    on_change: Callable[[bool], Awaitable[None]]
    """Awaited when this operator acquires or loses the Lease."""
    clock: Callable[[], datetime]
    monotonic: Callable[[], float]

    def __post_init__(self) -> None:
        self._renewed_at = 0.0
        self._settled_at: float | None = None
        """The last time at which the holder was known, or the API server was unavailable."""
        self._version = ""
        self._looked_at: float | None = None
        self._expires_at = 0.0
        """For another operator's Lease: its last version, when we read it, and when it ends by our clock."""
        self._written: Document | None = None
        """The Lease as last written by this operator."""
        self.is_held: bool | None = None
        """Whether this operator holds the Lease; ``None`` until it was read. May be read from another thread."""

    def unsettled_seconds(self) -> float:
        """Return how long the Lease has had no known holder, or a change of its holder has taken.

        Time without an answer from the API server does not count. May be called from another thread.
        """
        return 0.0 if self._settled_at is None else self.monotonic() - self._settled_at

    async def run(self) -> None:
        """Acquire the Lease, renew it, and start over when it is lost; until cancelled."""
        self._settled_at = self.monotonic()
        while True:
            started_at = self.monotonic()
            try:
                async with asyncio.timeout(LOOK_SECONDS):
                    holds = await self._acquire_or_renew()
            except (ApiError, TimeoutError) as error:
                log.warning("cannot renew or read the Lease %s: %s", self.name, _reason(error))
                if not isinstance(error, ApiRefusedError):
                    self._settled_at = self.monotonic()
                if self.monotonic() - self._renewed_at >= GIVE_UP_SECONDS:
                    await self._become(holds=False)
                await asyncio.sleep(RETRY_SECONDS)
            else:
                if holds:
                    self._renewed_at = started_at
                await self._become(holds=holds)
                self.is_held = holds
                self._settled_at = self.monotonic()
                await asyncio.sleep(self._pause())

    async def release(self) -> None:
        """Release the Lease, so that the next operator need not wait; best effort."""
        if not self.is_held:
            return
        self.is_held = False
        try:
            async with asyncio.timeout(2):
                lease = await self.api.get(LEASES, self.namespace, self.name) or {}
                spec = as_object(lease.get("spec"))
                if spec.get("holderIdentity") == self.identity:
                    free = {**spec, "holderIdentity": "", "leaseDurationSeconds": 1}
                    await self.api.replace(LEASES, self.namespace, {**lease, "spec": free})
        except (ApiError, TimeoutError) as error:
            log.warning("cannot release the Lease %s: %s", self.name, _reason(error))

    async def _become(self, *, holds: bool) -> None:
        if holds != bool(self.is_held):
            self.is_held = holds
            log.info("%s the Lease %s", "holding" if holds else "no longer holding", self.name)
            await self.on_change(holds)

    def _pause(self) -> float:
        """Return the seconds until the next check."""
        if self.is_held:
            return RENEW_SECONDS * random.uniform(0.8, 1.0)  # noqa: S311 - jitter
        return min(WAIT_SECONDS, max(self._expires_at - self.monotonic(), 0.0))

    async def _acquire_or_renew(self) -> bool:
        """Renew or take the Lease if possible; return whether this operator holds it now."""
        if (written := self._written) is not None:
            # Renew in one request, which matters on a busy processor; if that fails, read the Lease the next time.
            self._written = None
            if await self._take(written, as_object(written.get("spec"))):
                return True
        lease = await self.api.get(LEASES, self.namespace, self.name)
        if lease is None:
            metadata = {"name": self.name, "namespace": self.namespace}
            new = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
            return await self._take(new, {"acquireTime": self._now(), "leaseTransitions": 0})
        spec = as_object(lease.get("spec"))
        holder = text(spec.get("holderIdentity"))
        if holder == self.identity:
            return await self._take(lease, spec)
        if holder and not self._has_expired(lease, spec):
            return False
        transitions = (integer(spec.get("leaseTransitions")) or 0) + 1
        return await self._take(lease, {**spec, "acquireTime": self._now(), "leaseTransitions": transitions})

    def _has_expired(self, lease: Document, spec: Document) -> bool:
        """Return whether the Lease has expired by our own clock: the holder's may be wrong."""
        now = self.monotonic()
        looked_at = self._looked_at
        self._looked_at = now
        if version_of(lease) != self._version:
            # It was renewed at some time since our previous reading, so its duration is counted from that.
            self._version = version_of(lease)
            duration = integer(spec.get("leaseDurationSeconds")) or DURATION_SECONDS
            earliest_renewal = now if looked_at is None else looked_at
            self._expires_at = earliest_renewal + duration
        return now >= self._expires_at

    async def _take(self, lease: Document, spec: Document) -> bool:
        """Write the Lease with this operator as the holder, renewed now; return whether no other one was faster."""
        holder_fields = {
            "holderIdentity": self.identity,
            "leaseDurationSeconds": DURATION_SECONDS,
            "renewTime": self._now(),
        }
        write = self.api.replace if version_of(lease) else self.api.create
        try:
            self._written = await write(LEASES, self.namespace, {**lease, "spec": {**spec, **holder_fields}})
        except ApiRefusedError as error:
            if not error.is_conflict:
                raise
            return False
        return True

    def _now(self) -> str:
        return self.clock().strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def _reason(error: Exception) -> str:
    return str(error) or "no answer in time"
