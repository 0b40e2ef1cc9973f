"""Messages about projects, between a hub and its researchers, its coordinator and its runner.

A researcher submits a signed request for one analysis of a project, and the hub queues it. The runner polls that queue
and runs an ordinary job for each request.
"""

from datetime import date
from enum import StrEnum
from typing import Annotated, Final

from pydantic import AwareDatetime, Field

from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.jobs import FileInfo, Verdict
from fedjob_protocol._federation.names import Label, Signature
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.requests import Request, RequestId, SignedRequest
from fedjob_protocol._privacy.secure_api import Identity
from fedjob_protocol.wire import (
    Answer,
    FreeForm,
    Identifier,
    Line,
    Lines,
    Message,
    Name,
    Sha256Digest,
    ShortText,
    is_absent,
)

MAX_REQUEST_BYTES: Final = 64 << 10
MAX_REQUESTS_PER_MINUTE: Final = 60
"""Of one researcher."""
MAX_OPEN_PER_RESEARCHER: Final = 10
MAX_OPEN_REQUESTS: Final = 50
"""Of all researchers together."""
MAX_REQUESTS_PER_PROJECT: Final = 5000
MAX_FAILURE: Final = 4096


class ResearcherView(Answer):
    """A researcher, as the hub sees them."""

    name: Label
    key: Identity | None = None
    """Set once they have logged in."""
    invited_until: AwareDatetime | None = None


class ProjectSite(Answer):
    """One site's part in the newest revision of a project."""

    name: Label
    verdict: Verdict
    message: ShortText = ""
    is_connected: bool = False
    missing: dict[Name, int] = Field(default={})
    """By column: the rounded percentage of missing values, once the site has approved."""


class ProjectView(Answer):
    """Answer of ``GET /v1/projects/{project}``."""

    project: Project
    has_ended: bool = False
    removed: tuple[Label, ...] = ()
    """Its researchers who were removed from the federation, or have another key by now."""
    sites: tuple[ProjectSite, ...] = ()
    offers: dict[Label, SiteOffer | None] = Field(default={})
    """The project's catalogue: the offers of its sites, with only its data and columns."""


class ProjectSummary(Answer):
    """A project in a list, without its columns."""

    name: Label
    revision: int = 1
    researchers: tuple[Label, ...] = ()
    removed: tuple[Label, ...] = ()
    until: date
    has_ended: bool = False
    sites: tuple[ProjectSite, ...] = ()


class ProjectList(Answer):
    """Answer of ``GET /v1/projects``. A researcher gets only their own projects."""

    projects: tuple[ProjectSummary, ...] = ()


class Submission(Message):
    """Body of ``POST /v1/projects/{project}/requests``. It may be repeated, and is answered with a `RequestView`."""

    request: Request
    signature: Signature | None = None
    """Absent on the coordinator's port, where the hub signs."""
    analysis: FreeForm
    """A `RequestedAnalysis`."""


class RequestFailure(Answer):
    """Why a request has no result, for the project's researchers. Body of ``PUT /v1/requests/{request}/failure``."""

    reason: Name
    message: Annotated[Lines, Field(max_length=MAX_FAILURE)]


class RequestState(StrEnum):
    """State of a request."""

    WAITING = "Waiting"
    RUNNING = "Running"
    COMPLETE = "Complete"
    FAILED = "Failed"


class RequestView(Answer):
    """Answer of ``GET /v1/projects/{project}/requests/{request}?wait=&seen=``."""

    tag: Name
    id: RequestId
    number: int
    """Its position among the project's analyses, from 1. Trials count down from -1."""
    trial_of: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """For a trial: the digest of the project's revision."""
    researcher: Label
    received_at: AwareDatetime
    title: ShortText
    exception: ShortText | None = None
    state: RequestState
    waits_for: tuple[Line, ...] = ()
    awaits_person: bool = False
    """True while some site has yet to approve its job."""
    failure: RequestFailure | None = None
    files: tuple[FileInfo, ...] = ()


class RequestList(Answer):
    """Answer of ``GET /v1/projects/{project}/requests``, oldest first."""

    requests: tuple[RequestView, ...] = ()


class QueuedRequest(Answer):
    """A request that has not ended, in a project that all its sites have approved."""

    request: SignedRequest
    project: Label
    number: int
    """Its position among the project's analyses, from 1. Trials count down from -1."""
    analysis: FreeForm
    """A `RequestedAnalysis`. The runner parses each one apart, so one that it cannot read blocks no other."""
    job: Identifier | None = None
    """The job that was announced for it. No other job can serve it."""
    is_trusted: bool = False
    """True if no site of its project asks a person about an unlisted analysis."""

    @property
    def label(self) -> str:
        """The number as a part of names."""
        return f"trial{self.number}" if self.request.trial else str(self.number)


class RequestQueue(Answer):
    """Answer of ``GET /v1/requests?wait=&seen=``, oldest first."""

    tag: Name
    requests: tuple[QueuedRequest, ...] = ()
    projects: dict[Label, Project] = Field(default={})
    """The documents that these requests name."""
