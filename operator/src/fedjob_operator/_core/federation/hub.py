"""The decision on a Federation: the next step for its hub, and its status.

The hub is the pod that the federation's sites connect to. In each pass, the Kubernetes adapter observes that pod and
asks it for its view of sites and jobs. It then writes `status_of`, and performs `next_step`.
The members are the names of the sites in the spec, which the hub has to be told.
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
    ProjectStatus,
    SiteStatus,
)
from fedjob_operator._api.types import ConditionStatus
from fedjob_operator._core.state.inventory import is_unreachable
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodPhase, PodView
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import (
    FederationView,
    JobView,
    Participation,
    SiteState,
    SiteView,
)
from fedjob_protocol._federation.jobs import JobState, Verdict
from fedjob_protocol._federation.project_api import ProjectSummary
from fedjob_protocol._federation.projects import MAX_PROJECTS

CONTACT_STEP: Final = timedelta(minutes=10)
"""A site's time of last contact causes a write of the status only once it has advanced this far."""
REPLACE_AFTER: Final = timedelta(seconds=5)
"""Time that an ended pod stays. A node that refuses pods would otherwise get them as fast as it can refuse."""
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
    """The names of the hub's pod, Secret and claim, as ``status.hub`` has them."""
    refusal: Obstacle | None = None
    """Why the objects of the present spec cannot be made."""
    pod: PodView | None = None
    is_outdated: bool = False
    """True if the pod was made for another spec, image, key or owner."""
    view: FederationView | None = None
    """The hub's answer about itself, its sites and its jobs."""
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
    must_be_updated = seen.is_outdated and seen.pod.phase is not PodPhase.STOPPING
    return HubStep.DELETE_POD if has_ended or must_be_updated else None


def _has_members(federation: Federation, view: FederationView) -> bool:
    """Return whether the hub has exactly the sites of the spec. A spec without a list accepts any."""
    members = federation.spec.members
    return members is None or set(members) == {site.name for site in view.sites}


def status_of(federation: Federation, seen: HubObservation, now: datetime) -> FederationStatus:
    """Return the status. It equals the stored one while only the times of contact advance a little."""
    before = federation.status
    view = seen.view
    hub = seen.names
    if last_known := view or before.hub:  # while the hub does not answer, its identity stays as stored
        identity = {"id": last_known.id, "version": last_known.version, "authority": last_known.authority}
        hub = hub.model_copy(update=identity)
    unheard = (site.model_copy(update={"state": UNKNOWN}) for site in before.sites)
    status = _status_from_view(view) if view else FederationStatus(sites=tuple(unheard))
    status = status.model_copy(update={"hub": hub, "conditions": before.conditions})
    unready = _unready(federation, seen, now)
    status = with_conditions(status, seen.refusal, unready, generation=federation.metadata.generation, now=now)
    return before if _differs_little(status, before) else status


def with_conditions(
    status: FederationStatus, refusal: Obstacle | None, unready: Obstacle | None, *, generation: int, now: datetime
) -> FederationStatus:
    """Return a status with the conditions Accepted and Ready."""

    def condition(kind: str, obstacle: Obstacle | None, reason_if_true: str) -> FederationCondition:
        value = ConditionStatus.FALSE if obstacle else ConditionStatus.TRUE
        before = status.condition(kind)
        return FederationCondition(
            type=kind,
            status=value,
            reason=obstacle.reason if obstacle else reason_if_true,
            message=obstacle.message[:MAX_MESSAGE] if obstacle else "",
            observed_generation=generation,
            last_transition_time=before.last_transition_time if before and before.status is value else now,
        )

    accepted = condition(ACCEPTED, refusal, Reason.ACCEPTED)
    ready = condition(READY, unready, HubReason.READY)
    reason = accepted.reason if refusal else ready.reason
    return status.model_copy(
        update={"observed_generation": generation, "conditions": (accepted, ready), "reason": reason}
    )


