"""Messages between the aggregator and its members, and about their training sessions.

A member fetches the operator's requests from the aggregator, and sends the answers there. A session of
``fedjob server`` has a fixed number of slots for members.
"""

from datetime import datetime
from enum import StrEnum
from typing import Annotated, Final, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from fedjob_protocol._codes.routes import ROSTER_PATH
from fedjob_protocol._lazy_model import LazyModel
from fedjob_protocol.wire import Answer, ClientIndex, Message, Name, ShortText, Url, is_absent

POLL_SECONDS: Final = 25.0
"""Longest time that a member waits for requests before it asks again. Many proxies cut a connection after 60 s."""
LOST_SECONDS: Final = 30.0
"""Time without a poll after which a member counts as lost."""
RETURN_SECONDS: Final = 7.0
"""Time for members to return after a restart; they try again after up to 5 s."""

MAX_REQUESTS: Final = 8
"""Limit of the requests in the answer to a poll, and of those that a member handles at once; others follow later."""
MAX_REQUEST_CHARACTERS: Final = 64 << 10
"""Longest body of a request to a member. Parsed, it can take 50 times as much memory."""
MAX_ROSTER_CHARACTERS: Final = 768 << 10
"""The same for a secure sum's roster: it has up to 100 parties, each with the names of up to 64 metrics."""

EXTERNAL_GROUPS_VARIABLE: Final = "FEDJOB_EXTERNAL_GROUPS"
"""Environment variable of an aggregator with its `ExternalGroups` as JSON; absent: clients get consecutive indices."""
REGISTRATION_TOKEN_VARIABLE: Final = "FEDJOB_REGISTRATION_TOKEN"  # noqa: S105 - the variable's name
"""Environment variable with the token for registration. An aggregator with groups has one variable per group, see
`registration_variable`."""
OWNER_TOKEN_VARIABLE: Final = "FEDJOB_OWNER_TOKEN"  # noqa: S105 - the variable's name
"""Environment variable of an aggregator with the token for its page, its list of clients and its training sessions."""

MEMBER_TOKENS_VARIABLE: Final = "FEDJOB_MEMBER_TOKENS"
"""Environment variable of `fedjob run` with the folder that has a file with the token of each member."""


class ExternalGroup(Message):
    """A group whose clients register themselves, with its range of indices."""

    group: Name
    first: ClientIndex
    count: Annotated[int, Field(ge=1, le=10_000)]
    members: Annotated[tuple[Name, ...], Field(max_length=10_000)] = ()
    """Names of the clients, in the order of their indices, if each has a token of its own."""
    has_hub: bool = Field(default=False, exclude_if=is_absent)
    """True for the sites of a federation, whose tokens are derived with ``site_token``."""


class ExternalGroups(Message):
    """All external groups of a job, in the order of the manifest. Body of ``POST /v1/clients``."""

    groups: tuple[ExternalGroup, ...]


Printable = Annotated[str, Field(pattern=r"^[!-~]{1,253}$")]
_PieceBytes = Annotated[int, Field(ge=64 << 10)]


class RegisterRequest(LazyModel):
    """Body of ``POST /clients``."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    client_url: Annotated[str, Field(max_length=2048, pattern=r"^https?://[!-?A-~]+$")] | None = None
    """Address of the client. The server only shows it."""
    boot_id: Printable | None = None
    """Secret identity of this run of the client; without it, the client is listed but gets no tasks."""
    secret: Printable | None = None
    """Secret by which the server recognises the client after a restart; without it, each start is a new client."""
    group: Printable | None = None
    """The requested client group."""
    client: ClientIndex | None = None
    """The requested index; it is granted if it is free."""


class RegisteredAnswer(LazyModel):
    """Answer of ``POST /clients``."""

    model_config = ConfigDict(extra="ignore")

    client_url: str | None = None
    registered: int
    """Number of registered clients."""
    client: ClientIndex | None = None
    """Index of the client; ``None`` if it sent no ``boot_id``."""
    token: Annotated[str, Field(pattern=r"^[!-~]{1,1024}$")] | None = None
    """Credential for further requests; ``None`` if none is needed."""
    piece_bytes: _PieceBytes | None = Field(default=None, exclude_if=is_absent)
    """The largest range in which the server takes an upload; absent for a client without an index."""


class ListedClient(BaseModel):
    """A registered client, in the answer of ``GET /clients``."""

    client_url: str | None
    host: str
    """Host that the client connects from."""
    client: int | None
    """The client's index; ``None`` if it was registered by hand."""
    state: str
    """``connected`` or ``lost``."""
    silent_seconds: float
    since: str


class Poll(Message):
    """Body of ``PUT /v1/clients?wait=``: a member asks for requests, and shows that it is alive."""

    boot_id: Name
    received: Annotated[tuple[Name, ...], Field(max_length=MAX_REQUESTS)] = ()
    """Requests in the last answer; others are sent again."""
    is_leaving: bool = False
    """True if the member stops; it counts as lost at once."""


