"""A researcher's request at a hub: its limits, why it fails, and what it waits for. Everything here is pure.

A request is *open* until it has its results or a failure. The runner starts one job for it.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from fedjob_aggregator._federation.jobs import HubJob
from fedjob_aggregator._federation.membership import Membership
from fedjob_aggregator._federation.projects import HubProject
from fedjob_protocol._codes.errors import ErrorCode, Refusal, shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation import project_api
from fedjob_protocol._federation.admin_api import JobView
from fedjob_protocol._federation.jobs import FileInfo, JobFile, JobState, Verdict
from fedjob_protocol._federation.obstacles import obstacle_lines, project_obstacles
from fedjob_protocol._federation.project_api import MAX_FAILURE, ProjectSite, RequestFailure
from fedjob_protocol._federation.projects import COORDINATOR
from fedjob_protocol._federation.requested_analysis import RequestedAnalysis
from fedjob_protocol._federation.requests import REQUEST_TIME, SignedRequest
from fedjob_protocol._policy.workload import policy_of

RESULTS_TIME: Final = timedelta(minutes=5)
"""Time after a job's end for its report and model to arrive."""
MAX_CLOCK_DIFFERENCE: Final = timedelta(hours=1)
REFUSED: Final = "RequestRefused"
_AGAINST: Final = frozenset({Verdict.REJECTED, Verdict.REFUSED, Verdict.REMOVED})


@dataclass(frozen=True, slots=True, kw_only=True)
class HubRequest:
    """A request, with its outcome."""

    signed: SignedRequest
    project: str
    number: int
    received_at: datetime
    title: str
    analysis: Mapping[str, Any] | None = None
    """The analysis for the runner, while the request is open. A job from a manifest has none."""
    job: str | None = None
    failure: RequestFailure | None = None
    files: tuple[FileInfo, ...] = ()
    """Its results, once it has them all."""
    barred_at_end: tuple[str, ...] | None = None
    """The researchers who were barred when it ended; ``None`` while it is open, or from an earlier release."""

    @property
    def is_open(self) -> bool:
        """True until it has results or a failure."""
        return self.failure is None and not self.files


def is_hidden(request: HubRequest, project: HubProject, researcher: str) -> bool:
    """Return whether a researcher is barred, and the request had not ended by then."""
    if researcher == COORDINATOR or researcher not in project.barred:
        return False
    return request.barred_at_end is None or researcher in request.barred_at_end


def bar_failure(project: HubProject, researcher: str) -> RequestFailure:
    """Return all that a barred researcher learns of a request."""
    sites = [site for site in project.document.sites if researcher in project.barred_at(site)]
    problem = f"{shortened(sites, 10)}: the site has barred {researcher} from {project.name}"
    return RequestFailure(reason=Reason.REFUSED_BY_SITE, message=f"{problem}; ask its steward")


def title_of(analysis: RequestedAnalysis) -> str:
    """Return the settings by which a researcher recognises an analysis, such as ``formula: ill ~ age; by: sex``."""
    settings = {**analysis.strategy.parameters, **analysis.model.parameters}
    if label := analysis.table.get("label"):
        settings = {"model": analysis.model.name, "label": label, **settings}
    return "; ".join(f"{name}: {value}" for name, value in settings.items())


def check_limits(researcher: str, project: str, requests: Collection[HubRequest], now: datetime) -> None:
    """Raise `Refusal` unless there is room for a further request. ``requests`` are all that the hub has."""
    own = [request for request in requests if request.signed.researcher == researcher]
    recent = sum(abs(now - request.received_at) < timedelta(minutes=1) for request in own)
    if recent >= project_api.MAX_REQUESTS_PER_MINUTE:
        problem = f"{researcher} has asked for {recent} analyses within a minute, which is the limit"
        raise Refusal(ErrorCode.UNAVAILABLE, f"{problem}; wait a minute")
    if sum(request.is_open for request in own) >= project_api.MAX_OPEN_PER_RESEARCHER:
        problem = f"{researcher} has {project_api.MAX_OPEN_PER_RESEARCHER} unfinished analyses, which is the limit"
        raise Refusal(ErrorCode.TRAINING_IN_PROGRESS, f"{problem}; wait for one, or cancel it")
    if sum(request.is_open for request in requests) >= project_api.MAX_OPEN_REQUESTS:
        problem = f"the hub has {project_api.MAX_OPEN_REQUESTS} unfinished analyses, which is the limit"
        raise Refusal(ErrorCode.TRAINING_IN_PROGRESS, f"{problem}; try again later")
    if sum(request.project == project for request in requests) >= project_api.MAX_REQUESTS_PER_PROJECT:
        problem = f"{project} has had {project_api.MAX_REQUESTS_PER_PROJECT} analyses, which is the limit"
        raise Refusal(ErrorCode.TOO_LARGE, f"{problem}; ask the coordinator for a new project")


