"""The agent's side of approval: store what the federation's hub announces, and say which jobs may run.

After each poll, the agent passes in the hub's notice of each job, which has the digest of its analysis. It gets back
the site's decision, and for an approved job the mandate under which a member may run it. The hub is not trusted, so a
job that is renamed, or announced again after its end, loses its approvals. The latter begins a new run.

A record's ``clash`` is the id of another job that already has the same folder; such a job is refused.
"""

import shutil
from pathlib import Path

from fedjob_agent._approval.assessment import Assessment, assess, final_verdict, subject_of
from fedjob_agent._approval.declared import use_entry
from fedjob_agent._approval.extension import shorter_mandate
from fedjob_agent._approval.records import Approval, FirstStart, JobRecord, JobStore
from fedjob_agent._approval.standing import StandingStore
from fedjob_agent._hub.results import has_any_result, has_results
from fedjob_agent._projects.cohorts import has_to_wait
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._projects.requests import use_request
from fedjob_agent._state.folder import AgentFolder
from fedjob_agent._state.trust import KeyTrust
from fedjob_client._policy.mandate import Mandate, state_name
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.jobs import Decision, Verdict
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import MAX_MESSAGE


class Desk:
    """Decides on jobs. Methods raise `SettingsError` if the site's folder cannot be used."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._store = JobStore(folder)
        self._projects = ProjectStore(folder)
        self._mismatched: dict[str, JobNotice] = {}
        """The notices whose fetched analysis had another digest, by the job's id."""

    def lacks_analysis(self, notice: JobNotice) -> bool:
        """Return whether a job's analysis has to be fetched. A wrong one is refused until the notice changes."""
        if self._mismatched.get(notice.uid) == notice:
            return False
        try:
            return self._store.analysis(notice.uid, notice.analysis) is None
        except RefusedError:  # it is stored, but only a newer version of fedjob can read it
            return False

    def receive(self, notice: JobNotice, analysis: bytes | None) -> None:
        """Store the news about a job, and its analysis if that was fetched."""
        with self._store.changing(notice.uid) as old:
            if old and old.notice.uid != notice.uid:  # another job has this folder, as on a disk that ignores case
                return
            record = self._updated(old, notice)
            if record.is_open and old and not old.is_open:
                record = self._updated(self._next_run(old), notice)
            if analysis is not None:
                self._store.keep_analysis(record, analysis)
                self._mismatched.pop(notice.uid, None)
                if self.lacks_analysis(notice):
                    self._mismatched[notice.uid] = notice
            if record.is_open and (stored := self._store.current_analysis(notice)):
                record = record.model_copy(update={"project": stored.config.project})
            if record != old:
                self._store.write(record)

    def decide(self, notice: JobNotice, policy: SitePolicy, trust: KeyTrust) -> tuple[Decision, Mandate | None]:
        """Return the site's answer, and the mandate if the job or its first rounds are approved, and it is open."""
        with self._store.changing(notice.uid) as old:
            record = self._updated(old, notice)
            if record.is_open and old and not record.clash and not old.is_open:
                # Only `receive` reopens a job: this notice may be older than the stored end.
                assessment = final_verdict(self._store, old)
            else:
                assessment = assess(self._store, record, policy, trust)
            mandate = assessment.mandate if assessment.verdict is Verdict.APPROVED else None
            if assessment.mandate and (project := assessment.mandate.project):
                may_start = mandate is not None and notice.member_pass is not None and not has_to_wait(project.folder)
                use_request(self._projects, project, record.notice, may_start=may_start)
            if mandate:
                standing = assessment.coverage.approval
                declared = assessment.coverage.declared
                if declared:
                    use_entry(self._folder, record, mandate, declared)
                record = self._approved(record, mandate, standing.id if standing else None, declared)
                # Under the same lock as the verdict, so that two jobs cannot both take the last run.
                if standing and notice.member_pass is not None:
                    StandingStore(self._folder).count_run(standing, record)
        decision = self._decision(record, assessment)
        is_open = old is not None and old.is_open
        if is_open and assessment.verdict is Verdict.AWAITING_APPROVAL:
            mandate = shorter_mandate(self._store, record, policy, trust)
            decision = decision.model_copy(update={"approved_rounds": mandate.analysis.rounds if mandate else None})
        return decision, mandate

    def conclude(self, notice: JobNotice) -> Decision | None:
        """Return the site's answer to a job that has ended; ``None`` unless the site has approved it."""
        stored = self._store.read(notice.uid)
        record = self._updated(stored, notice) if stored else None
        if record is None or record.approval is None:
            return None
        return self._decision(record, final_verdict(self._store, record))

    def results_folder(self, notice: JobNotice) -> Path:
        """Return the folder for the results of a job's current run."""
        return self._store.results_folder(self._updated(self._store.read(notice.uid), notice))

    def started(self, notice: JobNotice) -> None:
        """Remember the sites' public keys with which an approved job starts, so that the hub cannot swap them later."""
        with self._store.changing(notice.uid) as record:
            if record is None or (analysis := self._store.current_analysis(notice)) is None:
                return
            start = FirstStart(keys=notice.keys, subject=subject_of(analysis), state=state_name(analysis.config))
            # The subject is a digest of the settings that a running job cannot change.
            is_first_start = record.start is None or record.start.subject != start.subject
            if is_first_start:
                self._store.write(record.model_copy(update={"start": start}))

    def origin(self, notice: JobNotice) -> dict[str, str | None]:
        """Return a job's project and researcher, as fields of the audit log."""
        record = self._store.read(notice.uid)
        return {"project": record.project, "researcher": record.researcher} if record else {}

    def was_read(self, uid: str) -> bool:
        """Return whether a person has read or rejected a job. Further jobs must not make the site forget that."""
        record = self._store.read(uid)
        return record is not None and (record.shown is not None or record.rejection is not None)

    def _approved(self, record: JobRecord, mandate: Mandate, standing: str | None, declared: str | None) -> JobRecord:
        """Store the approval of a job that runs without a person, unless it has one."""
        stored = record.approval
        if stored and (stored.columns, stored.standing, stored.declared) == (mandate.columns, standing, declared):
            return record
        analysis = record.notice.analysis
        approval = Approval(
            analysis=analysis,
            columns=mandate.columns,
            at=utc_now(),
            by_person=False,
            standing=standing,
            declared=declared,
            predates_lists=False,
        )
        record = record.with_approval(approval)
        self._store.write(record)
        return record

    def _decision(self, record: JobRecord, assessment: Assessment) -> Decision:
        notice = record.notice
        return Decision(
            verdict=assessment.verdict,
            analysis=notice.analysis,
            keys=notice.keys,
            message=assessment.message[:MAX_MESSAGE],
            has_results=not record.clash and has_results(notice, self._store.results_folder(record)),
        )

    def _next_run(self, ended: JobRecord) -> JobRecord:
        """Return the record of a job that is announced after its end: without approvals, and without results."""
        earlier_runs = ended.earlier_runs
        if not ended.clash and has_any_result(self._store.results_folder(ended)):
            self._keep_own_models(ended)
            earlier_runs += (ended.notice.analysis,)
        last_approval = ended.approval or ended.expired
        changes = {"approvals": (), "expired": last_approval, "earlier_runs": earlier_runs, "is_reopened": True}
        return ended.model_copy(update=changes)

    def _keep_own_models(self, ended: JobRecord) -> None:
        """Copy the personal layers and the model that the site has trained alone, which the next run replaces."""
        analysis = self._store.current_analysis(ended.notice)
        if analysis is None or not (analysis.config.model.exclude or analysis.config.baseline):
            return
        target = self._store.earlier_state(ended.notice.uid, ended.run)
        for client in (self._folder.state_dir / state_name(analysis.config)).glob("client-*/"):
            shutil.copytree(client, target / client.name, dirs_exist_ok=True)

    def _updated(self, old: JobRecord | None, notice: JobNotice) -> JobRecord:
        """Return a job's record with a new notice, whose credential is not stored."""
        notice = notice.model_copy(update={"member_pass": None})
        if old is None:
            return JobRecord(notice=notice, clash=self._clashing_job(notice))
        if old.notice.uid != notice.uid:  # the file system ignores letter case
            return JobRecord(notice=notice, clash=old.notice.uid)
        if old.notice.request:  # another one could turn a person's approval of the job into an exception
            notice = notice.model_copy(update={"request": old.notice.request})
        if old.notice.name == notice.name:
            return old.model_copy(update={"notice": notice})
        # The job was renamed, and the folder of its results depends on the name.
        clash = self._clashing_job(notice)
        return old.model_copy(update={"notice": notice, "clash": clash, "approvals": (), "start": None})

    def _clashing_job(self, notice: JobNotice) -> str | None:
        """Return the id of another job whose results are in the folder that this one would use."""
        records, _ = self._store.all()
        others = [record.notice for record in records if record.notice.uid != notice.uid and not record.clash]
        job_by_folder = {self._folder.results_folder(other).name.lower(): other.uid for other in others}
        return job_by_folder.get(self._folder.results_folder(notice).name.lower())
