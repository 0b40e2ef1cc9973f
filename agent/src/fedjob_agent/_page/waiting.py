"""List all that waits for a site's steward, for the top of the page and for notifications."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from fedjob_agent._approval.assessment import UNLISTED
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._state.folder import AgentFolder
from fedjob_protocol._federation.jobs import JobState, Verdict


@dataclass(frozen=True, slots=True, kw_only=True)
class Pending:
    """One decision that a person has to make."""

    view: Literal["keys", "project", "job"]
    id: str = ""
    version: str
    """Changes when the person has to decide anew."""
    headline: str
    """Our words and checked names, without any free text."""
    purpose: str = ""
    detail: str = ""
    """Text that stays on the page, since it may describe patients."""


def pending_decisions(
    folder: AgentFolder, projects: Iterable[Mapping[str, Any]], jobs: Iterable[Mapping[str, Any]]
) -> list[Pending]:
    """Return the decisions, given the entries of `Review.projects` and `Review.jobs`."""
    found = [_of_keys(folder), *(_of_project(folder, entry) for entry in projects), *map(_of_job, jobs)]
    return list(filter(None, found))


def _of_keys(folder: AgentFolder) -> Pending | None:
    record = folder.key_record()
    if record.alarm:
        return Pending(view="keys", version=record.alarm, headline="Alarm: the hub has sent a wrong list of keys")
    if record.newest is None or record.is_confirmed:
        return None
    last_confirmed = record.accepted[-1].keys.digest if record.accepted else ""  # the same while further sites join
    return Pending(view="keys", version=last_confirmed, headline="The keys of the sites are not confirmed")


def _of_project(folder: AgentFolder, entry: Mapping[str, Any]) -> Pending | None:
    name = entry["name"]
    if entry["state"] == "Paused":
        headline = f"The project {name} is paused"
        return Pending(view="project", id=name, version="paused", headline=headline, detail=entry["message"])
    if entry["state"] != "Active" or entry["verdict"] != Verdict.AWAITING_APPROVAL:
        return None
    record = ProjectStore(folder).read(name)
    project = record.proposed if record else None  # the entry describes the revision in force
    if project is None:
        return None
    subject = "An amendment to the project" if entry["isAmendment"] else "The project"
    headline = f"{subject} {name} is proposed for {', '.join(project.researchers)}"
    return Pending(view="project", id=name, version=project.digest, headline=headline, purpose=project.purpose)


def _of_job(entry: Mapping[str, Any]) -> Pending | None:
    if entry["verdict"] != Verdict.AWAITING_APPROVAL or entry["state"] not in (JobState.ACTIVE, JobState.PAUSED):
        return None
    if entry.get("awaitsHub"):  # a standing approval may still cover it
        return None
    headline = f"The job {entry['uid'][:8]} needs your approval"
    if entry.get("exception"):
        headline = f"{entry['researcher']} asks for an exception in the project {entry['project']}"
    elif entry.get("project") and entry["message"] == UNLISTED:  # the project's page has all of these together
        project = entry["project"]
        headline = f"{entry['researcher']} asks for a further analysis in the project {project}"
        return Pending(
            view="project", id=project, version=entry["analysis"], headline=headline, detail=entry["summary"]
        )
    detail = entry.get("exception") or entry["name"]
    return Pending(view="job", id=entry["uid"], version=entry["analysis"], headline=headline, detail=detail)
