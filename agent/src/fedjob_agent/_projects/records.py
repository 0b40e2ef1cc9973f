"""Store a federation's projects at a site: one folder each, with its record, its used requests and its cohort.

The site's agent and the commands of its people are separate processes that share these files, so each change holds a
lock. Methods raise `SettingsError` if a file cannot be used.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from pydantic import AwareDatetime

from fedjob_agent._state.folder import FORMAT, AgentFolder, read_record, write_record
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.projects import Project, ProjectDecision, ProjectNotice
from fedjob_protocol.wire import Answer, Sha256Digest

RECORD_FILE: Final = "project.json"


class ProjectApproval(Answer):
    """A person's consent to one revision of a project."""

    document: Project
    at: AwareDatetime
    missing: dict[str, int] = {}  # noqa: RUF012 - pydantic copies it
    """The shares of missing values at that time. Later ones would differ by the patients who have withdrawn."""


class ProjectRejection(Answer):
    """A person's refusal of one revision, or the withdrawal of an approval."""

    digest: Sha256Digest
    reason: str


class ProjectReading(Answer):
    """The state of a project that a person has last seen."""

    digest: Sha256Digest
    pause: str | None = None
    """Why the project was paused."""


class ProjectRecord(Answer):
    """All that a site keeps about a project, apart from requests, cohort and history."""

    format: int = FORMAT
    notice: ProjectNotice
    is_listed: bool = True
    """False while the hub's notices lack the project."""
    proposed: Project | None = None
    """The document with the notice's digest, once the site has it."""
    problem: str | None = None
    """Why the document that the hub has sent for that digest is unusable."""
    approval: ProjectApproval | None = None
    """The last approval. It stays on record after the end."""
    is_freezing: bool = False
    """True while an approval changes the cohort, and after a crash during that."""
    rejection: ProjectRejection | None = None
    ending: str | None = None
    """Why the project has ended at this site. Nothing undoes that."""
    barred: tuple[str, ...] = ()
    """The researchers whom this site's people have shut out."""
    removed: tuple[str, ...] = ()
    """The researchers whom any notice since the approval has called removed."""
    shown: ProjectReading | None = None
    told: ProjectDecision | None = None
    """The last decision that has its line in the audit log."""

    @property
    def name(self) -> str:
        """The project's name."""
        return self.notice.name

    @property
    def approved(self) -> Project | None:
        """The document that was last approved."""
        return self.approval.document if self.approval else None

    @property
    def is_amendment(self) -> bool:
        """True if the hub announces another document than the approved one."""
        return self.approved is not None and self.approved.digest != self.notice.digest

    def is_removed(self, researcher: str) -> bool:
        """Return whether the coordinator has removed a researcher."""
        return researcher in self.removed or researcher in self.notice.removed

    def end_at(self, now: datetime) -> str | None:
        """Return why the project is over, if it is. An amendment that nobody has approved extends nothing."""
        if self.ending is None and self.approved and self.approved.has_ended(now):
            return f"its last day was {self.approved.until}"
        return self.ending


class UsedRequest(Answer):
    """The one job for which the site has taken a researcher's request."""

    job: str
    analysis: Sha256Digest
    cohort: int | None = None
    """The version of the cohort on which the job has started."""


class ProjectStore:
    """The projects in a site's folder."""

    def __init__(self, folder: AgentFolder) -> None:
        self.folder = folder

    def names(self) -> list[str]:
        """Return the names of the stored projects."""
        return sorted(file.parent.name for file in self.folder.projects.glob(f"*/{RECORD_FILE}"))

    def read(self, name: str) -> ProjectRecord | None:
        """Return a project's record."""
        return read_record(self.folder.project_folder(name) / RECORD_FILE, ProjectRecord)

    @contextmanager
    def changing(self, name: str) -> Iterator[ProjectRecord | None]:
        """Read a record, and keep other processes from changing any."""
        with self.folder.locked("projects"):
            yield self.read(name)

    def write(self, record: ProjectRecord, **changes: Any) -> ProjectRecord:
        """Store a record with changed fields, while `changing` it, and return that."""
        changed = record.model_copy(update=changes)
        write_record(self.folder.project_folder(record.name) / RECORD_FILE, changed)
        return changed

    def all(self) -> tuple[list[ProjectRecord], list[str]]:
        """Return the projects by name, and the errors of those that cannot be read."""
        records = []
        problems = []
        for name in self.names():
            try:
                if record := self.read(name):
                    records.append(record)
            except SettingsError as error:
                problems.append(str(error))
        return records, problems

    def used_request(self, name: str, request_id: str) -> UsedRequest | None:
        """Return the job that has used a request, if one has."""
        return read_record(self._request_file(name, request_id), UsedRequest)

    def keep_request(self, name: str, request_id: str, use: UsedRequest) -> None:
        """Store the use of a request. Each has its own file, so the thousandth costs as little as the first."""
        write_record(self._request_file(name, request_id), use)

    def _request_file(self, name: str, request_id: str) -> Path:
        return self.folder.project_folder(name) / "requests" / f"{request_id}.json"
