"""Find a site's verdict on a project: waiting for a person, approved, refused by a rule, or rejected.

The verdict follows from the project's record and the site's policy. No row is read, and only a person approves.
Researchers read the messages, so these have neither counts nor paths.
"""

from collections.abc import Iterator
from datetime import datetime

from fedjob_agent._projects.cohorts import cohort_version, pause_of
from fedjob_agent._projects.records import ProjectRecord
from fedjob_agent._projects.warnings import allows_overlap, ignores_held_out
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.cohort_state import CohortDefinition, definition_of
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import TABLES, lacking_tables
from fedjob_client.errors import RefusedError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._federation.entry_problems import entry_problems
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.projects import MAX_RESEARCHERS, Project, ProjectDecision
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._registry.builtin import WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.workloads import is_installed
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import MAX_MESSAGE


def decision_on(folder: AgentFolder, record: ProjectRecord, policy: SitePolicy, now: datetime) -> ProjectDecision:
    """Return the site's answer to the document that the hub announces."""
    verdict, message = _verdict(folder, record, policy, now)
    missing = record.approval.missing if record.approval and verdict is Verdict.APPROVED else {}
    documents = filter(None, (record.proposed, record.approved))
    researchers = dict.fromkeys(name for project in documents for name in project.researchers)
    return ProjectDecision(
        verdict=verdict,
        digest=record.notice.digest,
        message=message[:MAX_MESSAGE],
        missing=missing,
        barred=tuple(name for name in researchers if name in record.barred)[:MAX_RESEARCHERS],
        allows_overlap=allows_overlap(policy, record.name),
    )


def _verdict(folder: AgentFolder, record: ProjectRecord, policy: SitePolicy, now: datetime) -> tuple[Verdict, str]:
    rejection = record.rejection
    if rejection and (record.ending or rejection.digest == record.notice.digest):
        return Verdict.REJECTED, rejection.reason
    if obstacle := obstacle_to_approval(folder, record, policy, now):
        return Verdict.REFUSED, obstacle
    if record.is_amendment:
        return Verdict.AWAITING_APPROVAL, "a person has to approve the amendment"
    if record.approval is None:
        return Verdict.AWAITING_APPROVAL, ""
    if obstacle := obstacle_to_work(folder, record, policy, now):
        return Verdict.REFUSED, obstacle
    return Verdict.APPROVED, ""


def obstacle_to_approval(folder: AgentFolder, record: ProjectRecord, policy: SitePolicy, now: datetime) -> str | None:
    """Return why nobody can approve the document that the hub announces, if so."""
    project = record.proposed
    if obstacle := _closure(record, now):
        return obstacle
    if project is None:
        return record.problem or "project: the site has yet to receive it; start the site's agent"
    if project.has_ended(now):
        return f"until: its last day was {project.until}; propose it with a later one"
    objections = [
        *_amendment_objections(record.approved, project),
        *_objections(folder, project, policy),
        *_held_out_objections(record.approved, project, policy),
        *(f"analyses: {quote(each.name)}: {why}" for each in project.analyses for why in entry_problems(each, project)),
    ]
    return objections[0] if objections else None


def obstacle_to_work(folder: AgentFolder, record: ProjectRecord, policy: SitePolicy, now: datetime) -> str | None:
    """Return why no analysis can run under the approved document, if so."""
    name = record.name
    if obstacle := _closure(record, now):
        return obstacle
    if record.approved is None:
        return not_approved(name)
    if objection := next(_objections(folder, record.approved, policy), None):
        return objection
    if record.is_freezing:
        return f"project: the site has not finished approving an amendment of {name}; ask its steward to finish that"
    return _cohort_obstacle(folder, name)


def _cohort_obstacle(folder: AgentFolder, name: str) -> str | None:
    try:
        if cohort_version(folder, name) is None:
            return f"project: the site has lost the cohort of {name}; it has to restore its state directory"
        if pause_of(folder, name):
            return f"project: {name} is paused at the site; ask its steward to read why, and to approve it again"
    except RefusedError as error:
        return str(error)
    return None


def not_approved(name: str) -> str:
    """Return the refusal of a job whose project nobody has approved."""
    return f"project: the site has not approved {quote(name)}; ask its steward to, and run the analysis again"


