"""Collect the values of each part of the page. A view has the template of its name, and raises `ClientError`."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._approval.review import Review
from fedjob_agent._approval.standing_limits import DEFAULT_RUNS, MAX_RUNS, MEANING
from fedjob_agent._hub.key_lists import key_warnings, needs_plain_sums, newest_keys
from fedjob_agent._hub.results import RESULTS
from fedjob_agent._member.processes import LOG_FILE
from fedjob_agent._page.forms import Fields
from fedjob_agent._page.history import events, messages_of
from fedjob_agent._page.notifications import RECIPIENTS_FILE, recipients
from fedjob_agent._page.screens import job_screen, project_screen, screen_version
from fedjob_agent._page.waiting import pending_decisions
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._state.audit import AuditReader
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.jobs import JobFile

Values: TypeAlias = dict[str, Any]
EVENTS_PER_PAGE: Final = 200
MAX_DOWNLOAD_BYTES: Final = 64 << 20
"""A download passes through the agent's memory."""


def job_record(folder: AgentFolder, uid: str) -> JobRecord:
    """Return the job with exactly this id."""
    if record := JobStore(folder).read(uid):
        return record
    raise SettingsError(f"this site has no job {quote(uid)}; choose one in the overview")


def result_file(folder: AgentFolder, uid: str, name: str) -> Path:
    """Return one of a job's results, or its client's log."""
    file = _result_files(folder, job_record(folder, uid)).get(name)
    if file is None:
        raise SettingsError(f"the job has no result {quote(name)} here; it may have been moved away")
    if file.stat().st_size > MAX_DOWNLOAD_BYTES:
        raise SettingsError(f"this result is too large for the page; copy it from {file}")
    return file


def _result_files(folder: AgentFolder, record: JobRecord) -> dict[str, Path]:
    if record.clash:  # the folder has another job's results
        return {}
    files = [JobStore(folder).results_folder(record) / name for name in RESULTS]
    files.append(folder.job_folder(record.notice.uid) / LOG_FILE)
    return {file.name: file for file in files if file.is_file()}


def _overview(folder: AgentFolder, _query: Fields) -> Values:
    review = Review(folder)
    projects, project_problems = review.projects()
    jobs, job_problems = review.jobs()
    standing, standing_problems = review.standing_approvals()
    return {
        "pending": pending_decisions(folder, projects, jobs),
        "projects": projects,
        "jobs": [job for job in jobs if not job.get("exception")],
        "standing": standing,
        "problems": project_problems + standing_problems + job_problems,
    }


def _project(folder: AgentFolder, query: Fields) -> Values:
    name = query["id"]
    review = Review(folder)
    screen = project_screen(folder, name)
    projects, problems = review.projects()
    entry = next((project for project in projects if project["name"] == name), None)
    record = ProjectStore(folder).read(name)
    if entry is None or record is None:
        raise SettingsError(f"the project cannot be read: {'; '.join(problems)}")
    jobs, problems = review.jobs(name)
    return {
        "screen": screen,
        "version": screen_version(screen),
        "project": entry,
        "is_approved": record.approval is not None,
        "jobs": jobs,
        "problems": problems,
    }


def _job(folder: AgentFolder, query: Fields) -> Values:
    record = job_record(folder, query["id"])
    values = {"record": record, "files": _result_files(folder, record)}
    try:
        screen = job_screen(folder, record)
    except SettingsError as error:  # the job can still be rejected
        return values | {"screen": None, "problems": [str(error)]}
    values["standing"] = {"meaning": MEANING, "runs": DEFAULT_RUNS, "max_runs": MAX_RUNS}
    return values | {"screen": screen, "version": screen_version(screen), "job": Review(folder).entry(record)}


def _report(folder: AgentFolder, query: Fields) -> Values:
    file = result_file(folder, query["id"], JobFile.REPORT.value)
    return {"record": job_record(folder, query["id"]), "report": file.read_text("utf-8-sig", errors="replace")}


def _keys(folder: AgentFolder, _query: Fields) -> Values:
    keys, report = newest_keys(folder)
    return {
        "report": report,
        "warnings": key_warnings(folder, keys, report),
        "is_plain": needs_plain_sums(folder, keys),
    }


def _log(folder: AgentFolder, query: Fields) -> Values:
    log = AuditReader(folder.audit_file)
    found = messages_of(log, query["id"]) if query["id"] else events(log)
    end = int(query["before"]) if query["before"].isdecimal() else len(found)
    start = max(end - EVENTS_PER_PAGE, 0)
    return {"events": found[start:end], "older": start, "job": query["id"], "log": log}


def _patient(folder: AgentFolder, _query: Fields) -> Values:
    records, problems = ProjectStore(folder).all()
    frozen = {record.approved.data for record in records if record.approved and not record.ending}
    id_columns = {name: (data.model_extra or {}).get("group") for name, data in folder.policy().data.items()}
    return {"datasets": dict.fromkeys(sorted(frozen)) | id_columns, "problems": problems}


def _notifications(folder: AgentFolder, _query: Fields) -> Values:
    return {"recipients": len(recipients(folder)), "file": folder.state_dir / RECIPIENTS_FILE}


VIEWS: Final[Mapping[str, Callable[[AgentFolder, Fields], Values]]] = {
    "overview": _overview,
    "project": _project,
    "job": _job,
    "report": _report,
    "keys": _keys,
    "log": _log,
    "patient": _patient,
    "notifications": _notifications,
}
