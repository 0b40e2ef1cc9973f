"""Find the entry of a site's ``decisions.jobs`` that covers a job, and record its use.

An entry covers every job with its approval digest, for as long as it is in the values. Such a job gets an ordinary
`Approval`, which names the entry. The callers hold the lock of `JobStore.changing`.
"""

from typing import Final

from fedjob_agent._approval.records import JobRecord, JobStore, Scope, confinement_of
from fedjob_agent._approval.standing import LESS_CONFINED, Coverage
from fedjob_agent._state.declared import FROM_VALUES, DeclaredJob, read_declared, write_declared
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.mandate import Mandate
from fedjob_protocol._federation.approval_digest import approval_digest
from fedjob_protocol._federation.jobs import Verdict

RENEWAL: Final = "to approve it again, remove its digest from the site's values, and then add it anew"


def declared_coverage(folder: AgentFolder, record: JobRecord, mandate: Mandate) -> tuple[Coverage, Scope | None]:
    """Return whether the values let a job run, and its columns if an earlier job has fixed them."""
    if mandate.analysis.config.project:  # a project has its own list, and only a person grants an exception
        return Coverage(), None
    digest = approval_digest(mandate.analysis, record.notice.uid)
    entry = read_declared(folder).jobs.get(digest)
    if entry is None:
        was_covered = record.approval is not None and record.approval.declared is not None
        return Coverage(reason="its digest was removed from the site's values" if was_covered else ""), None
    if entry.is_rejected:
        return Coverage(reason=f"a person has rejected a job with its digest; {RENEWAL}"), None
    if confinement_of(mandate) < entry.confinement:
        return Coverage(reason=f"{LESS_CONFINED}; {RENEWAL}"), None
    scope = Scope(analysis=record.notice.analysis, columns=entry.columns) if entry.is_used else None
    return Coverage(declared=digest), scope


def use_entry(folder: AgentFolder, record: JobRecord, mandate: Mandate, digest: str) -> None:
    """Log that an entry approves a job, and fix its columns and isolation, unless that is done."""
    notice = record.notice
    analysis = mandate.analysis
    is_used = read_declared(folder).jobs[digest].is_used
    if is_used and record.approval and record.approval.declared == digest:
        return
    folder.audit(
        "decision",
        source=FROM_VALUES,
        job=notice.name,
        job_uid=notice.uid,
        analysis={"approvalDigest": digest, "verdict": Verdict.APPROVED},
        approved=notice.analysis,
        code=analysis.code,
        image=analysis.image,
        gpus=analysis.gpus,
        nodes=analysis.config.nodes,
        columns=mandate.columns,
    )
    if not is_used:
        _replace(
            folder, digest, DeclaredJob(is_used=True, columns=mandate.columns, confinement=confinement_of(mandate))
        )


def reject_entry(store: JobStore, record: JobRecord) -> list[str]:
    """Keep a rejected job from running under a new name; return the line that says so."""
    analysis = store.current_analysis(record.notice)
    if analysis is None:
        return []
    digest = approval_digest(analysis, record.notice.uid)
    if digest not in read_declared(store.folder).jobs:
        return []
    _replace(store.folder, digest, DeclaredJob(is_rejected=True))
    return [f"The entry {digest} of the site's values approves no further job; remove it from decisions.jobs."]


def _replace(folder: AgentFolder, digest: str, entry: DeclaredJob) -> None:
    declared = read_declared(folder)
    write_declared(folder, declared.model_copy(update={"jobs": declared.jobs | {digest: entry}}))
