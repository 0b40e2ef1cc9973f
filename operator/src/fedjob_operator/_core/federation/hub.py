"""The decision on a Federation: the next step for its hub, and its status.

The hub is the pod that the federation's sites connect to. In each pass, the Kubernetes adapter observes that pod and
asks it for its view of sites and jobs. It then writes `status_of`, and performs `next_step`.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import Final

from fedjob_operator._api.federation_resource import (
    ACCEPTED,
    MAX_LISTED_JOBS,
    READY,
    ActiveJob,
    Federation,
    FederationCondition,
    FederationStatus,
    FederationSummary,
    HubReason,
    HubStatus,
    SiteStatus,
)
from fedjob_operator._api.types import ConditionStatus
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodPhase, PodView
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import FederationView, JobView, Participation, SiteState, SiteView
from fedjob_protocol._federation.jobs import JobState, Verdict

CONTACT_STEP: Final = timedelta(minutes=10)
"""Progress of a site's last contact that is worth a write of its own."""
REPLACE_AFTER: Final = timedelta(seconds=5)
"""Time that an ended pod stays. A node that refuses pods would otherwise get them as fast as it can refuse."""
SILENT_AFTER: Final = timedelta(seconds=30)
UNKNOWN: Final = "Unknown"


@dataclass(frozen=True, slots=True)
class Obstacle:
    """The reason and message of a condition that does not hold."""

    reason: str
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class HubObservation:
    """All that is known of a hub in one pass."""

    names: HubStatus
    refusal: Obstacle | None = None
    """Why the objects of the present spec cannot be made."""
    pod: PodView | None = None
    is_outdated: bool = False
    """True if the pod was made for another spec, image, key or owner."""
    view: FederationView | None = None
    call_error: str = ""
    """Why a ready pod gave no view."""


class HubStep(Enum):
    """Changes that the operator makes."""

    CREATE_POD = auto()
    DELETE_POD = auto()
    SET_MEMBERS = auto()


def next_step(federation: Federation, seen: HubObservation, now: datetime) -> HubStep | None:
    """Return the next change. All pods of a hub have one name, so the next begins only when the last is gone."""
    if seen.view and not _has_members(federation, seen.view):
        return HubStep.SET_MEMBERS  # first: no mistake elsewhere in the spec may delay a removal
    if seen.pod is None:
        return HubStep.CREATE_POD
    has_ended = seen.pod.phase is PodPhase.EXITED and now - seen.pod.since >= REPLACE_AFTER
    is_replaced = has_ended or (seen.is_outdated and seen.pod.phase is not PodPhase.STOPPING)
    return HubStep.DELETE_POD if is_replaced else None


def _has_members(federation: Federation, view: FederationView) -> bool:
    members = federation.spec.members
    return members is None or set(members) == {site.name for site in view.sites}


def status_of(federation: Federation, seen: HubObservation, now: datetime) -> FederationStatus:
    """Return the status. It equals the stored one while only the times of contact advance a little."""
    before = federation.status
    view = seen.view
    facts = view or before.hub or seen.names
    hub = seen.names.model_copy(update={"id": facts.id, "version": facts.version, "authority": facts.authority})
    status = _of_view(view) if view else FederationStatus(sites=tuple(map(_unobserved, before.sites)))
    status = status.model_copy(update={"hub": hub, "conditions": before.conditions})
    unready = _unready(federation, seen, now)
    status = with_conditions(status, seen.refusal, unready, generation=federation.metadata.generation, now=now)
    return before if _differs_little(status, before) else status


