"""The state of each job at a site, as lists and screens give it."""

from contextlib import suppress
from typing import Any

from fedjob_agent._approval.assessment import AWAITS_HUB, assess
from fedjob_agent._approval.comparison import kept_comparison
from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._hub.results import has_results
from fedjob_agent._member.processes import LOG_FILE
from fedjob_agent._policy.member_wait import read_wait
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._federation.jobs import JobState, Verdict


class JobEntries:
    """Reads what the agent and the members have stored."""

    def __init__(self, store: JobStore) -> None:
        self._folder = store.folder
        self._store = store

    def entry(self, record: JobRecord, policy: SitePolicy) -> dict[str, Any]:
        """Return a job's state, the site's verdict, and where its results or its log are."""
        notice = record.notice
        results = self._store.results_folder(record)
        assessment = assess(self._store, record, policy, self._folder.trust())
        ended_unanswered = not record.is_open and assessment.verdict is Verdict.AWAITING_APPROVAL
        folder_is_of_another_job = bool(record.clash)
        has_own_results = not folder_is_of_another_job and has_results(notice, results)
        joint_refusal = self._refusal(record)
        entry: dict[str, Any] = {
            "uid": notice.uid,
            "name": notice.name,
            "state": notice.state,
            "verdict": Verdict.UNANSWERED if ended_unanswered else assessment.verdict,
            "message": assessment.message or joint_refusal or notice.message,
            "analysis": notice.analysis,
            "results": str(results) if has_own_results else None,
        }
        if joint_refusal:
            entry["isRefused"] = True
        log = self._folder.job_folder(notice.uid) / LOG_FILE
        if (notice.state is JobState.FAILED or assessment.verdict is Verdict.REFUSED) and log.exists():
            entry["log"] = str(log)
        if assessment.verdict is Verdict.AWAITING_APPROVAL and assessment.message in AWAITS_HUB:
            entry["awaitsHub"] = True
        may_have_pod = assessment.verdict is Verdict.APPROVED and notice.state is JobState.ACTIVE
        if may_have_pod and (wait := read_wait(self._folder.job_folder(notice.uid))):
            entry["waitsFor"] = wait.cause
            entry["message"] = wait.in_words()
        return entry

    def _refusal(self, record: JobRecord) -> str | None:
        """Return why a project's rules have refused a job, as this site has found it itself."""
        if record.project and record.start and record.notice.state is JobState.FAILED:
            with suppress(RefusedError):  # the project's verdict names the damaged file
                history = ProjectHistory(self._folder.project_folder(record.project))
                if record.notice.request and record.notice.request.trial:
                    history = history.copy_for(record.notice.request.trial)
                return dict(history.read().causes).get(record.notice.analysis)
        return None

    def last_refusal(self, subject: str) -> tuple[str, str] | None:
        """Return the name and the refusal of the last refused job whose request had this subject."""
        records, _ = self._store.all()
        for record in reversed(records):
            request = record.notice.request
            if request and request.subject == subject and (refusal := self._refusal(record)):
                return record.notice.name, refusal
        return None

    def earlier_results(self, record: JobRecord) -> list[str]:
        """Return the folders with the results of a job's earlier runs."""
        return [str(self._folder.results_folder(record.notice, run)) for run in range(1, record.run)]

    def comparison(self, record: JobRecord) -> str | None:
        """Say how the job's model compares with one that this site has trained alone, if it has."""
        try:
            comparison = kept_comparison(self._folder, record)
        except DataError as error:  # one damaged file must not hide the jobs
            return str(error)
        if comparison is None:
            return None
        command = self._folder.command(f"compare {record.notice.uid[:8]}")
        return f"{comparison.summary}; see `{command}`"
