"""Events for the round state machine, and the commands that it returns.

An event is either a *request* of the operator or of a client, or a *fact*: the outcome of a command, or a timer. The
service performs commands, mostly in the writer. A plain round goes like this:

    event            commands
    Open             StopUploads, StartAttempt
    Offer            Fold
    the last Folded  StopUploads, WriteCheckpoint
    Committed
    Evaluate         KeepRecord
    RecordClosed

``now`` is in seconds of the monotonic clock, and ``at`` is wall-clock time.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import TypeAlias

from fedjob_aggregator._rounds.admission import Sender
from fedjob_aggregator._rounds.state import Attempt
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._messages.query_api import Joining
from fedjob_protocol._privacy.secure_api import Roster, Seeds
from fedjob_protocol.aggregator_api import (
    Contribution,
    EvaluationReport,
    FailureReport,
    RefusedUpdate,
    RoundRecord,
    RoundSpec,
    SumRule,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class OfAttempt:
    """An event or command that names its attempt, which may be over when it is handled."""

    round: int
    attempt: int


# Requests. They may be refused, and then change nothing.


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """An operator identifies its job and term; precedes its other requests."""

    job_uid: str
    term: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Open:
    """The operator opens an attempt at a round: ``PUT /v1/rounds/{r}``."""

    round: int
    spec: RoundSpec
    now: float
    at: datetime
    sum_rule: SumRule | None = None
    """How clients must round and weight their updates, if the attempt takes partial sums or is a secure sum."""
    has_queries: bool = False
    download_seconds: float | None = None
    """The longest download of a client since the last commit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportFailure:
    """A client has failed in this attempt: ``PUT /v1/rounds/{r}/failures/{client}``."""

    round: int
    client: int
    report: FailureReport


@dataclass(frozen=True, slots=True, kw_only=True)
class Evaluate:
    """The operator posts the metrics of a committed model: ``PUT /v1/rounds/{r}/evaluation``."""

    round: int
    evaluation: EvaluationReport


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer(OfAttempt):
    """A verified update is ready to be folded."""

    update: Contribution


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferSum(OfAttempt):
    """A verified partial sum is ready to be added: all of its updates, or none."""

    updates: tuple[Contribution, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferReady:
    """A party of a secure sum has its input, and a valid signature: ``PUT /v1/rounds/{r}/ready/{party}``."""

    round: int
    report: ReadyReport
    now: float


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferMasked(OfAttempt):
    """A party's masked input has arrived whole."""

    party: int
    digest: str
    bytes: int
    seconds: float = 0.0
    """The time since the roster was fixed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Unmask:
    """The operator brings the seeds that unmask a secure sum: ``PUT /v1/rounds/{r}/seeds``."""

    round: int
    seeds: Seeds


@dataclass(frozen=True, slots=True, kw_only=True)
class Join:
    """A party is ready for the queries; its signature, if any, is valid."""

    sender: Sender
    joining: Joining


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferAnswer:
    """A party's answer to a query has arrived whole."""

    sender: Sender
    number: int


# Facts. They are never refused; stale ones are ignored.


@dataclass(frozen=True, slots=True, kw_only=True)
class Folded(OfAttempt):
    """The writer added an update, or the partial sum of several."""

    clients: tuple[int, ...]
    now: float


@dataclass(frozen=True, slots=True, kw_only=True)
class MaskedAdded(OfAttempt):
    """The writer added a masked input."""

    party: int


@dataclass(frozen=True, slots=True, kw_only=True)
class QueryPosed(OfAttempt):
    """The algorithm has its next query."""

    values: int | None
    """The number of values in an answer, or ``None`` if the queries have ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class QueriesFailed(OfAttempt):
    """The algorithm has no next query, and would fail again with the same totals."""

    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SumsLost(OfAttempt):
    """The writer failed to start the sums or to fold an update, so the sums are unusable."""

    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadRefused:
    """An upload to this attempt was refused."""

    round: int
    refused: RefusedUpdate


@dataclass(frozen=True, slots=True, kw_only=True)
class DeadlinePassed(OfAttempt):
    """The deadline of an attempt has passed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CommitFailed(OfAttempt):
    """The storage or the strategy failed."""

    message: str
    is_definitive: bool = False
    """True if the strategy failed: it would fail again with the same updates."""
    reason: Reason = Reason.STRATEGY_FAILED
    """The reason with which the clients fail, if the failure is definitive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Committed:
    """The checkpoint and its record are durable."""

    record: RoundRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordClosed:
    """The complete record of the last round is in the log."""

    record: RoundRecord


Fact: TypeAlias = Folded | MaskedAdded | SumsLost | UploadRefused | DeadlinePassed | CommitFailed
Offered: TypeAlias = Offer | OfferSum | OfferMasked
QueryEvent: TypeAlias = Join | OfferAnswer | QueryPosed | QueriesFailed
Request: TypeAlias = Claim | Open | ReportFailure | Evaluate | Offered | OfferReady | Unmask
Event: TypeAlias = Request | QueryEvent | Fact | Committed | RecordClosed


# Commands, performed in order.


@dataclass(frozen=True, slots=True, kw_only=True)
class StartAttempt:
    """Reset the sums and start the timer of the deadline."""

    attempt: Attempt


@dataclass(frozen=True, slots=True, kw_only=True)
class Fold(OfAttempt):
    """Add a verified update to the sums (in round 0: keep it as the initial model), then report `Folded`."""

    client: int
    weight: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AddSum(OfAttempt):
    """Add a verified partial sum to the sums, then report `Folded`."""

    clients: tuple[int, ...]
    weight: int
    """The total weight of the updates in the partial sum."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AddMasked(OfAttempt):
    """Add a masked input to the sums, then report `MaskedAdded`."""

    party: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AddAnswer(OfAttempt):
    """Add an answer to the total of the current query. The following `NextQuery` reports a failure to do so."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NextQuery(OfAttempt):
    """Give the algorithm the last total, then report `QueryPosed`, `QueriesFailed` or `SumsLost`."""

    number: int
    roster: Roster | None = None
    """The parties of a secure sum with their keys, to send with the first query."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartPhase:
    """Start the timer of the deadline anew."""

    attempt: Attempt


@dataclass(frozen=True, slots=True, kw_only=True)
class StopUploads:
    """Refuse the uploads in progress with this detail."""

    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteCheckpoint:
    """Write the checkpoint, then report `Committed` or `CommitFailed`."""

    attempt: Attempt
    after_seconds: float = 0.0
    """Delay, after a failure of the storage."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeepRecord:
    """Append the record to the round log and keep its checkpoint if it is the best, then report `RecordClosed`."""

    record: RoundRecord


Adding: TypeAlias = Fold | AddSum | AddMasked | AddAnswer
Command: TypeAlias = StartAttempt | StartPhase | Adding | NextQuery | StopUploads | WriteCheckpoint | KeepRecord