def _closure(record: ProjectRecord, now: datetime) -> str | None:
    if ending := record.end_at(now):
        return f"project: {record.name} has ended, since {ending}; propose a new one under another name"
    if not record.is_listed:
        return f"project: the hub no longer lists {record.name} for the site; ask the coordinator"
    return None


def _amendment_objections(approved: Project | None, project: Project) -> Iterator[str]:
    if approved is None or approved.digest == project.digest:
        return
    remedy = f"propose it as revision {approved.revision + 1} or later"
    if project.revision < approved.revision:
        yield f"project: the hub has gone back to revision {project.revision} from {approved.revision}; {remedy}"
    if project.revision == approved.revision:
        yield f"project: revision {project.revision} has been altered since its approval; {remedy}"
    # The difference between the totals of two sets of sites would show single sites.
    if (project.hub, project.sites, project.data) != (approved.hub, approved.sites, approved.data):
        yield "project: an amendment cannot change the hub, the sites or the data; propose a new project"


def _held_out_objections(approved: Project | None, project: Project, policy: SitePolicy) -> Iterator[str]:
    """Keep held-out rows from becoming part of studies. A cohort that has them already stays as it is."""
    if not ignores_held_out(policy, project):
        return
    has_them_already = approved and ignores_held_out(policy, approved) and _sample(approved) == _sample(project)
    if not has_them_already:
        problem = f"the site does not offer its held-out rows of {project.data}, but a project's studies use all rows"
        yield f"heldOut: {problem}; ask the site to remove heldOut, and to export only the rows that it offers"


def _sample(project: Project) -> CohortDefinition:
    return definition_of(project).model_copy(update={"columns": frozenset()})


def _objections(folder: AgentFolder, project: Project, policy: SitePolicy) -> Iterator[str]:
    """Yield the rules against a document. They apply to each job again, since the policy may have narrowed."""
    enrolment = folder.enrolment()
    if project.hub != enrolment.hub.id:
        yield "project: it belongs to another federation; propose it under a new name at this one's hub"
    if enrolment.site not in project.sites or len(set(project.sites)) < len(project.sites):
        yield f"sites: the project must list {enrolment.site}, and no site twice; correct it"
    if set(project.keys) != set(project.researchers):
        yield "researchers: the project must have a key for each, and no others; propose it again"
    if unknown := [name for name in project.workloads if name not in WORKLOAD_OF_ALGORITHM.values()]:
        yield f"workloads: the site cannot run {unknown[0]} in a project; remove it, or upgrade fedjob at the site"
    yield from _offer_objections(project, policy)
    if len(project.sites) < MIN_PARTIES and _insists_on_masks(folder, policy):
        yield f"require.secureAggregation: it needs at least {MIN_PARTIES} sites; propose a project with more"


def _offer_objections(project: Project, policy: SitePolicy) -> Iterator[str]:
    data = project.data
    if data not in policy.data:
        yield f"data: the site does not offer {data}; ask it to, or propose a project with other data"
        return
    if not is_installed(TABLES):
        yield str(lacking_tables("project", "guard a cohort"))
    offered = column_terms(policy, data)
    if not offered or policy.statistics is None:
        yield f"offer: a project needs `statistics` and the columns of {data} in the site's policy"
    if data in policy.require.record_privacy:
        yield f"require.recordPrivacy: the sums of a project are exact; use {data} in ordinary jobs with noise"
    if lacking := [quote(name) for name in project.columns if name_key(name) not in offered]:
        yield f"offer: {data} has no column {shortened(lacking, 5)}; amend the project, or ask the site to offer that"
    columns = set(map(name_key, project.columns))
    for name in (*project.complete, *(column.name for column in project.declared)):
        if name_key(name) not in columns:
            yield f"columns: the project uses {quote(name)}, but does not list it; add it"


def _insists_on_masks(folder: AgentFolder, policy: SitePolicy) -> bool:
    """Return whether the site demands secure aggregation. Only in a federation of two can a person waive that."""
    keys = folder.trust().newest
    has_enough_sites = keys is not None and len(keys.sites) >= MIN_PARTIES
    return policy.require.secure_aggregation is not None or (policy.require.has_secure_rule and has_enough_sites)