def with_conditions(
    status: FederationStatus, refusal: Obstacle | None, unready: Obstacle | None, *, generation: int, now: datetime
) -> FederationStatus:
    """Return a status with the conditions Accepted and Ready."""

    def condition(kind: str, obstacle: Obstacle | None, healthy: str) -> FederationCondition:
        value = ConditionStatus.FALSE if obstacle else ConditionStatus.TRUE
        before = status.condition(kind)
        return FederationCondition(
            type=kind,
            status=value,
            reason=obstacle.reason if obstacle else healthy,
            message=obstacle.message[:MAX_MESSAGE] if obstacle else "",
            observed_generation=generation,
            last_transition_time=before.last_transition_time if before and before.status is value else now,
        )

    accepted = condition(ACCEPTED, refusal, Reason.ACCEPTED)
    ready = condition(READY, unready, HubReason.READY)
    told = {"conditions": (accepted, ready), "reason": (accepted if refusal else ready).reason}
    return status.model_copy(update={"observed_generation": generation, **told})


def _unready(federation: Federation, seen: HubObservation, now: datetime) -> Obstacle | None:
    pod = seen.pod
    name = seen.names.pod
    if seen.view and (seen.refusal or not seen.is_outdated):
        return None if _has_members(federation, seen.view) else Obstacle(HubReason.STARTING, "updating the members")
    if seen.refusal or pod is None:
        return seen.refusal or Obstacle(HubReason.STARTING, f"creating pod {name}")
    if pod.silent_since and now - pod.silent_since >= SILENT_AFTER:
        remedy = f"once that node is off, run: kubectl delete pod {name} -n {federation.metadata.namespace} --force"
        return Obstacle(Reason.NODE_UNREACHABLE, f"the node of pod {name} does not confirm its end; {remedy}")
    if seen.is_outdated or pod.phase is PodPhase.STOPPING:
        return Obstacle(HubReason.STARTING, f"replacing pod {name}")
    if cause := pod.exit or pod.waiting:
        return Obstacle(cause.reason, f"pod {name}: {cause.message}")
    if pod.phase is PodPhase.READY:
        return Obstacle(HubReason.UNREACHABLE, seen.call_error)
    return Obstacle(HubReason.STARTING, f"waiting for pod {name}")


def _of_view(view: FederationView) -> FederationStatus:
    active = [job for job in view.jobs if job.state is JobState.ACTIVE]
    connected = sum(site.state is SiteState.CONNECTED for site in view.sites)
    running = sum(job.is_admitted for job in active)
    summary = FederationSummary(sites=f"{connected}/{len(view.sites)}", running=running, waiting=len(active) - running)
    jobs = tuple(map(_job, active[:MAX_LISTED_JOBS]))
    return FederationStatus(sites=tuple(map(_site, view.sites)), jobs=jobs, summary=summary)


def _site(site: SiteView) -> SiteStatus:
    contact = site.last_contact.astimezone(UTC).replace(microsecond=0) if site.last_contact else None
    return SiteStatus(
        name=site.name,
        state=site.state.value,
        version=site.version,
        last_contact=contact,
        keys_confirmed=site.has_confirmed,
    )


def _unobserved(site: SiteStatus) -> SiteStatus:
    return site.model_copy(update={"state": UNKNOWN})


def _job(job: JobView) -> ActiveJob:
    awaited = [f"{site.name} ({why})" for site in job.sites if (why := _why_awaited(site))]
    return ActiveJob(name=job.name, admitted=job.is_admitted, waiting_for=shortened(awaited, 10) or None)


def _why_awaited(site: Participation) -> str | None:
    if site.verdict is not Verdict.APPROVED:
        return site.verdict
    if not site.is_connected:
        return SiteState.ABSENT
    return "Busy" if site.is_busy and not site.is_admitted else None


def _differs_little(new: FederationStatus, old: FederationStatus) -> bool:
    if len(new.sites) != len(old.sites) or new.model_copy(update={"sites": old.sites}) != old:
        return False
    return all(map(_is_nearly, new.sites, old.sites))


def _is_nearly(new: SiteStatus, old: SiteStatus) -> bool:
    if new.last_contact and old.last_contact and abs(new.last_contact - old.last_contact) < CONTACT_STEP:
        new = new.model_copy(update={"last_contact": old.last_contact})
    return new == old