def _unready(federation: Federation, seen: HubObservation, now: datetime) -> Obstacle | None:
    """Return why the condition Ready does not hold; ``None`` if it does."""
    pod = seen.pod
    name = seen.names.pod
    # If the cluster refuses the objects of a new spec, an outdated hub that answers still counts as ready.
    awaits_replacement = seen.is_outdated and not seen.refusal
    if seen.view and not awaits_replacement:
        return None if _has_members(federation, seen.view) else Obstacle(HubReason.STARTING, "updating the members")
    if seen.refusal:
        return seen.refusal
    if pod is None:
        return Obstacle(HubReason.STARTING, f"creating pod {name}")
    if is_unreachable(pod, now):
        remedy = f"once that node is off, run: kubectl delete pod {name} -n {federation.metadata.namespace} --force"
        return Obstacle(Reason.NODE_UNREACHABLE, f"the node of pod {name} does not confirm its end; {remedy}")
    if seen.is_outdated or pod.phase is PodPhase.STOPPING:
        return Obstacle(HubReason.STARTING, f"replacing pod {name}")
    if cause := pod.exit or pod.waiting:
        return Obstacle(cause.reason, f"pod {name}: {cause.message}")
    if pod.phase is PodPhase.READY:
        return Obstacle(HubReason.UNREACHABLE, seen.call_error)
    return Obstacle(HubReason.STARTING, f"waiting for pod {name}")


def _status_from_view(view: FederationView) -> FederationStatus:
    active = [job for job in view.jobs if job.state is JobState.ACTIVE]
    connected = sum(site.state is SiteState.CONNECTED for site in view.sites)
    running = sum(job.is_admitted for job in active)
    summary = FederationSummary(sites=f"{connected}/{len(view.sites)}", running=running, waiting=len(active) - running)
    jobs = tuple(map(_job_status, active[:MAX_LISTED_JOBS]))
    sites = tuple(map(_site_status, view.sites))
    projects = tuple(_project_status(project) for project in view.projects if not project.has_ended)
    return FederationStatus(sites=sites, jobs=jobs, projects=projects[:MAX_PROJECTS] or None, summary=summary)


def _project_status(project: ProjectSummary) -> ProjectStatus:
    awaited = [f"{site.name} ({site.verdict})" for site in project.sites if site.verdict is not Verdict.APPROVED]
    return ProjectStatus(
        name=project.name,
        until=project.until.isoformat(),
        approved=f"{len(project.sites) - len(awaited)}/{len(project.sites)}",
        waiting_for=shortened(awaited, 10) or None,
    )


def _site_status(site: SiteView) -> SiteStatus:
    contact = site.last_contact.astimezone(UTC).replace(microsecond=0) if site.last_contact else None
    return SiteStatus(
        name=site.name,
        state=site.state.value,
        version=site.version,
        last_contact=contact,
        keys_confirmed=site.has_confirmed,
    )


def _job_status(job: JobView) -> ActiveJob:
    awaited = [f"{site.name} ({why})" for site in job.sites if (why := _why_awaited(site))]
    return ActiveJob(name=job.name, admitted=job.is_admitted, waiting_for=shortened(awaited, 10) or None)


def _why_awaited(site: Participation) -> str | None:
    if site.verdict is not Verdict.APPROVED:
        return site.verdict
    if not site.is_connected:
        return SiteState.ABSENT
    return "Busy" if site.is_busy and not site.is_admitted else None


def _differs_little(new: FederationStatus, old: FederationStatus) -> bool:
    """Return whether two statuses differ at most in times of contact, and by less than `CONTACT_STEP`."""
    differs_beyond_sites = new.model_copy(update={"sites": old.sites}) != old
    if differs_beyond_sites or len(new.sites) != len(old.sites):
        return False
    return all(map(_is_nearly_equal, new.sites, old.sites))


def _is_nearly_equal(new: SiteStatus, old: SiteStatus) -> bool:
    if new.last_contact and old.last_contact and abs(new.last_contact - old.last_contact) < CONTACT_STEP:
        new = new.model_copy(update={"last_contact": old.last_contact})
    return new == old
