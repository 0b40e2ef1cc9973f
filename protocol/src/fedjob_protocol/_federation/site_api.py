"""Messages between an agent and its hub.

An agent speaks for one site: it joins once with an `Invitation`, logs in by signing a `Challenge`, and then polls for a
`Notice` of jobs. For an approved job, it starts a member.
"""

from datetime import timedelta
from typing import Final, Literal

from pydantic import AwareDatetime, Field

from fedjob_protocol._federation.jobs import Decision, FileInfo, JobState
from fedjob_protocol._federation.keys import HubIdentity
from fedjob_protocol._federation.names import Label, Secret, Signature
from fedjob_protocol._federation.projects import MAX_PROJECTS, ProjectDecision, ProjectNotice
from fedjob_protocol._federation.requests import SignedRequest
from fedjob_protocol._privacy.secure_api import Identity
from fedjob_protocol.wire import Answer, Identifier, Name, Sha256Digest, ShortText, is_absent

INVITATION_TIME: Final = timedelta(days=14)
MAX_JOBS: Final = 200
"""Most jobs in a poll and in its answer. The hub lists active ones first, then those whose results the site lacks."""


class Invitation(Answer):
    """The file that a site joins with, as JSON. Answer of ``POST /v1/sites/{site}/invitation``."""

    format: Literal[1] = 1
    hub: HubIdentity
    site: Label
    secret: Secret = Field(repr=False)
    expires_at: AwareDatetime
    has_joined_before: bool = Field(default=False, exclude_if=is_absent)
    """True if a site of this name has been a member, so that a new state directory lacks its history."""


class ResearcherInvitation(Answer):
    """The file that a researcher logs in with, as JSON. Answer of ``POST /v1/researchers/{researcher}/invitation``."""

    format: Literal[1] = 1
    hub: HubIdentity
    researcher: Label
    secret: Secret = Field(repr=False)
    expires_at: AwareDatetime
    key: Identity | None = None
    """The researcher's present key. A machine that has it keeps it, and so the researcher's projects."""


class ChallengeRequest(Answer):
    """Body of ``POST /v1/site/challenge``, with which joining and logging in begin."""

    nonce: Secret


class Challenge(Answer):
    """Answer of ``POST /v1/site/challenge``."""

    challenge: Secret
    """A value for the site to sign. It is valid for one login, within a minute."""
    history: tuple[HubIdentity, ...] = Field(max_length=1000)
    """All identities of the hub, oldest first."""
    signature: Signature
    """The signature of ``challenge_statement`` by the hub's newest key."""


class Join(Answer):
    """Body of ``POST /v1/site/join``. The same key may repeat it, since the answer can be lost."""

    site: Label
    secret: Secret = Field(repr=False)
    key: Identity
    signature: Signature
    """The site's signature of ``join_statement``."""


class Login(Answer):
    """Body of ``POST /v1/site/login``."""

    site: Label
    challenge: Secret
    signature: Signature
    """The site's signature of ``login_statement``."""


class Session(Answer):
    """Answer to a login. After ``bad-token`` an agent logs in again; after ``forbidden`` it is no member any more."""

    credential: Secret = Field(repr=False)


class AgentPoll(Answer):
    """Body of ``PUT /v1/site?wait=``: an agent tells its state, and waits for a `Notice` that it does not have."""

    boot_id: Name
    """If another agent of the site has begun to poll since, this one gets ``replaced``."""
    version: Name
    seen: Name | None = None
    """The tag of the last notice."""
    confirmed: Sha256Digest | None = None
    """The newest list of keys that the site accepts."""
    max_jobs: int | None = Field(default=None, ge=1)
    decisions: dict[Identifier, Decision] = Field(default={}, max_length=MAX_JOBS)
    """The site's decisions, by job. The hub keeps the earlier decisions on other jobs."""
    is_stopping: bool = False
    projects: dict[Label, ProjectDecision] = Field(default={}, max_length=MAX_PROJECTS)
    """The site's decisions, by project."""


class JobNotice(Answer):
    """A job that lists a site."""

    uid: Identifier
    name: Name
    announced_at: AwareDatetime
    state: JobState
    message: ShortText = ""
    """Why it has ended."""
    analysis: Sha256Digest
    keys: Sha256Digest
    """The newest list; once the job has been admitted, the list of that time."""
    member_pass: Secret | None = Field(default=None, repr=False)
    """Set while the site is to run its member. It stays the same when the hub starts again."""
    files: tuple[FileInfo, ...] = Field(default=(), max_length=16)
    """The files that this site may fetch: the code if it accepts code, and the results if it has approved the job."""
    request: SignedRequest | None = Field(default=None, exclude_if=is_absent)
    """For a job of a project: who asks for it."""
    drops_state: bool = False
    """True if the job was deleted, and its ``retentionPolicy`` keeps no state."""


class Notice(Answer):
    """Answer of ``PUT /v1/site``."""

    tag: Name
    hub: int
    """The number of the hub's identity. An agent with a lower one logs in again to get it."""
    keys: Sha256Digest
    """The newest list."""
    invited: tuple[Label, ...] = Field(default=(), max_length=1000)
    """Sites whose joining will change that list."""
    jobs: tuple[JobNotice, ...] = Field(default=(), max_length=MAX_JOBS)
    projects: tuple[ProjectNotice, ...] = Field(default=(), max_length=MAX_PROJECTS)
