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
class Offer:
    """A verified update is ready to be folded."""

    round: int
    attempt: int
    update: Contribution


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferSum:
    """A verified partial sum is ready to be added: all of its updates, or none."""

    round: int
    attempt: int
    updates: tuple[Contribution, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferReady:
    """A party of a secure sum has its input, and a valid signature: ``PUT /v1/rounds/{r}/ready/{party}``."""

    round: int
    report: ReadyReport
    now: float


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferMasked:
    """A party's masked input has arrived whole."""

    round: int
    attempt: int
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
class Folded:
    """The writer folded an update."""

    round: int
    attempt: int
    client: int
    now: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SumAdded:
    """The writer added a partial sum."""

    round: int
    attempt: int
    clients: tuple[int, ...]
    now: float


@dataclass(frozen=True, slots=True, kw_only=True)
class MaskedAdded:
    """The writer added a masked input."""

    round: int
    attempt: int
    party: int


@dataclass(frozen=True, slots=True, kw_only=True)
class QueryPosed:
    """The algorithm has its next query."""

    round: int
    attempt: int
    values: int | None
    """The number of values in an answer, or ``None`` if the queries have ended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class QueriesFailed:
    """The algorithm has no next query, and would fail again with the same totals."""

    round: int
    attempt: int
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SumsLost:
    """The writer failed to start the sums or to fold an update, so the sums are unusable."""

    round: int
    attempt: int
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadRefused:
    """An upload to this attempt was refused."""

    round: int
    refused: RefusedUpdate


@dataclass(frozen=True, slots=True, kw_only=True)
class DeadlinePassed:
    """The deadline of an attempt has passed."""

    round: int
    attempt: int


@dataclass(frozen=True, slots=True, kw_only=True)
class CommitFailed:
    """The storage or the strategy failed."""

    round: int
    attempt: int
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


Fact: TypeAlias = Folded | SumAdded | MaskedAdded | SumsLost | UploadRefused | DeadlinePassed | CommitFailed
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
class Fold:
    """Add a verified update to the sums (in round 0: keep it as the initial model), then report `Folded`."""

    round: int
    attempt: int
    client: int
    weight: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AddSum:
    """Add a verified partial sum to the sums, then report `SumAdded`."""

    round: int
    attempt: int
    clients: tuple[int, ...]
    weight: int
    """The total weight of the updates in the partial sum."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AddMasked:
    """Add a masked input to the sums, then report `MaskedAdded`."""

    round: int
    attempt: int
    party: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AddAnswer:
    """Add an answer to the total of the current query. The following `NextQuery` reports a failure to do so."""

    round: int
    attempt: int


@dataclass(frozen=True, slots=True, kw_only=True)
class NextQuery:
    """Give the algorithm the last total, then report `QueryPosed`, `QueriesFailed` or `SumsLost`."""

    round: int
    attempt: int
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
