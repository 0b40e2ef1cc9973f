"""Find out why pods do not start, or were stopped.

A pod's status does not show that a volume cannot be mounted: it stays in ``ContainerCreating``. For an unprovisioned
volume, the scheduler often reports nothing. So after a delay, the warnings about the pod or its claims are read from
its Events, at a limited rate. The Events of a pod that was stopped without a reason are read once.

A pod that has not started is *held up*, and *overdue* after that delay. A *look* is one check of its Events.
"""

import asyncio
import logging
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import CLAIMS, EVENTS, meta, name_of, text, time, uid_of
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pod_view import EPOCH, HeldUp, cause_of, one_line
from fedjob_operator._api.stateless import STATE_VOLUME
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._core.state.observed import Cause
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError
from fedjob_protocol._kubernetes.pods.faults import HOLD_UPS, stop_of

log = logging.getLogger(__name__)

PATIENCE: Final = timedelta(seconds=10)
"""Time for a pod to start before its Events are listed."""
PAUSE_SECONDS: Final = 15.0
"""Pause after the first check of a job's Events; it grows by as much with each further one."""
MAX_PAUSE_SECONDS: Final = 300.0
"""Longest pause: if storage fails, a thousand jobs may list Events at the same time."""
PODS_PER_LOOK: Final = 3
EVENTS_PER_POD: Final = 50
_STATE_REMEDY: Final = "spec.clientState chooses its storageClassName; a group that keeps nothing can be `stateless`"
"""A hint for the claim of a client's state, which a job may have got by default."""
_NO_CLASS: Final = "it has no StorageClass, so nothing provisions it; name one, or make one the default of the cluster"
_SUMMARY: Final = "Unable to attach or mount volumes"
"""Start of Events that name the missing volumes but not the cause."""
_FAILED_PROBE_OR_HOOK: Final = re.compile(r"failed (liveness|startup) probe|PostStartHook")


def unprovisioned(claim: Document, events: Iterable[Document]) -> Cause:
    """Return why a claim has no volume, by the newest warning about it. Pure."""
    newest = max(events, key=_relevance, default={})
    # The API server has filled in the default class, if there is one. Without a class, Kubernetes gives no warning.
    lacks_class = "spec" in claim and not as_object(claim["spec"]).get("storageClassName")
    likely_cause = _NO_CLASS if lacks_class else "it is being provisioned"
    why = text(newest.get("message")) or likely_cause
    is_client_state = f"-{STATE_VOLUME}-" in name_of(claim)
    remedy = f" ({_STATE_REMEDY})" if is_client_state else ""
    message = one_line(f"the volume claim {name_of(claim)} has no volume yet{remedy}: {why}")
    return Cause(reason=Reason.VOLUME_UNAVAILABLE, message=message)


def waiting_from_events(events: Iterable[Document]) -> Cause | None:
    """Return why a pod does not start, by the newest warning about it; ``None`` if there is none. Pure."""
    relevant = [event for event in events if text(event.get("reason")) in HOLD_UPS]
    newest = max(relevant, key=_relevance, default=None)
    if newest is None:
        return None
    reason = text(newest.get("reason"))
    message = text(newest.get("message"))
    return Cause(reason=HOLD_UPS[reason], message=one_line(f"{reason}: {message}" if message else reason))


def stop_from_events(events: Iterable[Document]) -> Cause | None:
    """Return why the kubelet has stopped a pod whose status does not say so. Pure.

    The status lacks the kubelet's reason if the program exits with 0, and never mentions a failed probe or hook.
    """
    for event in events:
        reason = text(event.get("reason"))
        message = text(event.get("message"))
        if reason == "Killing" and _FAILED_PROBE_OR_HOOK.search(message):
            # The kubelet promises a restart whatever the pod's policy is.
            return Cause(reason=Reason.TERMINATED, message=one_line(message.removesuffix(", will be restarted")))
        if stop := stop_of({"reason": reason, "message": message}):
            return cause_of(stop)
    return None


