"""The agent's side of projects: store what the hub announces, and say what the site answers.

A hub's notice can narrow a project without anyone's approval, by ending it or by removing a researcher. The site
remembers both, so a later notice cannot take them back. Everything here blocks on files.
"""

import logging
import shutil
from collections.abc import Sequence

from pydantic import ValidationError

from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._projects.cohorts import audit_removals
from fedjob_agent._projects.ending import enforce_end
from fedjob_agent._projects.records import ProjectRecord, ProjectStore
from fedjob_agent._projects.verdicts import decision_on
from fedjob_agent._projects.warnings import other_sites_with_overlap, project_warnings
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._federation.projects import Project, ProjectDecision, ProjectNotice
from fedjob_protocol._runtime.process import utc_now


class ProjectDesk:
    """Decides on projects. One project's error is logged, and spares the others."""

    def __init__(self, folder: AgentFolder) -> None:
        self._folder = folder
        self._store = ProjectStore(folder)
        self._status = StatusLog()

    def receive(self, notices: Sequence[ProjectNotice]) -> list[ProjectNotice]:
        """Store the hub's list of projects; return those whose documents have to be fetched."""
        lacking = []
        for notice in notices:
            with self._status.attempt(f"cannot store project {notice.name}"):
                record = self._keep(notice)
                if record and record.proposed is None and record.ending is None:
                    lacking.append(notice)
        for name in set(self._store.names()).difference(notice.name for notice in notices):
            with self._status.attempt(f"cannot store project {name}"):
                self._unlist(name)
        return lacking

    def receive_document(self, notice: ProjectNotice, content: bytes) -> None:
        """Store a project's document, or why it is unusable; raise `SettingsError`."""
        project, problem = _parsed(notice, content)
        with self._store.changing(notice.name) as record:
            if record and record.notice == notice and (record.proposed, record.problem) != (project, problem):
                self._store.write(record, proposed=project, problem=problem)

    def decide(self, notices: Sequence[ProjectNotice], policy: SitePolicy) -> dict[str, ProjectDecision]:
        """Return the site's answers by project. A new one is in the audit log before the hub gets it."""
        decisions = {}
        for notice in notices:
            with self._status.attempt(f"project {notice.name}"), self._store.changing(notice.name) as record:
                # Without one of these, the agent has yet to fetch the document.
                if record and (record.proposed or record.problem or record.ending):
                    decision = decision_on(self._folder, record, policy, utc_now())
                    self._warn(record, policy)
                    self._report(record, decision)
                    decisions[notice.name] = decision
        return decisions

    def _keep(self, notice: ProjectNotice) -> ProjectRecord | None:
        with self._store.changing(notice.name) as old:
            if old is None:
                self._folder.check_room()
                return None if notice.is_ended else self._store_news(ProjectRecord(notice=notice), known=())
            if old.notice == notice and old.is_listed:
                return old
            return self._store_news(_updated(old, notice), known=old.notice.overlap_allowed_by)

    def _store_news(self, record: ProjectRecord, known: Sequence[str]) -> ProjectRecord:
        """Store a record, and log the sites that have allowed an overlap. A full disk must not hold up an ending."""
        stored = self._store.write(record)
        for site in other_sites_with_overlap(record, self._folder.site):
            if site not in known:
                self._audit_overlap(record, f"the site {site}")
        return stored

    def _audit_overlap(self, record: ProjectRecord, who: str) -> None:
        self._folder.check_room()
        event = f"{who} has allowed other jobs on the project's patients"
        self._folder.audit("federation", project=record.name, analysis={"event": event})

    def _warn(self, record: ProjectRecord, policy: SitePolicy) -> None:
        topic = f"warnings of {record.name}"
        if warnings := list(project_warnings(record, policy, self._folder.site)):
            self._status.tell(topic, f"project {record.name}: {' '.join(warnings)}", logging.WARNING)
        elif topic in self._status:
            self._status.tell(topic, f"project {record.name}: its warnings have ended")

    def _unlist(self, name: str) -> None:
        """Stop a project's work, but keep its cohort: the hub may have been restored from too old a backup."""
        with self._store.changing(name) as record:
            if record is None or not record.is_listed:
                return
            if record.approval or record.shown or record.rejection or record.barred:
                self._store.write(record, is_listed=False)
            else:  # nobody has read it, and a hub must not fill the disk
                shutil.rmtree(self._folder.project_folder(name))

    def _report(self, record: ProjectRecord, decision: ProjectDecision) -> None:
        is_new = decision != record.told
        is_refused = decision.verdict is Verdict.REFUSED
        if is_new:
            self._folder.check_room()
            if decision.allows_overlap and not (record.told and record.told.allows_overlap):
                self._audit_overlap(record, "this site")
            told = decision.model_dump(mode="json", by_alias=True)
            refused = decision.message if is_refused else None
            self._folder.audit("decision", project=record.name, told=told, refused=refused)
            self._store.write(record, told=decision)
        if is_new or record.ending is None:  # otherwise each start of the agent would log all old projects
            line = f"project {record.name} {self._in_words(record, decision)}"
            self._status.tell(record.name, line, logging.WARNING if is_refused else logging.INFO)

    def _in_words(self, record: ProjectRecord, decision: ProjectDecision) -> str:
        show = self._folder.command(f"show project/{record.name}")
        if record.ending:
            return f"has ended, since {record.ending}"
        match decision.verdict:
            case Verdict.AWAITING_APPROVAL:
                return f"waits for your approval; read it with `{show}`"
            case Verdict.APPROVED:
                return "is approved"
            case Verdict.REJECTED:
                return "is rejected"
            case _:
                return f"is refused: {decision.message} (see `{show}`)"


def delete_ended(folder: AgentFolder, status: StatusLog) -> None:
    """Delete the cohorts of projects that are over, and the patients whom an interrupted command has left."""
    store = ProjectStore(folder)
    for name in store.names():
        with status.attempt(f"cannot check the end of project {name}"):
            enforce_end(store, name)
    with status.attempt("cannot remove a patient who has withdrawn"):
        cohorts_part().finish_withdrawals(folder.projects)
    audit_removals(folder)


def _updated(old: ProjectRecord, notice: ProjectNotice) -> ProjectRecord:
    researchers = old.approved.researchers if old.approved else ()
    removed = tuple(name for name in researchers if old.is_removed(name) or name in notice.removed)
    changes: dict[str, object] = {"notice": notice, "is_listed": True, "removed": removed}
    if notice.is_ended and old.ending is None:
        changes["ending"] = "the coordinator has closed it"
    if notice.digest != old.notice.digest:
        changes |= {"proposed": None, "problem": None}
    return old.model_copy(update=changes)


def _parsed(notice: ProjectNotice, content: bytes) -> tuple[Project | None, str | None]:
    """Return the document of a notice, or else why the content is not that."""
    try:
        project = Project.model_validate_json(content)
    except ValidationError as error:
        problem = f"the site's version {__version__} cannot read it ({first_error(error.errors())[:300]})"
        return None, f"project: {problem}; upgrade fedjob at the site"
    if (project.name, project.digest) != (notice.name, notice.digest):
        return None, "project: the hub has sent another document than it has announced; propose it again"
    return project, None