def check_time(signed: SignedRequest, now: datetime) -> None:
    """Refuse a request that is old, or comes from a machine whose clock is wrong."""
    if abs(now - signed.signed_at) > MAX_CLOCK_DIFFERENCE:
        times = f"{signed.signed_at:%Y-%m-%d %H:%M %Z}, but the hub's clock says {now:%Y-%m-%d %H:%M %Z}"
        raise Refusal(ErrorCode.BAD_REQUEST, f"the request was signed at {times}; check your clock, and ask again")


def objection(
    request: HubRequest, project: HubProject, researchers: Membership, now: datetime
) -> RequestFailure | None:
    """Return why an open request may not go on, whatever its sites say about its job."""
    researcher = request.signed.researcher
    if researcher in project.barred:
        return bar_failure(project, researcher)
    if project.has_ended(now):
        message = f"the project {project.name} has ended; its earlier reports remain"
    elif not project.has_researcher(researcher, researchers):
        message = f"{researcher} is no longer a researcher of {project.name}; ask the coordinator"
    elif request.job is None and request.signed.project != project.digest:
        message = f"the project {project.name} was amended meanwhile; ask for the analysis again"
    elif now - request.received_at >= REQUEST_TIME:
        message = f"the analysis has not ended within {REQUEST_TIME.days} days; ask for it again"
    else:
        return None
    return RequestFailure(reason=REFUSED, message=message)


def site_objection(project: HubProject, members: Membership) -> RequestFailure | None:
    """Return why no analysis can start, if some site is against the project."""
    against = [site for site in project.sites(members, frozenset()) if site.verdict in _AGAINST]
    if not against:
        return None
    lines = [f"the project {project.name} needs all its sites:", *project_obstacles(project.name, against)]
    return RequestFailure(reason=REFUSED, message="\n".join(lines)[:MAX_FAILURE])


def outcome(job: HubJob, now: datetime) -> RequestFailure | tuple[FileInfo, ...] | None:
    """Return the failure of a job that has ended, or the files that researchers get; ``None`` while those may come."""
    if job.state is JobState.FAILED:
        return job.failure or RequestFailure(reason="Failed", message=job.message or "the job has failed")
    wanted = [JobFile.REPORT_JSON]
    if policy_of(job.analysis.config).shares_model:
        wanted.append(JobFile.MODEL)
    files = tuple(job.stored[name] for name in wanted if name in job.stored)
    if len(files) < len(wanted) and now - job.changed_at < RESULTS_TIME:
        return None
    if JobFile.REPORT_JSON in job.stored:
        return files
    message = f"job {job.name} is complete, but its report has not reached the hub; ask the coordinator"
    return RequestFailure(reason="NoResult", message=message)


def waits_for(
    request: HubRequest, sites: Iterable[ProjectSite], job: JobView | None, open_requests: Iterable[HubRequest]
) -> list[str]:
    """Return a line for each party that an open request waits for; none while its job runs."""
    if job is None:
        return project_obstacles(request.project, sites) or [_why_not_started(request, open_requests)]
    if job.state is JobState.PAUSED:
        return [f"coordinator: job {job.name} is suspended, or the program that runs it has stopped"]
    # A refusal is about to fail the job, and its operator chooses the words that a researcher may read.
    shown = [site.model_copy(update={"message": ""}) if site.verdict in _AGAINST else site for site in job.sites]
    return obstacle_lines(shown) if job.state is JobState.ACTIVE else ["coordinator: the results have not arrived yet"]


def _why_not_started(request: HubRequest, open_requests: Iterable[HubRequest]) -> str:
    for other in open_requests:
        is_earlier = other.project == request.project and 0 < other.number < request.number
        if is_earlier and other.job and not other.signed.exception:
            return f"{other.signed.researcher}: analysis {other.number} comes first"
    return "coordinator: the job has not started yet"
