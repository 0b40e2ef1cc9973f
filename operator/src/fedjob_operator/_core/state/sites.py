"""Keep the list of a job's sites in ``status.federation``, and say what keeps a site from taking part.

A job in a federation asks the hub, the program that the sites connect to, for their names once, before it is accepted.
Their order gives their client indices. The decision uses the other functions to read the hub's later answers.
"""

from collections.abc import Collection, Iterable, Iterator
from datetime import timedelta
from typing import Final

from fedjob_operator._api.problems import Problem, suggestion
from fedjob_operator._api.resolve import clients_per_round, federation_of, num_clients, project_of, sites_of
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_sites import JobFederation, SiteVerdict
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import Announce, ListSites
from fedjob_operator._core.state.clients import groups_of
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import CallFailure, Cause
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import JobView, Participation, SiteState
from fedjob_protocol._federation.jobs import JobState, Verdict
from fedjob_protocol._federation.obstacles import awaited_at, obstacle_of
from fedjob_protocol.aggregator_api import RoundRecord

RESTART_TIME: Final = timedelta(seconds=15)
"""Time for which a hub may be away without a trace in the status."""
MAX_NAMED: Final = 10
MAX_REASON: Final = 400
"""Characters of a site's reason."""
GONE: Final = frozenset({Verdict.REJECTED, Verdict.REMOVED})
"""Verdicts of sites that will not take part: they have rejected the job, or were removed."""


def needs_hub(job: FederatedJob) -> bool:
    """Return whether a job has sites to ask. One that only reads a volume has none."""
    return federation_of(job.spec) is not None and not job.spec.aggregator.storage.read_only


def listed_sites(context: Context) -> FederatedJobStatus | Cause | None:
    """Return the status with the job's sites, or why it has none; ``None`` until the hub has answered."""
    name = federation_of(context.spec) or ""
    if failure := context.seen.failures.get(ListSites.KEY):
        return _hub_cause(context, failure)
    if context.seen.hub.sites is None:
        return None
    if project := project_of(context.spec):
        return _project_sites(context, name, project)
    known = [site.name for site in context.seen.hub.sites if site.state is not SiteState.LEFT]
    if not known:
        message = f"federation {name} has no sites; invite them with `fedjob federation invite {name} SITE`"
        return Cause(reason=Reason.FEDERATION_EMPTY, message=message)
    if unknown := [site for site in sites_of(context.spec) if site not in known]:
        cause = f"federation {name} has no site {shortened(unknown, MAX_NAMED)}, only {shortened(known, MAX_NAMED)}"
        return Cause(reason=Reason.UNKNOWN_SITE, message=f"external.members: {cause}{suggestion(unknown[0], known)}")
    return with_sites(context.status, name, sites_of(context.spec) or known)


def _project_sites(context: Context, federation: str, project: str) -> FederatedJobStatus | Cause:
    sites = context.seen.hub.project_sites.get(project)
    if sites is None:
        cause = f"federation {federation} has no project {project}, or it has ended"
        remedy = f"see `fedjob federation show {federation}`"
        return Cause(reason=Reason.INVALID_SPEC, message=f"external.project: {cause}; {remedy}")
    if sites_of(context.spec) not in ((), sites):
        cause = f"a job of project {project} has the sites {shortened(sites, MAX_NAMED)}, in this order"
        return Cause(reason=Reason.INVALID_SPEC, message=f"external.members: {cause}; remove the list")
    return with_sites(context.status, federation, sites)


def with_sites(status: FederatedJobStatus, federation: str, names: Iterable[str]) -> FederatedJobStatus:
    """Return the status with a list of sites, which have not been asked."""
    sites = tuple(SiteVerdict(name=name) for name in names)
    return status.model_copy(update={"federation": JobFederation(name=federation, sites=sites)})


def with_federation(status: FederatedJobStatus, **fields: object) -> FederatedJobStatus:
    """Return the status with other values in ``status.federation``."""
    assert status.federation is not None
    return status.model_copy(update={"federation": status.federation.model_copy(update=fields)})


def changed_sites(job: FederatedJob) -> list[Problem]:
    """Return a problem if the spec of an accepted job names other sites than its status."""
    federation = job.status.federation
    if federation is None and needs_hub(job):
        return [Problem("spec.clientGroups", "the job was accepted without a federation; start a new job")]
    if federation and (federation.name, federation.names) != (federation_of(job.spec), sites_of(job.spec)):
        accepted = f"{shortened(federation.names, MAX_NAMED)} of federation {federation.name}"
        return [Problem("spec.clientGroups", f"the job was accepted with {accepted}; restore that")]
    return []


