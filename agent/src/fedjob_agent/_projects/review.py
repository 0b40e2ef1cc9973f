"""A person's side of projects: list, read, approve and reject them, and bar a researcher.

The site's commands and its page call these methods, which print nothing and raise `ClientError`. The hub could swap a
document between reading and approving, so the site remembers what it has shown. No method needs the hub or the agent.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from filelock import Timeout

from fedjob_agent._dialog.person import checked_reason, user_name, whole_digest
from fedjob_agent._dialog.screen import Screen, Section, literal, section, section_lines
from fedjob_agent._projects import cohorts
from fedjob_agent._projects.consent import changes, described, pause_lines
from fedjob_agent._projects.ending import enforce_end
from fedjob_agent._projects.records import (
    ProjectApproval,
    ProjectReading,
    ProjectRecord,
    ProjectRejection,
    ProjectStore,
)
from fedjob_agent._projects.verdicts import decision_on, obstacle_to_approval
from fedjob_agent._projects.warnings import project_warnings
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import AgentFolder, after_decision
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import ClientError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._runtime.process import utc_now


class ProjectReview:
    """The projects of a site, as the agent has stored them. The agent notices each change."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._store = ProjectStore(folder)

    def entries(self) -> tuple[list[dict[str, Any]], list[str]]:
        """Return an entry for each project, and the errors of those that cannot be read."""
        records, problems = self._store.all()
        policy = self._folder.policy()
        entries = []
        for record in records:
            try:
                if record.end_at(utc_now()):  # the agent may not be running
                    enforce_end(self._store, record.name)
                entries.append(self._entry(record, policy))
            except ClientError as error:
                problems.append(str(error))
        return entries, problems

    def is_unread(self, name: str) -> bool:
        """Return whether nobody has been shown a project in its present state."""
        with self._changing(name) as record:
            return record.shown != self._reading(record)

    def awaits_person(self, name: str) -> bool:
        """Return whether a project itself needs a decision: it is new, amended or paused."""
        with self._changing(name) as record:
            return _awaits_person(record, self._reading(record))

    def screen(self, name: str) -> Screen:
        """Describe a project, and remember what the person has seen."""
        policy = self._folder.policy()
        with self._changing(name) as record:
            reading = self._reading(record)
            if record.proposed and record.shown != reading:
                self._store.write(record, shown=reading)
        obstacle = obstacle_to_approval(self._folder, record, policy, utc_now())
        is_open = record.end_at(utc_now()) is None
        can_approve = obstacle is None and _awaits_person(record, reading)
        return Screen(
            title=f"Project {name}",
            facts=list(self._facts(record, policy)),
            sections=self._sections(record, policy, reading),
            digest=reading.digest,
            can_approve=can_approve,
            can_reject=is_open,
            obstacle=obstacle if is_open else None,
            next_steps=list(self._next_steps(record, can_approve=can_approve)) if is_open else [],
        )

    def approve(self, name: str, digest: str | None = None) -> list[str]:
        """Approve a project or its amendment, and freeze its cohort; or let a paused one go on."""
        policy = self._folder.policy()
        with self._approving(name):
            with self._changing(name) as before:
                if obstacle := obstacle_to_approval(self._folder, before, policy, utc_now()):
                    raise SettingsError(f"the project cannot be approved: {obstacle}")
                self._check_intact(before)
                reading = self._reading(before)
                self._check_seen(before, reading, digest)
                needs_freezing = before.approval is None or before.is_amendment or before.is_freezing
                self._store.write(before, shown=reading, is_freezing=needs_freezing)
            if needs_freezing:
                self._freeze(before, policy, reading)
            else:
                self._audit_approval(name, reading)
            self._resume(name, reading)

        unread = [] if before.shown == reading else self._sections(before, policy, reading)
        outcome = cohorts.facts(self._folder, name)
        approved = f"You have approved this project: {reading.digest}"
        return [f"Project {name}", *section_lines(unread), "", approved, *outcome, self._outlook(name)]

    def reject(self, name: str, reason: str = "") -> list[str]:
        """Reject a project. If it was approved, that ends it for good, and deletes its cohort."""
        with self._changing(name) as record:
            rejection = ProjectRejection(digest=record.notice.digest, reason=checked_reason(reason))
            ending = record.ending
            if ending is None and record.approval:
                ending = "the site has withdrawn its approval"
            self._store.write(record, rejection=rejection, ending=ending, is_freezing=False)
        with after_decision("the project is rejected"):
            enforce_end(self._store, name)
            self._audit(name, record.notice.digest, Verdict.REJECTED, refused=rejection.reason or None)
        lines = [
            f"Project {name}",
            "You have rejected it. The coordinator learns that, with any reason, once the agent reaches the hub.",
        ]
        if record.approval:
            lines.append(
                "Its work here stops, and its copy of the rows is deleted. What it has sent cannot be taken back."
            )
        return lines

    def bar(self, name: str, researcher: str, reason: str = "") -> list[str]:
        """Refuse one researcher's analyses in a project, also after amendments."""
        reason = checked_reason(reason)
        with self._changing(name) as record:
            documents = filter(None, (record.approved, record.proposed))
            known = sorted({person for project in documents for person in project.researchers})
            if researcher not in known:
                raise SettingsError(f"{name} has no researcher {quote(researcher)}; name one of {shortened(known, 10)}")
            self._store.write(record, barred=tuple(sorted({*record.barred, researcher})))
        with after_decision(f"{researcher} is barred"):
            self._audit(name, record.notice.digest, Verdict.REJECTED, researcher=researcher, refused=reason or None)
        return [
            f"You have barred {researcher} from {name}. That person's analyses stop here, and the others' go on.",
            f"To undo that: {self._folder.command(f'approve project/{name} --researcher {researcher}')}",
        ]

    def readmit(self, name: str, researcher: str) -> list[str]:
        """Lift the bar on a researcher, and approve nothing else."""
        with self._changing(name) as record:
            if researcher not in record.barred:
                raise SettingsError(f"{quote(researcher)} is not barred from {name}, so nothing was changed")
            self._audit(name, record.notice.digest, Verdict.APPROVED, researcher=researcher)
            self._store.write(record, barred=tuple(person for person in record.barred if person != researcher))
        return [f"{researcher} is no longer barred from {name}."]

    @contextmanager
    def _changing(self, name: str) -> Iterator[ProjectRecord]:
        with self._store.changing(name) as record:
            if record is None:
                remedy = f"`{self._folder.command('jobs')}` lists those that the agent has received"
                raise SettingsError(f"this site has no project {quote(name)}; {remedy}")
            yield record

    @contextmanager
    def _approving(self, name: str) -> Iterator[None]:
        """Exclude a second approval. Reading a table takes long, so the records' lock stays free for a withdrawal."""
        try:
            held = cohorts.freezing_lock(self._folder, name).acquire(timeout=1)
        except Timeout:
            raise SettingsError(f"another approval of {name} is reading the rows; let it finish first") from None
        try:
            with held:
                yield
        finally:
            enforce_end(self._store, name)

    def _freeze(self, before: ProjectRecord, policy: SitePolicy, reading: ProjectReading) -> None:
        """Freeze the cohort, and only then store the approval."""
        name = before.name
        project = before.proposed
        assert project is not None
        path = self._folder.project_folder(name)
        if before.approval is None:  # an interrupted approval may have left the rows of another revision
            cohorts.delete(path)
        version = cohorts.cohort_version(self._folder, name)
        try:
            cohort = cohorts_part().freeze(policy, project, path, self._folder.state_dir)
        except ClientError:
            with self._changing(name) as record:
                if cohorts.cohort_version(self._folder, name) == version:  # the approved revision goes on
                    self._store.write(record, is_freezing=before.is_freezing)
            raise
        with self._changing(name) as record:
            if record.ending or not record.is_freezing:
                raise SettingsError(f"{name} was rejected or has ended in the meantime, so it is not approved")
            self._audit_approval(name, reading, project=project.model_dump(mode="json", by_alias=True))
            approval = ProjectApproval(document=project, at=utc_now(), missing=cohort.missing)
            removed = () if before.is_amendment else record.removed
            self._store.write(record, approval=approval, is_freezing=False, rejection=None, removed=removed)

    def _resume(self, name: str, reading: ProjectReading) -> None:
        """End a pause, unless the person has not read its cause."""
        if reading.pause and cohorts.pause_of(self._folder, name) == reading.pause:
            path = self._folder.project_folder(name)
            ProjectHistory(path).renew()
            cohorts.resume(path)

    def _reading(self, record: ProjectRecord) -> ProjectReading:
        is_running = record.approval is not None and record.end_at(utc_now()) is None
        pause = None
        if is_running:
            with suppress(RefusedError):  # the verdict names the damaged file
                pause = cohorts.pause_of(self._folder, record.name)
        return ProjectReading(digest=record.notice.digest, pause=pause)

    def _check_intact(self, record: ProjectRecord) -> None:
        """Refuse to replace a lost cohort, since a new one could differ from it by a single patient."""
        name = record.name
        if record.approval:
            is_lost = cohorts.cohort_version(self._folder, name) is None
        else:
            is_lost = ProjectHistory(self._folder.project_folder(name)).has_sent_sums()
        if is_lost:
            raise SettingsError(
                f"the cohort or the approval of {name} is lost; restore the state directory, or reject it"
            )

    def _check_seen(self, record: ProjectRecord, reading: ProjectReading, digest: str | None) -> None:
        """Raise `SettingsError` if the person would approve something other than what they have read."""
        shown = record.shown
        remedy = f"read it with `{self._folder.command(f'show project/{record.name}')}`"
        if digest is not None and whole_digest(digest) != reading.digest:
            raise SettingsError(f"the project has changed, or never had the digest {quote(digest)}; {remedy}")
        if digest is None and shown and shown.digest != reading.digest:
            raise SettingsError(f"the project has changed since it was last shown; {remedy}")
        if reading.pause and (shown is None or shown.pause != reading.pause):
            raise SettingsError(f"the project is paused, and going on can reveal a patient; {remedy}")

    def _audit_approval(self, name: str, reading: ProjectReading, **details: Any) -> None:
        decided = {"digest": reading.digest, "verdict": Verdict.APPROVED, "user": user_name(), **details}
        if reading.pause:
            decided["acceptedRisk"] = reading.pause
        self._folder.audit("decision", project=name, approved=reading.digest, analysis=decided)

    def _audit(self, name: str, digest: str, verdict: Verdict, **fields: Any) -> None:
        decided = {"digest": digest, "verdict": verdict, "user": user_name()}
        self._folder.audit("decision", project=name, analysis=decided, **fields)

    def _outlook(self, name: str) -> str:
        if cohorts.pause_of(self._folder, name):
            return f"It is paused; read why with `{self._folder.command(f'show project/{name}')}`."
        if not self._folder.key_record().is_confirmed:
            return (
                f"Masked analyses wait until you confirm the keys of the sites; run `{self._folder.command('keys')}`."
            )
        return "Its researchers can run the listed analyses once all its sites have approved."

    def _entry(self, record: ProjectRecord, policy: SitePolicy) -> dict[str, Any]:
        decision = decision_on(self._folder, record, policy, utc_now())
        project = record.approved or record.proposed  # the one in force, while an amendment waits
        verdict = decision.verdict
        message = decision.message
        state = "Active"
        if ending := record.end_at(utc_now()):
            state = "Ended"
            message = ending
            if verdict is Verdict.REFUSED:
                verdict = Verdict.APPROVED if record.approval else Verdict.UNANSWERED
        elif pause := self._reading(record).pause:
            state = "Paused"
            message = pause
        return {
            "name": record.name,
            "state": state,
            "verdict": verdict,
            "message": message,
            "digest": record.notice.digest,
            "purpose": project.purpose if project else "",
            "reference": project.reference if project else None,
            "researchers": list(project.researchers) if project else [],
            "barred": list(record.barred),
            "columns": list(project.columns) if project else [],
            "sites": list(project.sites) if project else [],
            "until": project.until.isoformat() if project else None,
            "isAmendment": record.is_amendment,
            "warnings": list(project_warnings(record, policy, self._folder.site)),
        }

    def _facts(self, record: ProjectRecord, policy: SitePolicy) -> Iterator[str]:
        entry = self._entry(record, policy)
        yield f"Federation: {self._folder.hub.federation}; this site: {self._folder.site}"
        yield f"State: {entry['state']}; here: {entry['verdict']}"
        if entry["message"]:
            yield f"Note: {entry['message']}"
        yield from (f"Warning: {warning}" for warning in entry["warnings"])
        if approval := record.approval:
            yield f"Revision {approval.document.revision} was approved: {approval.at:%Y-%m-%d %H:%M} UTC"
            with suppress(RefusedError):  # the note names the damaged file
                yield from cohorts.facts(self._folder, record.name)
            if shares := [f"{literal(column)} {share} %" for column, share in approval.missing.items() if share]:
                yield f"Missing values, as told to the hub: {', '.join(shares)}"
        if record.barred:
            yield f"Barred by this site: {', '.join(record.barred)}"
        if removed := list(filter(record.is_removed, entry["researchers"])):
            yield f"Removed by the coordinator: {', '.join(removed)}"
        yield f"Digest of the project: {entry['digest']}"

    def _sections(self, record: ProjectRecord, policy: SitePolicy, reading: ProjectReading) -> list[Section]:
        sections = []
        if reading.pause:
            sections += section("Why it is paused, and the risk of going on", pause_lines(reading.pause))
        if record.is_amendment and record.approved and record.proposed:
            lines = list(changes(record.approved, record.proposed))
            returning = filter(record.is_removed, record.proposed.researchers)
            lines += [f"{name} was removed, and would return" for name in returning]
            lines.append(
                "If you disagree, do not approve it, and tell the coordinator. Rejecting ends the whole project."
            )
            sections += section("What this amendment changes", lines)
        if project := record.proposed or record.approved:
            keys = self._folder.trust().newest
            sections += described(project, policy, keys.parties if keys else ())
        return sections

    def _next_steps(self, record: ProjectRecord, *, can_approve: bool) -> Iterator[str]:
        approve = self._folder.command(f"approve project/{record.name}")
        reject = self._folder.command(f"reject project/{record.name}")
        if can_approve:
            yield f"To approve it: {approve}"
        if record.approval is None:
            yield f"To reject it:  {reject}"
            return
        yield f"To list its analyses: {self._folder.command(f'jobs {record.name}')}"
        yield f"To bar a researcher: {reject} --researcher NAME"
        yield f"To end it for good: {reject}"


def awaits_trial(record: ProjectRecord) -> bool:
    """Return whether a project's screen tries its list, for which it reads the site's rows."""
    return bool(record.proposed and record.proposed.analyses) and record.proposed != record.approved


def lists_new_analyses(record: ProjectRecord) -> bool:
    """Return whether a project's screen also compares analyses."""
    approved = record.approved.analyses if record.approved else ()
    return record.proposed is not None and any(entry not in approved for entry in record.proposed.analyses)


def _awaits_person(record: ProjectRecord, reading: ProjectReading) -> bool:
    return record.approval is None or record.is_amendment or record.is_freezing or reading.pause is not None
