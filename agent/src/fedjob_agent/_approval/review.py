"""A person's side of approval: list, read, approve and reject the jobs of a site's federation.

The commands of ``fedjob-client`` and the steward's page call these methods, which raise `ClientError`. An *entry* here
is the JSON of one line in a list. A job's *confinement* says how well its code is isolated from the site's key. A
person approves a job's analysis. The hub could swap that between ``show`` and ``approve``, so the site remembers what
it has shown. The *prospect* is the verdict that a new approval would give. If the site's policy allows the job, it has
a mandate.

The name of a project leads to `ProjectReview`. ``project/NAME`` and ``job/NAME`` say which of the two is meant, and
``standing/ID`` names a standing approval.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final

from fedjob_agent._approval import standing_review
from fedjob_agent._approval.assessment import if_approved
from fedjob_agent._approval.declared import reject_entry
from fedjob_agent._approval.description import (
    described,
    runs_foreign_code,
    summary_of,
)
from fedjob_agent._approval.entries import JobEntries
from fedjob_agent._approval.job_screen import JobScreens, title_of
from fedjob_agent._approval.records import Approval, Confinement, JobRecord, JobStore, Reading, confinement_of
from fedjob_agent._approval.standing import PREFIX, StandingStore
from fedjob_agent._approval.standing_limits import MEANING, Limits
from fedjob_agent._approval.waiting_analyses import (
    Waiting,
    digest_of_all,
    waiting_in,
    waiting_lines,
    with_waiting,
)
from fedjob_agent._dialog.person import checked_reason, user_name, whole_digest
from fedjob_agent._dialog.screen import Screen, section, section_lines
from fedjob_agent._policy.member_refusal import remove_refusal
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._projects.review import ProjectReview, awaits_trial, lists_new_analyses
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import AgentFolder, after_decision, reporting_write_errors
from fedjob_client._policy.job_columns import column_filter
from fedjob_client._policy.mandate import Mandate
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._runtime.process import utc_now

_LISTED_ID_LENGTH: Final = 8


class Review:
    """The jobs of a site, as the agent has stored them. The agent notices each change."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._store = JobStore(folder)
        self._projects = ProjectReview(folder)
        self._entries = JobEntries(self._store)
        self._screens = JobScreens(self._store)

    def projects(self) -> tuple[list[dict[str, Any]], list[str]]:
        """Return an entry for each project, and the errors of those that cannot be read."""
        entries, problems = self._projects.entries()
        records, _ = self._store.all()
        analyses = Counter(record.project for record in records)
        return [entry | {"analyses": analyses[entry["name"]]} for entry in entries], problems

    def jobs(self, project: str | None = None) -> tuple[list[dict[str, Any]], list[str]]:
        """Return an entry for each job, oldest first, and the errors of those that cannot be read.

        These are the jobs of one ``project``, or else the ordinary ones and those of projects that wait for a person.
        """
        records, problems = self._store.all()
        policy = self._folder.policy()
        projects = ProjectStore(self._folder).names()
        if project is None:
            records = [record for record in records if record.is_open or record.project not in projects]
        elif project in projects:
            records = [record for record in records if record.project == project]
        else:
            raise SettingsError(f"this site has no project {quote(project)}; see `{self._folder.command('jobs')}`")
        entries = []
        for record in records:
            entry = self._entries.entry(record, policy)
            is_waiting = entry["verdict"] in (Verdict.AWAITING_APPROVAL, Verdict.AWAITING_KEYS)
            if project is None and record.project in projects and not is_waiting:
                continue
            analysis = self._store.current_analysis(record.notice)
            entry |= {"summary": summary_of(analysis) if analysis else "", "at": record.notice.announced_at.isoformat()}
            if record.project:
                exception = record.notice.request.exception if record.notice.request else None
                entry |= {"project": record.project, "researcher": record.researcher, "exception": exception}
            if earlier_results := self._entries.earlier_results(record):
                entry["earlierResults"] = earlier_results
            if comparison := self._entries.comparison(record):
                entry["comparison"] = comparison
            entries.append(entry)
        return entries, problems

    def standing_approvals(self) -> tuple[list[dict[str, Any]], list[str]]:
        """Return an entry for each standing approval, and the errors of those that cannot be read."""
        approvals, problems = StandingStore(self._folder).all()
        return [*map(standing_review.entry_of, approvals)], problems

    def entry(self, record: JobRecord) -> dict[str, Any]:
        """Return the state of one job, as in `jobs`."""
        return self._entries.entry(record, self._folder.policy())

    def project_named(self, typed: str) -> str | None:
        """Return the project that a person means; ``None`` if the text names a job."""
        if typed.startswith("project/"):
            return typed.removeprefix("project/")
        if typed not in ProjectStore(self._folder).names():
            return None
        if self._store.could_mean(typed):  # the hub chooses both names
            raise SettingsError(f"{typed} fits a project and a job; write project/{typed} or job/{typed}")
        return typed

    def show(self, job: str) -> list[str]:
        """Return the `screen` of a job or a project for a terminal, or describe a standing approval."""
        if job.startswith(PREFIX):
            standing = standing_review.find(self._folder, job.removeprefix(PREFIX))
            facts = [f"  {fact}" for fact in standing_review.facts_of(standing)]
            sections = section("What it means", MEANING) + described(standing.analysis, self._folder.policy(), None)
            revoking = f"To revoke it: {self._folder.command(f'reject {job}')}"
            return [f"The standing approval {job}", *facts, *section_lines(sections), "", revoking]
        return self.screen(job).lines()

    def project_screen(self, name: str) -> Screen:
        """Describe a project and the analyses that wait in it; remember what the person has seen."""
        screen = self._projects.screen(name)
        policy = self._folder.policy()
        with self._folder.locked("approvals"):
            waiting = self.waiting(name)
            for each in waiting:
                self._store.write(_as_shown(each.record, each.mandate))
        record = ProjectStore(self._folder).read(name)
        if screen.can_approve and record and record.proposed and awaits_trial(record):
            tried = cohorts_part().trial(self._folder, policy, record.proposed)
            screen = replace(screen, sections=screen.sections + section("A trial of the list on your rows", tried))
        has_new_analyses = waiting or (screen.can_approve and record and lists_new_analyses(record))
        if not (has_new_analyses and record and record.proposed):
            return screen
        compared = cohorts_part().conditions(
            self._folder, policy, record.proposed.data, record.proposed, record.approved
        )
        if not waiting:
            return replace(screen, sections=screen.sections + compared)
        commands = map(self._folder.command, (f"approve project/{name}", "reject ID"))
        return with_waiting(replace(screen, sections=compared + screen.sections), waiting, policy, *commands)

    def unread(self, typed: str) -> Screen | None:
        """Return the screen of what a person means, unless it has been shown in its present state."""
        if name := self.project_named(typed):
            has_unread_analyses = not all(each.was_shown for each in self.waiting(name))
            return self.project_screen(name) if has_unread_analyses or self._projects.is_unread(name) else None
        record = self._store.find(typed.removeprefix("job/"))
        return None if record.shown and record.shown.analysis == record.notice.analysis else self.screen(typed)

    def waiting(self, project: str) -> list[Waiting]:
        """Return the analyses that a person can approve together. A decision on the project itself comes first."""
        return [] if self._projects.awaits_person(project) else waiting_in(self._store, project, self._folder.policy())

    def screen(self, job: str) -> Screen:
        """Describe a job or a project, and remember which version the person has seen."""
        if project := self.project_named(job):
            return self.project_screen(project)
        policy = self._folder.policy()
        with self._changing(job) as record:
            prospect = if_approved(self._store, record, policy, self._folder.trust())
            facts = list(self._screens.facts(record, policy))
            sections = self._screens.description(record, policy, prospect.mandate)
            self._store.write(_as_shown(record, prospect.mandate))
        return self._screens.screen(record, policy, prospect, facts, sections)

    def approve(self, job: str, digest: str | None = None, researcher: str | None = None) -> list[str]:
        """Approve a job's current analysis or a project, and describe it; or only lift the bar on a ``researcher``."""
        if researcher is not None:
            return self._projects.readmit(job.removeprefix("project/"), researcher)
        if project := self.project_named(job):
            return self._approve_in_project(project, digest)
        policy = self._folder.policy()
        with self._changing(job) as record:
            notice = record.notice
            prospect = if_approved(self._store, record, policy, self._folder.trust())
            if not record.is_open:
                raise SettingsError(f"the job {notice.uid} has ended ({notice.state}), so there is nothing to approve")
            if prospect.mandate is None:
                raise SettingsError(f"the job cannot be approved: {prospect.message}")
            self._check_seen(job.removeprefix("job/"), record, prospect.mandate, digest)
            sections = self._screens.description(record, policy, prospect.mandate) + self._screens.differences(
                record, prospect
            )
            self._store_approval(record, prospect.mandate)
        outlook = "The agent runs it once enough sites have approved."
        if prospect.message:
            outlook = f"It waits: {prospect.message}"
        lines = [*(f"  {line}" for line in self._screens.continuation(record)), *section_lines(sections)]
        return [title_of(record), *lines, "", f"You have approved this analysis: {notice.analysis}", outlook]

    def approve_standing(self, job: str, limits: Limits, digest: str | None = None) -> list[str]:
        """Approve a job and its repetitions, and describe it. The job may have ended, or have an approval already."""
        if job.startswith(PREFIX):
            uid = standing_review.find(self._folder, job.removeprefix(PREFIX)).job_uid
            raise SettingsError(f"to renew a standing approval, name one of its jobs, such as {uid}")
        if self.project_named(job):
            raise SettingsError("a project has its own last day; leave out --until")
        policy = self._folder.policy()
        with self._changing(job) as record:
            prospect = if_approved(self._store, record, policy, self._folder.trust())
            objection = standing_review.objection(self._folder, record, prospect, policy)
            if objection or (mandate := prospect.mandate) is None:
                raise SettingsError(f"the job cannot get a standing approval: {objection}")
            self._check_seen(job.removeprefix("job/"), record, mandate, digest)
            sections = self._screens.description(record, policy, mandate) + self._screens.differences(record, prospect)
            standing, approved = standing_review.grant(self._store, record, mandate, limits)
            details = {"until": limits.until.isoformat(), "runsLeft": limits.runs}
            self._audit(record, Verdict.APPROVED, details, standing=standing.id, **_approved_fields(mandate))
            StandingStore(self._folder).write(standing)
            self._store.write(_as_shown(approved, mandate))
            if record.is_open:
                with reporting_write_errors(mandate.folder):
                    remove_refusal(mandate.folder)
        sections += section("What a standing approval means", MEANING)
        lines = [*(f"  {line}" for line in self._screens.continuation(record)), *section_lines(sections)]
        outcome = f"You have approved this analysis for {limits.in_words()}: {record.notice.analysis}"
        revoking = f"To revoke that: {self._folder.command(f'reject {PREFIX}{standing.id}')}"
        return [title_of(record), *lines, "", outcome, revoking]

    def reject(self, job: str, reason: str = "", researcher: str | None = None) -> list[str]:
        """Reject a job or a project, and withdraw all its approvals; or only bar a project's ``researcher``."""
        if researcher is not None:
            return self._projects.bar(job.removeprefix("project/"), researcher, reason)
        if job.startswith(PREFIX):
            with self._folder.locked("approvals"):
                return standing_review.revoke(self._folder, job.removeprefix(PREFIX))
        if project := self.project_named(job):
            return self._projects.reject(project, reason)
        reason = checked_reason(reason)
        with self._changing(job) as record:
            standing = standing_review.of_job(self._store, record)
            if not record.is_open:
                ended = f"the job {record.notice.uid} has ended ({record.notice.state}), so there is nothing to reject"
                step = f"; to stop its repetitions, revoke {PREFIX}{standing.id}" if standing else ""
                raise SettingsError(ended + step)
            self._store.write(record.model_copy(update={"approvals": (), "rejection": reason}))
            with after_decision("the job is rejected"):
                # With its standing approval, the same job would run under a new name.
                revoked = standing_review.revoke(self._folder, standing.id) if standing else []
                revoked += reject_entry(self._store, record)
                self._audit(record, Verdict.REJECTED, refused=reason or None)
        lines = [
            title_of(record),
            "You have rejected it. The coordinator learns that, with any reason, once the agent reaches the hub.",
        ]
        has_started = record.start is not None
        if has_started:
            lines.append("Its work here stops. What it has sent cannot be taken back.")
        return lines + revoked

    def _approve_in_project(self, name: str, digest: str | None) -> list[str]:
        """Approve the waiting analyses that the person has read, or else the project itself."""
        with self._folder.locked("approvals"):
            waiting = self.waiting(name)
            is_named = digest is not None and whole_digest(digest) == digest_of_all(waiting)
            # If the last screen had an amendment that the hub has taken back, the person means that.
            means_shown = digest is None and not self._projects.is_unread(name)
            read = [each for each in waiting if is_named or (means_shown and each.was_shown)]
            for each in read:
                self._store_approval(each.record, each.mandate)
        remedy = f"read them with `{self._folder.command(f'show project/{name}')}`"
        if not read:
            if waiting and digest is None:
                raise SettingsError(f"{name} is approved, but its waiting analyses have not been shown yet; {remedy}")
            return self._projects.approve(name, digest)
        lines = [f"Project {name}", *(f"  {line}" for line in waiting_lines(read)), ""]
        lines += ["You have approved these analyses.", "The agent runs each once all sites have approved it."]
        if len(read) < len(waiting):
            lines.append(f"Others have arrived since, and still wait; {remedy}.")
        return lines

    def _store_approval(self, record: JobRecord, mandate: Mandate) -> None:
        """Log and store a person's approval, under the lock."""
        self._audit(record, Verdict.APPROVED, **_approved_fields(mandate))
        approval = Approval(
            analysis=record.notice.analysis,
            columns=mandate.columns,
            confinement=confinement_of(mandate),
            at=utc_now(),
            by_person=True,
        )
        self._store.write(_as_shown(record.with_approval(approval), mandate))
        with reporting_write_errors(mandate.folder):
            remove_refusal(mandate.folder)  # so that a job that was refused for its rows is tried again

    @contextmanager
    def _changing(self, job: str) -> Iterator[JobRecord]:
        """Find the job that a person has named, and read its record again under the lock."""
        before_lock = self._store.find(job.removeprefix("job/"))
        with self._store.changing(before_lock.notice.uid) as record:
            yield record or before_lock

    def _check_seen(self, typed: str, record: JobRecord, mandate: Mandate, digest: str | None) -> None:
        """Raise `SettingsError` if the person would approve something other than what they have read."""
        notice = record.notice
        shown = record.shown
        remedy = f"read it with `{self._folder.command(f'show {notice.uid}')}`"
        if shown and confinement_of(mandate) < shown.confinement:  # no digest covers this
            raise SettingsError(f"the job would now run with less isolation than when it was last shown; {remedy}")
        if digest is not None:
            if whole_digest(digest) is None:
                raise SettingsError(f"--digest {quote(digest)} is not the whole digest of an analysis; {remedy}")
            if whole_digest(digest) != notice.analysis:
                raise SettingsError(f"the analysis has changed, or never had this digest; {remedy}")
        elif shown and shown.analysis != notice.analysis:
            raise SettingsError(f"the analysis has changed since it was last shown; {remedy}")
        elif shown and shown.columns not in (None, mandate.columns):
            raise SettingsError(f"the offered columns have changed since the job was last shown; {remedy}")
        elif shown is None and typed not in (notice.name, notice.uid) and len(typed) < _LISTED_ID_LENGTH:
            # It may be the name of a job that has not arrived yet.
            raise SettingsError(f"no job is named {quote(typed)}, but the id of another one begins so; {remedy}")
        elif shown is None and self._replaces_shown({typed, notice.name}):
            raise SettingsError(f"the job that was shown under this name has been replaced by another; {remedy}")

    def _replaces_shown(self, names: set[str]) -> bool:
        """Return whether the person has last read, and not decided on, another job under one of these names."""
        records, _ = self._store.all()
        readings = [(record.shown, record) for record in records if record.shown and record.shown.name in names]
        if not readings:
            return False
        oldest_first = sorted(readings, key=lambda pair: pair[0].at)
        shown, record = oldest_first[-1]
        is_approved = any(approval.analysis == shown.analysis for approval in record.approvals)
        return record.rejection is None and not is_approved

    def _audit(self, record: JobRecord, verdict: Verdict, details: dict[str, Any] | None = None, **fields: Any) -> None:
        notice = record.notice
        decided = {"digest": notice.analysis, "verdict": verdict, "user": user_name()} | (details or {})
        if notice.request and notice.request.exception:
            decided["exception"] = notice.request.exception
        fields |= {"project": record.project, "researcher": record.researcher}
        self._folder.audit("decision", job=notice.name, job_uid=notice.uid, analysis=decided, **fields)


def _approved_fields(mandate: Mandate) -> dict[str, Any]:
    """Return the fields of the audit log that say what a person has approved."""
    analysis = mandate.analysis
    runs = {"code": analysis.code, "image": analysis.image, "gpus": analysis.gpus, "nodes": analysis.config.nodes}
    return {"approved": analysis.digest, **runs, "columns": _usable_columns(mandate)}


def _usable_columns(mandate: Mandate) -> tuple[str, ...] | None:
    """Return those of the offered columns that a job may use. Its settings do not bind foreign code."""
    if mandate.columns is None or runs_foreign_code(mandate.analysis):
        return mandate.columns
    return tuple(filter(column_filter(mandate.config), mandate.columns))


def _as_shown(record: JobRecord, mandate: Mandate | None) -> JobRecord:
    notice = record.notice
    columns = mandate.columns if mandate else None
    confinement = confinement_of(mandate) if mandate else Confinement.BESIDE_KEY
    shown = Reading(analysis=notice.analysis, columns=columns, confinement=confinement, name=notice.name, at=utc_now())
    return record.model_copy(update={"shown": shown})
