"""A person's side of standing approvals: give, list, read and revoke them, and see why one does not cover a job.

`Review` calls this module, and holds the lock for each change. Functions return lines for the person, and raise
`SettingsError`.
"""

import secrets
from collections.abc import Iterator
from typing import Any

from fedjob_agent._approval.assessment import Assessment, needs_person
from fedjob_agent._approval.description import changes
from fedjob_agent._approval.records import Approval, JobRecord, JobStore, confinement_of
from fedjob_agent._approval.standing import (
    PREFIX,
    CoveredJob,
    StandingApproval,
    StandingStore,
    knows_model,
    terms_of,
)
from fedjob_agent._approval.standing_limits import Limits
from fedjob_agent._dialog.person import user_name
from fedjob_agent._dialog.screen import Section, literal, section
from fedjob_agent._state.folder import AgentFolder, after_decision
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._runtime.process import utc_now


def objection(folder: AgentFolder, record: JobRecord, prospect: Assessment, policy: SitePolicy) -> str | None:
    """Return why a job cannot get a standing approval. ``prospect`` is its verdict after an ordinary one."""
    if prospect.mandate is None:
        return prospect.message
    if prospect.mandate.project:
        return "it belongs to a project, in which one approval lists an analysis for good; leave out --until"
    if not needs_person(JobStore(folder), record, prospect.mandate, policy):
        return "your policy approves such jobs without any limit; for a limit, first set approval=Ask"
    if prospect.verdict is Verdict.AWAITING_KEYS:
        return f"the keys of the sites are not confirmed; run `{folder.command('keys')}`"
    newest = folder.trust().newest
    if newest is None or newest.digest != record.notice.keys:
        return "the job has another list of keys than later jobs would have; approve the next job"
    return None


def grant(store: JobStore, record: JobRecord, mandate: Mandate, limits: Limits) -> tuple[StandingApproval, JobRecord]:
    """Return a new standing approval and the job's new record, and store neither.

    One with the same terms is renewed: it gets the new limits, and keeps its jobs, whose models the next may need.
    """
    notice = record.notice
    analysis = mandate.analysis
    earlier = StandingStore(store.folder).matching(analysis, notice.uid)
    approval_id = earlier.id if earlier else secrets.token_hex(4)
    jobs = earlier.jobs if earlier else ()
    own = record.approval
    stands_alone = own is not None and own.by_person and own.confinement <= confinement_of(mandate)
    if own and (stands_alone or not record.is_open):  # it needs no run, but a later job may start from its model
        jobs += (CoveredJob.of(record, own),)
    elif record.is_open and (own is None or own.standing != approval_id):
        covered = Approval(
            analysis=notice.analysis, columns=mandate.columns, at=utc_now(), by_person=False, standing=approval_id
        )
        record = record.with_approval(covered)
    initial_models = (*(earlier.initial_models if earlier else ()), analysis.init_from)
    standing = StandingApproval(
        id=approval_id,
        job_uid=notice.uid,
        analysis=analysis,
        columns=mandate.columns,
        confinement=confinement_of(mandate),
        keys=notice.keys,
        until=limits.until,
        runs_left=limits.runs,
        jobs=tuple(dict.fromkeys(jobs)),
        initial_models=tuple(dict.fromkeys(initial_models)),
    )
    return standing, record


def revoke(folder: AgentFolder, approval_id: str) -> list[str]:
    """End a standing approval."""
    if not StandingStore(folder).delete(approval_id):
        raise _unknown(folder, approval_id)
    with after_decision("the standing approval is revoked"):
        folder.audit("decision", standing=approval_id, analysis={"verdict": Verdict.REJECTED, "user": user_name()})
    return [
        f"You have revoked the standing approval {PREFIX}{approval_id}.",
        "Jobs that run under it stop here. They and later ones wait for a person.",
    ]


def find(folder: AgentFolder, approval_id: str) -> StandingApproval:
    """Return the standing approval with this id."""
    approvals, _ = StandingStore(folder).all()
    for approval in approvals:
        if approval.id == approval_id:
            return approval
    raise _unknown(folder, approval_id)


def of_job(store: JobStore, record: JobRecord) -> StandingApproval | None:
    """Return the standing approval that has a job's terms."""
    analysis = store.current_analysis(record.notice)
    return StandingStore(store.folder).matching(analysis, record.notice.uid) if analysis else None


def entry_of(approval: StandingApproval) -> dict[str, Any]:
    """Return an approval's entry in the list of jobs, with the fields that scripts expect of each entry."""
    if approval.has_expired(utc_now()):
        state = "Expired"
    elif approval.runs_left == 0:
        state = "UsedUp"
    else:
        state = "Active"
    return {
        "uid": PREFIX + approval.id,
        "name": PREFIX + approval.id,
        "state": state,
        "verdict": Verdict.APPROVED,
        "message": "",
        "analysis": approval.analysis.digest,
        "results": None,
        "job": approval.analysis.config.job_name,
        "jobUid": approval.job_uid,
        "until": approval.until.isoformat(),
        "runsLeft": approval.runs_left,
    }


def facts_of(approval: StandingApproval) -> Iterator[str]:
    """Yield the first lines of an approval's screen."""
    entry = entry_of(approval)
    yield f"State: {entry['state']}; last day: {approval.until} (UTC); runs left: {approval.runs_left}"
    yield f"Given for the job {literal(entry['job'])}, with the id {approval.job_uid}"
    yield f"Offered columns: {', '.join(approval.columns or ['all'])}"
    yield f"Its jobs: {', '.join(job.uid[:8] for job in approval.jobs) or 'none so far'}"


def near_miss(store: JobStore, record: JobRecord, analysis: JobScope) -> list[Section]:
    """Return the section on how a waiting job differs from the closest standing approval for the same data."""
    approvals, _ = StandingStore(store.folder).all()
    rivals = [each for each in approvals if each.analysis.config.data.name == analysis.config.data.name]
    if not rivals or analysis.config.project:
        return []
    differences = {each.id: list(_differences(store, each, record, analysis)) for each in rivals}
    closest = min(differences, key=lambda approval_id: len(differences[approval_id]))
    return section(f"What differs from the approval {PREFIX}{closest}", differences[closest], needs_attention=True)


def _differences(store: JobStore, standing: StandingApproval, record: JobRecord, analysis: JobScope) -> Iterator[str]:
    yield from changes(standing.terms, terms_of(analysis, record.notice.uid))
    if standing.keys != record.notice.keys:
        yield "the list of the sites' keys"
    if knows_model(store, standing, analysis.init_from):
        return
    if analysis.init_from:
        yield f"initFrom: this site has not got the model {analysis.init_from} from a job under that approval"
    else:
        yield "initFrom: it has no initial model, but the approved job had one"


def _unknown(folder: AgentFolder, approval_id: str) -> SettingsError:
    return SettingsError(f"this site has no standing approval {quote(approval_id)}; see `{folder.command('jobs')}`")