def site_indices(job: FederatedJob) -> dict[str, int]:
    """Return the client index of each site of an accepted job."""
    first = next((entry.first for entry, group in groups_of(job) if group.external), 0)
    return {name: index for index, name in enumerate(sites_of(job.spec), first)}


def num_gone(status: FederatedJobStatus) -> int:
    """Return the number of sites that are not worth waiting for."""
    return sum(site.verdict in GONE for site in status.federation.sites) if status.federation else 0


def site_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield a warning if a round lacks sites, unless the sampling may have left them out."""
    federation = job.status.federation
    present = {item.client for item in record.contributors}
    is_initial_model = record.round == 0
    if federation is None or is_initial_model or not present:
        return
    is_sampled = clients_per_round(job.spec) < num_clients(job.spec)
    maybe_not_drawn = {site.name for site in federation.sites if is_sampled and site.verdict == Verdict.APPROVED}
    absent = [name for name, index in site_indices(job).items() if index not in present and name not in maybe_not_drawn]
    if absent:
        remedy = "to wait for more sites, raise spec.minClients and spec.roundPolicy.minReports"
        yield "SiteMissing", f"round {record.round} lacks {shortened(absent, MAX_NAMED)}; {remedy}"


def active_view(context: Context) -> JobView | None:
    """Return the hub's last answer, if the job is active there with the settings that the sites are to approve."""
    view = context.seen.hub.job
    federation = context.status.federation
    if not view or not federation:
        return None
    has_current_settings = view.analysis == federation.analysis
    return view if view.state == JobState.ACTIVE and has_current_settings else None


def pod_waits(context: Context) -> dict[int, str]:
    """Return what the training pods of sites wait for, by client index."""
    view = active_view(context)
    waiting = [site for site in view.sites if site.waits_for] if view else []
    indices = site_indices(context.job) if waiting else {}
    return {indices[site.name]: site.waits_for or "" for site in waiting if site.name in indices}


def with_awaited(context: Context, status: FederatedJobStatus, *, needs_sites: bool) -> FederatedJobStatus:
    """Return the status with what each site waits for. That only informs: decisions read the hub's answer."""
    view = active_view(context)
    if status.federation is None or (needs_sites and view is None):
        return status
    words = {site.name: awaited_at(site) for site in view.sites} if view and needs_sites else {}
    sites = status.federation.sites
    if all(site.waits_for == words.get(site.name) for site in sites):
        return status
    return with_federation(
        status, sites=tuple(site.model_copy(update={"waits_for": words.get(site.name)}) for site in sites)
    )


def hub_outage(context: Context) -> Cause | None:
    """Return why the hub cannot be told the job's state, once that has lasted longer than a restart of the hub."""
    failure = context.seen.failures.get(Announce.KEY)
    return _hub_cause(context, failure) if failure and context.now - failure.since >= RESTART_TIME else None


def _hub_cause(context: Context, failure: CallFailure) -> Cause:
    if failure.code == Reason.FEDERATION_NOT_FOUND:
        return Cause(reason=Reason.FEDERATION_NOT_FOUND, message=failure.message)
    message = f"the hub of federation {federation_of(context.spec)}: {failure.message}"
    return Cause(reason=Reason.HUB_UNREACHABLE, message=message)


def lacks(sites: Collection[Participation]) -> str:
    """Return what keeps some sites from taking part. Those with the same cause are named together."""
    names_by_obstacle: dict[str, list[str]] = {}
    distinct_reasons = {site.message for site in sites}
    all_reasons_fit = sum(map(len, distinct_reasons)) <= MAX_REASON
    for site in sites:
        keeps_reason = all_reasons_fit or site.verdict in (*GONE, Verdict.REFUSED)
        shown = site if keeps_reason else site.model_copy(update={"message": ""})
        if obstacle := obstacle_of(shown):
            names_by_obstacle.setdefault(obstacle, []).append(site.name)
    # The status cuts a long message at its end. So short obstacles come first, and each gets a share of the room.
    share = 2 * MAX_REASON // max(len(names_by_obstacle), 1)
    max_length = max(share, 80)
    parts = []
    for obstacle in sorted(names_by_obstacle, key=len):
        names = shortened(names_by_obstacle[obstacle], MAX_NAMED)
        parts.append(f"{names}: {obstacle[:max_length]}")
    return shortened(parts, MAX_NAMED, separator="; ")
