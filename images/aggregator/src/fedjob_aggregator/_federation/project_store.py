"""The researchers, projects and requests of a hub, in memory and in its folder. A change counts once it is stored.

A request keeps a copy of its results, since the files of its job expire.
"""

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter

from fedjob_aggregator._federation.folder import read_record, refusing_on_disk_error, write_record
from fedjob_aggregator._federation.membership import Membership
from fedjob_aggregator._federation.projects import HubProject
from fedjob_aggregator._federation.requests import HubRequest
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import FileInfo
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._storage.job_folder import FolderError

RESEARCHERS_FILE: Final = "researchers.json"
PROJECTS_FOLDER: Final = "projects"
PROJECT_FILE: Final = "project.json"
REQUEST_FILE: Final = "request.json"
BLOCK_BYTES: Final = 1 << 20
_RESTORE: Final = "restore it from a backup"


@dataclass(frozen=True, slots=True, kw_only=True)
class ResearchersRecord:
    """Content of ``researchers.json``."""

    researchers: Membership
    secret: str = field(repr=False)
    """That of the coordinator's key. Sites have approved this key, so it stays when the hub's own is rotated."""


_RESEARCHERS: Final = TypeAdapter(ResearchersRecord)
_PROJECT: Final = TypeAdapter(HubProject)
_REQUEST: Final = TypeAdapter(HubRequest)


class ProjectStore:
    """Reads a hub's folder, or raises `FolderError`; ``hub`` is the federation's id. Writing raises `Refusal`."""

    def __init__(self, path: Path, hub: str) -> None:
        self._researchers_file = path / RESEARCHERS_FILE
        self._folder = path / PROJECTS_FOLDER
        projects = [read_record(file, _PROJECT, _RESTORE) for file in sorted(self._folder.glob(f"*/{PROJECT_FILE}"))]
        self.projects = {project.name: project for project in projects}
        self._record = self._read_researchers(hub)
        self.requests = {request.signed.id: request for request in self._read_requests()}
        """By their ids, oldest first."""

    @property
    def researchers(self) -> Membership:
        """The researchers, who are invited and removed like sites."""
        return self._record.researchers

    @cached_property
    def coordinator_key(self) -> IdentityKey:
        """The key with which the hub signs the coordinator's requests."""
        return IdentityKey(self._record.secret.encode())

    def open_requests(self) -> list[HubRequest]:
        """Return the requests that have not ended, oldest first."""
        return [request for request in self.requests.values() if request.is_open]

    def requests_of(self, project: str) -> list[HubRequest]:
        """Return the requests of a project, oldest first."""
        return [request for request in self.requests.values() if request.project == project]

    def save_researchers(self, researchers: Membership) -> None:
        """Store the researchers."""
        record = replace(self._record, researchers=researchers)
        write_record(self._researchers_file, _RESEARCHERS, record)
        self._record = record

    def save_project(self, project: HubProject) -> None:
        """Store a project."""
        if not self.projects:  # the coordinator's key must be stored before a project names it
            self.save_researchers(self.researchers)
        write_record(self._folder / project.name / PROJECT_FILE, _PROJECT, project)
        self.projects[project.name] = project

    def save_request(self, request: HubRequest) -> None:
        """Store a request."""
        write_record(self.file(request, REQUEST_FILE), _REQUEST, request)
        self.requests[request.signed.id] = request

    def copy_results(self, request: HubRequest, sources: Mapping[FileInfo, Path]) -> None:
        """Copy files of a job. They count once the request lists them."""
        for info, source in sources.items():
            with refusing_on_disk_error(), source.open("rb") as stream:
                write_durably(self.file(request, info.name), iter(partial(stream.read, BLOCK_BYTES), b""))

    def file(self, request: HubRequest, name: str) -> Path:
        """Return the path of a request's file."""
        return self._folder / request.project / str(request.number) / name

    def _read_researchers(self, hub: str) -> ResearchersRecord:
        if self._researchers_file.exists():
            return read_record(self._researchers_file, _RESEARCHERS, _RESTORE)
        if self.projects:
            raise FolderError(Reason.CHECKPOINT_LOST, f"{self._researchers_file} is missing; {_RESTORE}")
        return ResearchersRecord(researchers=Membership(hub=hub), secret=secrets.token_hex(32))

    def _read_requests(self) -> list[HubRequest]:
        requests = []
        for file in self._folder.glob(f"*/*/{REQUEST_FILE}"):
            remedy = f"{_RESTORE}, or delete {file.parent} with that analysis"
            request = read_record(file, _REQUEST, remedy)
            if request.project not in self.projects:
                raise FolderError(Reason.CHECKPOINT_LOST, f"{file.parents[1] / PROJECT_FILE} is missing; {_RESTORE}")
            for info in request.files:
                path = self.file(request, info.name)
                if not path.is_file() or path.stat().st_size != info.size:
                    raise FolderError(Reason.CHECKPOINT_LOST, f"{path} is missing or damaged; {remedy}")
            requests.append(request)
        return sorted(requests, key=lambda request: (request.received_at, request.project, request.number))
