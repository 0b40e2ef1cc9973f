"""Read projects at a federation's hub, and ask for their analyses, as a researcher or as the coordinator.

A researcher signs each request for an analysis with the key from their login. For the coordinator, the hub signs.
"""

import hashlib
import secrets
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar
from urllib.parse import urlencode

from pydantic import BaseModel

from fedjob._errors import ResultError, UsageError
from fedjob._federation.credentials import credentials_file, has_credentials, read_credentials
from fedjob._federation.folder import check_name, find_folder
from fedjob._federation.hub import Hub, as_body, parsed_answer
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.jobs import FileInfo
from fedjob_protocol._federation.project_api import (
    ProjectList,
    ProjectSummary,
    ProjectView,
    RequestList,
    RequestView,
    Submission,
)
from fedjob_protocol._federation.projects import COORDINATOR, Project
from fedjob_protocol._federation.requested_analysis import RequestedAnalysis
from fedjob_protocol._federation.requests import Request
from fedjob_protocol._runtime.process import utc_now

_Answer = TypeVar("_Answer", bound=BaseModel)


@dataclass(frozen=True, slots=True, kw_only=True)
class ProjectAccess:
    """One person's way to the projects of a federation. Methods raise `FedjobError`."""

    federation: str
    caller: str
    send: Callable[[str, str, bytes | None], bytes]
    """Takes method, path and body, and returns the body of a successful answer."""
    sign: Callable[[str], str] | None = None

    def projects(self) -> tuple[ProjectSummary, ...]:
        """Return the caller's projects."""
        return self._ask(ProjectList, "GET", routes.PROJECTS_PATH).projects

    def project(self, project: str) -> ProjectView:
        """Return a project, with its catalogue and the decisions of its sites."""
        check_name(project, "project")
        return self._ask(ProjectView, "GET", routes.PROJECT_PATH.format(project=project))

    def signed(
        self,
        project: Project,
        analysis: RequestedAnalysis,
        subject: str,
        exception: str | None,
        trial: str | None = None,
    ) -> Submission:
        """Return a new request; ``subject`` is the digest of the job that the analysis gives."""
        request = Request(
            id=secrets.token_hex(16),
            project=project.digest,
            researcher=self.caller,
            signed_at=utc_now(),
            subject=subject,
            exception=exception,
            trial=trial,
        )
        return Submission(
            request=request,
            signature=self.sign(request.statement) if self.sign else None,
            analysis=analysis.model_dump(mode="json", by_alias=True, exclude_defaults=True),
        )

    def submit(self, project: str, submission: Submission) -> RequestView:
        """Queue a request. A repetition runs nothing again."""
        return self._ask(RequestView, "POST", routes.REQUESTS_PATH.format(project=project), as_body(submission))

    def requests(self, project: str, *, with_trials: bool = False) -> tuple[RequestView, ...]:
        """Return the requests of all researchers of a project, oldest first."""
        requests = self._ask(RequestList, "GET", routes.REQUESTS_PATH.format(project=project)).requests
        return tuple(request for request in requests if with_trials or not request.trial_of)

    def next_view(self, project: str, seen: RequestView, seconds: float) -> RequestView:
        """Return a request's state once it has changed, or the time is over."""
        path = routes.REQUEST_PATH.format(project=project, request=seen.id)
        query = urlencode({"wait": f"{seconds:.3f}", "seen": seen.tag})
        return self._ask(RequestView, "GET", f"{path}?{query}")

    def cancel(self, project: str, request: RequestView) -> None:
        """End a request, unless it has ended."""
        self.send("DELETE", routes.REQUEST_PATH.format(project=project, request=request.id), None)

    def file(self, project: str, request: RequestView, info: FileInfo) -> bytes:
        """Return one of the files that a request lists."""
        path = routes.REQUEST_FILE_PATH.format(project=project, request=request.id, file=info.name)
        content = self.send("GET", path, None)
        if f"sha256:{hashlib.sha256(content).hexdigest()}" != info.digest:
            raise ResultError(f"{info.name} of analysis {request.number} is damaged; try again, or repeat the analysis")
        return content

    def _ask(self, kind: type[_Answer], method: str, path: str, body: bytes | None = None) -> _Answer:
        return parsed_answer(kind, self.send(method, path, body), self.federation)


def as_researcher(federation: str) -> ProjectAccess:
    """Return the access of the researcher who has logged in on this machine."""
    from fedjob._federation.researcher_link import ResearcherLink  # noqa: PLC0415 - it imports urllib3, which is slow

    link = ResearcherLink(credentials_file(federation))
    return ProjectAccess(federation=federation, caller=link.credentials.researcher, send=link.request, sign=link.sign)


def is_only_researcher(federation: str) -> bool:
    """Return whether this user has logged in to a federation, and does not have the folder of its hub."""
    if not has_credentials(federation):
        return False
    try:
        find_folder(federation)
    except UsageError:
        return True
    return False


def access_beside(hub: Hub, project: str) -> ProjectAccess:
    """Return a coordinator's access to a project: under their own name if it lists the key of their login."""
    if has_credentials(hub.name):
        login = read_credentials(credentials_file(hub.name))
        view = hub.project(project)
        if view.project.keys.get(login.researcher) == login.key.public and login.researcher not in view.removed:
            return as_researcher(hub.name)
    return ProjectAccess(federation=hub.name, caller=COORDINATOR, send=hub.transport.request)
