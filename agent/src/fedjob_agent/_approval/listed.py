"""Find out whether a site's steward has approved a job's analysis before, so that it needs no person.

In a project, that holds for the analyses of its document, and for those that a person has approved since. Outside, the
data may change between two jobs, so only the policy lists analyses. No row is read.
"""

from collections.abc import Iterator
from contextlib import suppress

from fedjob_agent._approval.records import Approval, JobRecord, JobStore
from fedjob_agent._policy.listed import listed_in_policy
from fedjob_agent._policy.member_refusal import read_refusal
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.analyses import Analysis, analysis_in, covers
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import JobState


def listed_as(store: JobStore, record: JobRecord, mandate: Mandate, policy: SitePolicy) -> str | None:
    """Return the name of the entry, or of the earlier job, that covers a job."""
    if record.approval and _ran_before_lists(store, record, record.approval):
        return record.notice.name
    if mandate.project is None:
        return listed_in_policy(policy, mandate.analysis)
    project = mandate.project.document
    with suppress(ValueError):  # settings that cannot be read match nothing
        asked = analysis_in(mandate.analysis)
        approved = _approved_since(store, project.name)
        return project.listed_as(asked) or next(
            (name for name, earlier in approved if covers(earlier, asked, project.sample)), None
        )
    return None


def _approved_since(store: JobStore, project: str) -> Iterator[tuple[str, Analysis]]:
    """Yield the names and analyses of the jobs that have extended a project's list."""
    records, _ = store.all()
    for record in records:
        for approval in record.approvals if record.project == project else ():
            if approval.by_person or _ran_before_lists(store, record, approval):
                with suppress(RefusedError, ValueError):
                    job = store.analysis(record.notice.uid, approval.analysis)
                    if job and job.config.project == project:
                        yield record.notice.name, stored_analysis(job)


def stored_analysis(job: JobScope) -> Analysis:
    """Return the analysis of a stored job; raise `ValueError`. The agent asks after each poll while one waits."""
    digest = job.digest
    if digest not in _analyses:
        _analyses[digest] = analysis_in(job)
    return _analyses[digest]


_analyses: dict[str, Analysis] = {}


def _ran_before_lists(store: JobStore, record: JobRecord, approval: Approval) -> bool:
    """Return whether a release without lists has run a job. A refused job does not count."""
    if approval.by_person or approval.standing or not approval.predates_lists or record.start is None:
        return False
    if record.notice.state is JobState.FAILED or read_refusal(store.folder.job_folder(record.notice.uid)):
        return False
    with suppress(RefusedError):  # the hub could call a refused job complete
        causes = ProjectHistory(store.folder.project_folder(record.project)).read().causes if record.project else ()
        return approval.analysis not in dict(causes)
    return False