def _relevance(event: Document) -> tuple[bool, datetime]:
    """Return a sort key that prefers Events which name a cause, and among those the newest."""
    names_cause = not text(event.get("message")).startswith(_SUMMARY)
    return names_cause, last_seen(event)


def last_seen(event: Document) -> datetime:
    """Return the time at which an Event last occurred."""
    times = (
        event.get("lastTimestamp"),
        as_object(event.get("series")).get("lastObservedTime"),
        event.get("eventTime"),
        meta(event).get("creationTimestamp"),
    )
    return max((moment for value in times if (moment := time(value))), default=EPOCH)


@dataclass(eq=False)
class HoldUps:
    """Finds out why pods of one job do not start, and records it in the cache.

    Pods with the fewest checks come first, then aggregators, then clients in order.
    """

    api: KubeClient
    cache: PodCache
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._looks: dict[str, int] = {}
        """Number of checks of each pod that is held up."""
        self._was_refused = False

    async def run(self) -> None:
        """Check the Events whenever a pod is held up or stopped; until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._explain_stops())
            await self._explain_hold_ups()

    async def _explain_stops(self) -> None:
        while await self.cache.stopped.wait():
            self.cache.stopped.clear()
            for uid in self.cache.unexplained():
                fields = f"involvedObject.uid={uid}"
                events = []
                try:
                    events = await self.api.list(EVENTS, self.cache.key.namespace, fields=fields, limit=EVENTS_PER_POD)
                except ApiError as error:
                    log.warning("cannot list the Events of a pod that was stopped: %s", error)
                self.cache.explain_stop(uid, stop_from_events(events))

    async def _explain_hold_ups(self) -> None:
        while True:
            now = self.clock()
            held = self.cache.held_up()
            overdue = [pod for pod in held if pod.since + PATIENCE <= now]
            if not overdue:
                # A pod that gets held up during this pause is not overdue before its end.
                first = min([now, *(pod.since for pod in held)])
                await asyncio.sleep((first + PATIENCE - now).total_seconds())
                continue
            try:
                await self._look(overdue)
                pause = min(PAUSE_SECONDS * max(1, *self._looks.values()), MAX_PAUSE_SECONDS)
            except ApiError as error:
                is_refused = isinstance(error, ApiRefusedError)
                is_repeated_refusal = is_refused and self._was_refused
                if not is_repeated_refusal:
                    log.warning("cannot list the Events of pods that do not start: %s", error)
                self._was_refused |= is_refused
                pause = MAX_PAUSE_SECONDS if is_refused else PAUSE_SECONDS
            await asyncio.sleep(pause)

    async def _look(self, held: list[HeldUp]) -> None:
        self._looks = {pod.uid: self._looks.get(pod.uid, 0) for pod in held}
        held.sort(key=lambda pod: (self._looks[pod.uid], pod.role, pod.index))
        for pod in held[:PODS_PER_LOOK]:
            self._looks[pod.uid] += 1
            self.cache.explain(pod.uid, await explain(self.api, self.cache.key.namespace, pod))


async def explain(api: KubeClient, namespace: str, pod: HeldUp) -> Cause | None:
    """Return why a pod does not start, by the warnings about it or its claims."""

    async def warnings(uid: str) -> list[Document]:
        return await api.list(EVENTS, namespace, fields=f"involvedObject.uid={uid},type=Warning", limit=EVENTS_PER_POD)

    for name in pod.claims:
        claim = await api.get(CLAIMS, namespace, name)
        if claim is not None and as_object(claim.get("status")).get("phase") == "Pending":
            return unprovisioned(claim, await warnings(uid_of(claim)))
    if pod.claims:  # they are listed only for a pod without a node, about which no kubelet has warned yet
        return None
    return waiting_from_events(await warnings(pod.uid))
