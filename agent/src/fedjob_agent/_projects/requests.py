"""Decide whether an approved project covers a job, by the *request* that one of its researchers has signed.

The hub is not trusted here. The keys come from the document that a person has approved, and the signature covers the
job's analysis. A request serves one job, on one version of the cohort. The site's policy applies afterwards, as to any
job. No row is read.
"""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from fedjob_agent._projects.cohorts import cohort_version
from fedjob_agent._projects.records import ProjectRecord, ProjectStore, UsedRequest
from fedjob_agent._projects.verdicts import not_approved, obstacle_to_work
from fedjob_client._policy.job_columns import named_columns
from fedjob_client._policy.mandate import ProjectMandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._federation.analyses import analysis_in
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.requests import REQUEST_TIME, SignedRequest, request_subject
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._privacy.identities import is_signed_by
from fedjob_protocol._privacy.settings import MIN_PARTIES, secure_aggregation
from fedjob_protocol._registry.workloads import workloads_of
from fedjob_protocol._tables.keys import name_key

CLOCK_TOLERANCE: Final = timedelta(days=1)
"""How far a researcher's clock may be ahead of the site's."""
REPLAYED: Final = "request: the site has taken it before, and takes it only once; run the analysis again"


def covering_project(
    store: ProjectStore, job: JobNotice, analysis: JobScope, policy: SitePolicy, now: datetime
) -> ProjectMandate | None:
    """Return the project under which a job may run, or ``None`` for an ordinary job; raise `RefusedError`."""
    name = analysis.config.project
    request = job.request
    if name is None:
        if request:  # a person might approve the job for the sake of the researcher's name
            raise RefusedError("request: the job belongs to no project; run the analysis again")
        return None
    record = store.read(name) if name in store.names() else None
    if record is None or record.approved is None:
        raise RefusedError(not_approved(name))
    if obstacle := obstacle_to_work(store.folder, record, policy, now):
        raise RefusedError(obstacle)
    if request is None:
        raise RefusedError(f"request: nobody has signed the job; run it as one of the researchers of {name}")

    _check_signature(record.approved, request, analysis)
    _check_researcher(record, request.researcher)
    cohort = cohort_version(store.folder, name) or 0  # no cohort has version 0
    _check_first_use(store.used_request(name, request.id), job, request, cohort, now)
    if analysis.config.job_uid != job.uid:
        raise RefusedError("request: a job of a project cannot continue another; run the analysis again")
    _check_sites(record.approved, analysis)
    _check_content(record.approved, analysis)
    if request.trial:
        _check_trial(record.approved, request, analysis)
    return ProjectMandate(
        document=record.approved,
        researcher=request.researcher,
        folder=store.folder.project_folder(name),
        cohort=cohort,
        is_exception=request.exception is not None,
        trial=request.trial,
    )


def use_request(store: ProjectStore, project: ProjectMandate, job: JobNotice, *, may_start: bool) -> None:
    """Tie a valid request to its job, and once that may start, also to the cohort's version."""
    assert job.request is not None
    name = project.document.name
    stored = store.used_request(name, job.request.id)
    use = stored or UsedRequest(job=job.uid, analysis=job.analysis)
    if may_start:
        use = use.model_copy(update={"cohort": project.cohort})
    if use != stored:
        store.keep_request(name, job.request.id, use)


def column_keys(project: Project) -> tuple[str, ...]:
    """Return the normalised names of a project's columns."""
    return tuple(sorted(set(map(name_key, project.columns))))


def _check_signature(project: Project, request: SignedRequest, analysis: JobScope) -> None:
    researcher = request.researcher
    if request.project != project.digest:
        problem = f"it is not for revision {project.revision} of {project.name}, which the site has approved"
        raise RefusedError(f"request: {problem}; run the analysis again once all sites have approved the newest")
    if researcher not in project.keys:
        raise RefusedError(f"request: {researcher} is no researcher of {project.name}; add the name by an amendment")
    if not is_signed_by(project.keys[researcher], request.statement, request.signature):
        problem = f"it is not signed with the key that {project.name} has for {researcher}"
        raise RefusedError(f"request: {problem}; a new key needs an amendment")
    if request.subject != request_subject(analysis):
        problem = f"the job differs from the one that {researcher} has signed"
        raise RefusedError(f"request: {problem}; use the hub's version of fedjob, and run the analysis again")


def _check_researcher(record: ProjectRecord, researcher: str) -> None:
    if researcher in record.barred:
        raise RefusedError(f"request: the site has barred {researcher} from {record.name}; ask its steward")
    if record.is_removed(researcher):
        raise RefusedError(f"request: the coordinator has removed {researcher}; returning takes an amendment")


def _check_first_use(
    use: UsedRequest | None, job: JobNotice, request: SignedRequest, cohort: int, now: datetime
) -> None:
    if use is None:
        if not now - REQUEST_TIME <= request.signed_at <= now + CLOCK_TOLERANCE:
            problem = f"it was not signed in the {REQUEST_TIME.days} days up to {now.astimezone(UTC).date()}"
            raise RefusedError(f"request: {problem}; check the clocks, and run the analysis again")
    elif (use.job, use.analysis) != (job.uid, job.analysis):
        raise RefusedError(REPLAYED)
    elif use.cohort not in (None, cohort):
        raise RefusedError("project: the cohort has changed since the job started; run the analysis again")


def _check_sites(project: Project, analysis: JobScope) -> None:
    if analysis.sites != project.sites or analysis.other_clients:
        sites = shortened(project.sites, 10)
        raise RefusedError(f"project: the sites of {project.name} are {sites}; use exactly these, in this order")
    if analysis.is_sampled or analysis.min_sites != len(project.sites):
        raise RefusedError(f"project: each sum of {project.name} needs all its sites; let every round wait for them")
    if len(project.sites) >= MIN_PARTIES and secure_aggregation(analysis.config.privacy) is None:
        raise RefusedError("project: the job has no secure aggregation; add spec.privacy.secureAggregation")


def _check_trial(project: Project, request: SignedRequest, analysis: JobScope) -> None:
    """Refuse any verdict that the steward has not approved. A trial leaves no trace in the ledger."""
    with suppress(ValueError):
        if len(project.sites) >= MIN_PARTIES and not request.exception and project.listed_as(analysis_in(analysis)):
            return
    problem = f"a trial is only for the listed analyses of a project with {MIN_PARTIES} or more sites"
    raise RefusedError(f"request: {problem}, and has no exception; run the analysis itself")


def _check_content(project: Project, analysis: JobScope) -> None:
    config = analysis.config
    if config.data.name != project.data:
        raise RefusedError(f"project: {project.name} has only the data {project.data}; use these")
    # The algorithm decides which figures leave. A workload's model with another algorithm is not that workload.
    if set(workloads_of(None, config.site_algorithm.name)).isdisjoint(project.workloads):
        problem = f"{project.name} has only the workloads {', '.join(project.workloads)}"
        raise RefusedError(f"project: {problem}; amend it, or run this as an ordinary job")
    if outside := sorted(named_columns(config).difference(column_keys(project))):
        problem = f"{project.name} has no column {quote(outside[0])}"
        raise RefusedError(f"project: {problem}; correct the name, or add the column by an amendment")
