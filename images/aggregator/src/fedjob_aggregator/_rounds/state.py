"""The state of the rounds: the last committed round and the current attempt.

The service holds one immutable `State`, and the state machine returns the next one for each event. Only committed
rounds survive a restart.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum

from fedjob_aggregator._rounds.parties import Parties
from fedjob_aggregator._rounds.queries import Queries
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import (
    CheckpointInfo,
    Contribution,
    FailedClient,
    ModelReference,
    Participant,
    RefusedUpdate,
    RoundRecord,
    RoundSpec,
    StorageProblem,
    SumRule,
    update_weight,
)


class CloseReason(StrEnum):
    """Reason why a round accepts no further reports."""

    CLIENTS_PER_ROUND = "ClientsPerRound"
    ALL_REPORTED = "AllReported"
    DEADLINE = "Deadline"


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One try at a round, until it is committed or replaced."""

    round: int
    spec: RoundSpec
    participants: Mapping[int, Participant]
    """The selected clients. This mapping and those below are by client index."""
    state: RoundState
    started: float
    """The time at which the attempt opened, in seconds of the monotonic clock."""
    started_at: datetime
    download_seconds: float | None = None
    """The longest download of a client between the last commit and the first attempt."""
    folding: Mapping[int, Contribution] = field(default_factory=dict)
    """Verified updates that the writer is adding to the sums."""
    folded: Mapping[int, Contribution] = field(default_factory=dict)
    """Updates in the sums."""
    failed: Mapping[int, FailedClient] = field(default_factory=dict)
    refused: tuple[RefusedUpdate, ...] = ()
    """The latest refused uploads."""
    closing: CloseReason | None = None
    """Reason why no more reports are accepted. Folds in progress finish before the round closes."""
    storage: StorageProblem | None = None
    sum_rule: SumRule | None = None
    """How clients round and weight updates that they add up or mask; ``None`` if they upload each as it is."""
    parties: Parties | None = None
    """Set in a secure sum, whose parties upload masked inputs. Then `folded` has the clients that are ready."""
    queries: Queries | None = None
    """Set if the algorithm puts questions to all sites before they upload."""

    @property
    def deadline(self) -> float:
        """The time at which the attempt stops waiting, in seconds of the monotonic clock."""
        return self.started + self.spec.deadline_seconds

    @property
    def settled(self) -> set[int]:
        """The participants that have reported or failed."""
        return {*self.folding, *self.folded, *self.failed}

    @property
    def awaited(self) -> set[int]:
        """The clients whose update or masked input has yet to arrive."""
        if self.state is RoundState.OPEN:
            return self.participants.keys() - self.settled
        return set(self.parties.missing_clients if self.parties and self.state is RoundState.MASKING else ())

    @property
    def accepts(self) -> bool:
        """True if further reports can count."""
        is_full = len(self.folding) + len(self.folded) >= self.spec.clients_per_round
        return self.state is RoundState.OPEN and self.closing is None and not is_full


@dataclass(frozen=True, slots=True, kw_only=True)
class LastRound:
    """The round that was committed last."""

    record: RoundRecord
    state: RoundState
    """Committed or Evaluated."""

    @property
    def is_complete(self) -> bool:
        """True if the record will not change any more."""
        return self.state is RoundState.EVALUATED or not self.record.expects_evaluation


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """State of the machine."""

    boot_id: str
    """Identity of this run of the program."""
    job_uid: str | None = None
    term: int = 0
    """The highest term seen. The term rises when another operator takes over, and lower ones are refused."""
    last: LastRound | None = None
    best: ModelReference | None = None
    """The best model, if one is kept; a round may start from it."""
    current: Attempt | None = None

    @property
    def committed(self) -> int:
        """The last committed round, or -1."""
        return -1 if self.last is None else self.last.record.round


def restored(state: State, record: RoundRecord | None, *, is_closed: bool, best: CheckpointInfo | None = None) -> State:
    """Return the machine's state after a start, from the last record; an attempt that was open is lost.

    ``is_closed`` says that the record is in the round log, and so waits for no evaluation.
    """
    last = None
    if record is not None:
        last = LastRound(record=record, state=RoundState.EVALUATED if is_closed else RoundState.COMMITTED)
    kept = None if best is None else ModelReference(round=best.round, digest=best.digest)
    return replace(state, last=last, best=kept, current=None)


def weight(spec: RoundSpec, examples: int) -> int:
    """Return the weight of an update in the sums."""
    return update_weight(spec.weighting, spec.max_weight, examples)