def body_limit(path: str) -> int:
    """Return the length of the longest body that a member takes at a path, which may have a query."""
    return MAX_ROSTER_CHARACTERS if path.partition("?")[0] == ROSTER_PATH else MAX_REQUEST_CHARACTERS


class MemberRequest(Message):
    """A request of the operator to a member."""

    id: Name
    method: Annotated[str, Field(pattern="^(GET|PUT|POST|DELETE)$")]
    path: Annotated[str, Field(max_length=2048, pattern="^/v1/")]
    """Path and query."""
    body: Annotated[str, Field(max_length=MAX_ROSTER_CHARACTERS)] = ""
    """JSON. Only the roster of a secure sum may have more than 65,536 characters."""

    @model_validator(mode="after")
    def _check_length(self) -> Self:
        if len(self.body) > (limit := body_limit(self.path)):
            raise ValueError(f"the body should have at most {limit} characters")
        return self


class PollAnswer(Answer):
    """Answer of ``PUT /v1/clients``."""

    client: ClientIndex
    round: int | None
    """The round that is open or was committed last; ``None`` before the first."""
    connected: int
    status: ShortText | None = None
    """State of a server of training sessions: ``IDLE`` or ``CLIENTS_TRAINING``."""
    requests: Annotated[tuple[MemberRequest, ...], Field(max_length=MAX_REQUESTS)] = ()


class MemberAnswer(Message):
    """Body of ``PUT /v1/answers/{request}``: a member's answer to a request."""

    boot_id: Name
    status: Annotated[int, Field(ge=200, le=599)]
    body: str
    """JSON."""


def members_variable(position: int) -> str:
    """Return the environment variable with the folder that has the token of each member of the n-th external group.

    The folder is a mounted Secret: the name of a file is that of a member.
    """
    return f"FEDJOB_MEMBER_TOKENS_{position}"


def registration_variable(position: int) -> str:
    """Return the environment variable with the registration token of an aggregator's n-th external group."""
    return f"{REGISTRATION_TOKEN_VARIABLE}_{position}"


MAX_HISTORY: Final = 50


class SessionState(StrEnum):
    """State of a server of training sessions."""

    IDLE = "IDLE"
    CLIENTS_TRAINING = "CLIENTS_TRAINING"


class TrainingRequest(LazyModel):
    """Body of ``POST /training``: start a session. Absent fields default to the server's settings."""

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)

    rounds: int | None = Field(default=None, ge=1, le=10_000)
    learning_rate: float | None = Field(default=None, gt=0, le=1e6)
    epochs: int | None = Field(default=None, ge=1, le=100_000)
    """Epochs per client and round."""
    batch_size: int | None = Field(default=None, ge=1, le=10_000_000)
    num_train_samples: int | None = Field(default=None, ge=1, le=10**9)
    """Maximum number of training examples per client."""
    num_validation_samples: int | None = Field(default=None, ge=1, le=10**9)
    """Maximum number of held-out examples to evaluate models on."""
    new_model: bool = False
    """Start with a new model instead of that of the last session."""


class SessionSummary(Answer):
    """A finished or running session."""

    number: int
    state: ShortText
    """``Running``, ``Complete`` or ``Failed``, with the reason."""
    clients: int
    """Number of client slots."""
    rounds: int
    """Committed rounds."""
    metric: str | None = None
    """Name of the metric in `before` and `after`."""
    before: float | None = None
    """Value for the model at the start of the session."""
    after: float | None = None
    """Value for the model at its end."""
    digest: str | None = None
    learning_rate: float
    epochs: int
    batch_size: int
    began: datetime
    ended: datetime | None = None


class SessionReport(Message):
    """Body of ``PUT /v1/sessions?wait=``: report the state of `fedjob server` and wait for an instruction."""

    state: SessionState
    session: int = Field(ge=0)
    """Number of the running or last session; 0 before the first."""
    message: ShortText = ""
    refused: ShortText | None = None
    """Reason why the requested session cannot start; absent if nothing was refused since the last report."""
    is_waiting: bool = False
    """True if the session needs more clients. Then new ones take the slots of lost ones."""
    predictor: Url | None = None
    """URL of a program that predicts with the last session's model."""
    history: Annotated[tuple[SessionSummary, ...], Field(max_length=MAX_HISTORY)] = ()


class SessionInstruction(Answer):
    """Answer of ``PUT /v1/sessions``: the requested session, if any."""

    session: int | None = None
    request: TrainingRequest | None = None
    clients: int = 0
    """Clients that were connected at the time of the request; each has a slot in the session."""
    stops: bool = False
    """True if the running session has to end."""
