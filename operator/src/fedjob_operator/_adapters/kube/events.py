"""Write the Kubernetes Events about jobs that ``kubectl describe`` shows.

After a new status is stored, `EventWriter.report` compares it with the previous one. Events are best effort: they are
dropped if there are too many, or if the API server fails.
"""

import asyncio
import hashlib
import logging
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_operator._adapters import metrics
from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import EVENTS
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import ConditionType, Document, Phase
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator._build.names import MANAGER
from fedjob_operator._core.lifecycle.spec_record import EDIT_IGNORED, SCHEDULE_CHANGED, warning_of
from fedjob_operator._core.scheduling.disruptions import stop_message
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import HEALTHY, UNREADY, Reason
from fedjob_protocol._kubernetes.errors import ApiError

log = logging.getLogger(__name__)

MAX_MESSAGE: Final = 1000
"""Longest message of an Event, in characters; the API server takes 1,024 bytes of ASCII."""
MAX_WAITING: Final = 200
"""The most Events, of all jobs, that may wait to be written."""
BURST: Final = 20
"""The most Events of one job within `WINDOW_SECONDS`."""
WINDOW_SECONDS: Final = 600.0

EXPECTED: Final = HEALTHY | UNREADY
"""Harmless reasons: reported only together with a change of phase."""
_TROUBLED: Final = frozenset({Phase.FAILED, Phase.WAITING_FOR_CLIENTS})


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A reportable change of a job."""

    reason: str
    message: str
    is_warning: bool = False


def changes(after: FederatedJobStatus, before: FederatedJobStatus) -> tuple[Change, ...]:
    """Return the reportable changes between two statuses of a job, at most one of each kind. Pure."""
    reportable: list[Change] = []
    reason = after.reason or after.phase.value
    message = after.message or ""
    if after.phase != before.phase:
        text = f"{before.phase} -> {after.phase}" + (f": {message}" if message else "")
        reportable.append(Change(reason=reason, message=text, is_warning=after.phase in _TROUBLED))
    elif after.reason != before.reason and reason not in EXPECTED:
        reportable.append(Change(reason=reason, message=message, is_warning=reason != Reason.WAITING_AT_SITE))
    new_stops = [stop for stop in after.stopped_pods or () if stop not in (before.stopped_pods or ())]
    stops = {stop.reason: stop for stop in new_stops}  # one for each reason
    reportable += [Change(reason=stop.reason, message=stop_message(stop), is_warning=True) for stop in stops.values()]
    lost = sorted(set(after.clients.lost_indices) - set(before.clients.lost_indices))
    if lost:
        text = f"lost clients: {shortened(lost, 20)}"
        reportable.append(Change(reason=Reason.CLIENT_LOST, message=text, is_warning=True))
    now = after.current_round
    then = before.current_round
    # A round is retried in a further attempt, or with a new selection of clients, a resample.
    if now and then and now.number == then.number and (now.attempt, now.resample) > (then.attempt, then.resample):
        reportable.append(_new_attempt(after, now, then))
    gpus = after.condition(ConditionType.GPUS_USED)
    gpus_before = before.condition(ConditionType.GPUS_USED)
    is_known = gpus is not None and gpus_before is not None and gpus_before.reason == gpus.reason
    if gpus and not after.holds(ConditionType.GPUS_USED) and not is_known:
        reportable.append(Change(reason=gpus.reason, message=gpus.message, is_warning=True))
    for kind in (EDIT_IGNORED, SCHEDULE_CHANGED):
        warning = warning_of(after, kind)
        if warning and warning != warning_of(before, kind):
            reportable.append(Change(reason=kind, message=warning, is_warning=True))
    return tuple(reportable)


def _new_attempt(status: FederatedJobStatus, now: CurrentRound, then: CurrentRound) -> Change:
    """Return the Event of a further attempt, which is no warning if the job was suspended or waited for sites."""
    continued_at = status.federation.continued_at if status.federation else None
    if then.started_at and any(then.started_at < end for end in (status.released_at, continued_at) if end):
        return Change(reason=Reason.RESUMED, message=f"continuing with round {now.number}", is_warning=False)
    text = f"retrying round {now.number}: attempt {now.attempt}, resample {now.resample}"
    return Change(reason="RoundRetried", message=text, is_warning=True)


@dataclass(eq=False)
class EventWriter:
    """Writes Events in the background, and drops them if there are too many."""

    api: KubeClient
    instance: str
    """Name of this operator."""
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._writing: set[asyncio.Task[None]] = set()
        self._one_at_a_time = asyncio.Lock()
        self._recent: list[tuple[datetime, str]] = []
        """Times of the Events of the last minutes, and the unique ids of their jobs."""

    def report(self, job: FederatedJob, before: FederatedJobStatus) -> None:
        """Begin to write Events about the changes of a job's status; never waits, never raises."""
        for change in changes(job.status, before):
            now = self.clock()
            if len(self._writing) >= MAX_WAITING or not self._has_room(job.metadata.uid, now):
                metrics.EVENTS.labels("dropped").inc()
                continue
            document = event(job, change, self.instance, now)
            task = asyncio.get_running_loop().create_task(self._write(document), name="events")
            self._writing.add(task)
            task.add_done_callback(self._writing.discard)

    async def close(self, seconds: float) -> None:
        """Wait until all Events are written, at most this many seconds."""
        if self._writing:
            _, left = await asyncio.wait(self._writing, timeout=seconds)
            for task in left:
                task.cancel()

    async def _write(self, document: Document) -> None:
        try:
            async with self._one_at_a_time:  # keeps their order
                await self.api.create(EVENTS, document["metadata"]["namespace"], document)
        except ApiError as error:
            log.debug("failed to write an Event: %s", error)
            metrics.EVENTS.labels("dropped").inc()
        else:
            metrics.EVENTS.labels("written").inc()

    def _has_room(self, job_uid: str, now: datetime) -> bool:
        """Return whether a job may have another Event now, and count it if so."""
        self._recent = [(at, uid) for at, uid in self._recent if (now - at).total_seconds() < WINDOW_SECONDS]
        if sum(uid == job_uid for _, uid in self._recent) >= BURST:
            return False
        self._recent.append((now, job_uid))
        return True


def event(job: FederatedJob, change: Change, instance: str, now: datetime) -> Document:
    """Return an Event; its name is derived from its content, so that it is not written twice. Pure."""
    meta = job.metadata
    identity = f"{meta.uid}/{meta.resource_version}/{change.reason}/{change.message}"
    when = now.strftime("%Y-%m-%dT%H:%M:%SZ")
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {
            "name": f"{meta.name}.{hashlib.sha256(identity.encode()).hexdigest()[:16]}",
            "namespace": meta.namespace,
        },
        "involvedObject": {
            "apiVersion": API_VERSION,
            "kind": KIND,
            "name": meta.name,
            "namespace": meta.namespace,
            "uid": meta.uid,
            "resourceVersion": meta.resource_version,
        },
        "reason": change.reason,
        "message": change.message[:MAX_MESSAGE],
        "type": "Warning" if change.is_warning else "Normal",
        "count": 1,
        "firstTimestamp": when,
        "lastTimestamp": when,
        "source": {"component": MANAGER},
        "reportingComponent": MANAGER,
        "reportingInstance": instance,
    }
