"""The part of the status that describes the current round, the last committed ones, and how their time was spent."""

from typing import Annotated, Final

from pydantic import Field

from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.types import (
    MAX_CLIENTS,
    MAX_ROUNDS,
    Counter,
    Digest,
    Index,
    IntentState,
    NumClients,
    RoundNumber,
    Text,
    Time,
)
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol.wire import MAX_METRICS, Amount, Answer, Identifier, Number, Whole, is_absent

MAX_RECENT_ROUNDS = 10
"""Maximum number of rows of `status.recentRounds`."""
MAX_CONTRIBUTORS = 1000
"""Maximum number of contributors in a row of `status.recentRounds`, so that the object stays small."""
MAX_JUDGEMENTS = 10
"""Maximum number of judgements in a row of `status.recentRounds`."""
MAX_PROGRESS_CLIENTS = 32
"""Maximum number of clients in `status.currentRound.progress`."""
MAX_WAITS: Final = 16
MAX_POD_SECONDS: Final = 1e18
MAX_PARTICIPATION: Final = 110_000
"""Length of `status.participation` for the most clients, even if their counts cannot be compressed."""
Seconds = Annotated[Number, Field(ge=0, le=MAX_POD_SECONDS)]


class Rounds(Answer):
    """Number of rounds."""

    committed: Annotated[int, Whole(-1, MAX_ROUNDS)] = -1
    """Number of the last committed round; 0 is the initial model, -1 if there is none."""
    total: RoundNumber = 0
    """Number of rounds in the spec."""


class Turns(Answer):
    """The progress of clients that take turns at the survey or at an evaluation."""

    pending: NumClients = 0
    """Number of clients that are taking their turn or waiting for it."""
    since: Time
    """Time at which that number changed last. Time limits count from here at the earliest."""
    skipped: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the clients that did not start or answer in time, ascending."""


class Transfer(Answer):
    """A large download of the model, or upload of an update."""

    direction: Text
    """Download or Upload."""
    bytes: Counter
    """Bytes that have arrived."""
    total_bytes: Counter | None = None
    """Bytes of the whole transfer, once they are known."""
    bytes_per_second: Counter | None = None
    """Mean rate until the last progress."""
    retries: Counter = 0
    """Number of its requests that have failed."""
    stalled_since: Time | None = None
    """Time of the last progress, if there has been none for a minute."""


class ClientProgress(Answer):
    """The training of one client. A figure is unset if the trainer, the site or the job's privacy does not tell it."""

    client: Index
    """Index of the client."""
    state: Text
    """Fetching (the model), Training or Uploading."""
    device: Text | None = None
    """cpu or gpu."""
    step: Counter | None = None
    """Steps of the optimizer in this round so far."""
    steps: Counter | None = None
    """Planned steps of this round."""
    epoch: Counter | None = None
    """Finished epochs of this round."""
    epochs: Counter | None = None
    """Planned epochs of this round."""
    loss: Number | None = None
    """A recent training loss; unset also if it is not finite."""
    transfer: Transfer | None = Field(default=None, exclude_if=is_absent)
    """While it fetches or uploads a large model."""


class RoundProgress(Answer):
    """The participants of a long round that have not reported yet."""

    observed_at: Time
    """Time of the figures. They are renewed at most every 30 seconds."""
    clients: tuple[ClientProgress, ...] = Field(default=(), max_length=MAX_PROGRESS_CLIENTS)
    """32 of them: those with a stalled upload, then the first by index. Of the clients that share a pod,
    only the one that is training."""


class Guests(Answer):
    """Participants that a worker trains for other workers of its group."""

    worker: Index
    """Index of the worker's first client."""
    clients: tuple[Index, ...] = Field(max_length=MAX_CLIENTS)
    """Indices of the participants, ascending."""


class Reevaluation(Answer):
    """A further attempt at the evaluation of a committed round."""

    repeats: Amount
    """Number of earlier attempts, which maxAttempts limits."""
    started_at: Time
    """Start of this attempt."""


class CurrentRound(Answer):
    """The current round. The operator records it here before it calls the aggregator or the clients."""

    number: RoundNumber
    """Number of the round."""
    attempt: Amount = 1
    """Number of the attempt. It increases when the aggregator restarts or new participants are selected."""
    resample: Counter = 0
    """Number of earlier selections of participants for this round."""
    repeats: Counter = 0
    """Number of repetitions with the same participants because a trainer or its data failed."""
    state: IntentState = IntentState.PROVISIONING
    """Provisioning (participants are starting), Open (they train) or Evaluating."""
    selected: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the participants, ascending."""
    boot_id: Text | None = None
    """Id of the aggregator's current process; after a restart, a new attempt begins."""
    started_at: Time | None = None
    """Start of this attempt."""
    deadline: Time | None = None
    """Deadline of this attempt; unset while participants are starting."""
    max_weight: Amount | None = None
    """Maximum weight of an update in examples; unset if there is no limit."""
    guests: tuple[Guests, ...] | None = Field(default=None, max_length=MAX_CLIENTS, exclude_if=is_absent)
    """In stateless groups: the participants that train at another worker than their own."""
    were_silent: tuple[Index, ...] | None = Field(default=None, max_length=MAX_CLIENTS, exclude_if=is_absent)
    """Indices of the pods and external clients that have been silent during this round, ascending."""
    reported: NumClients = 0
    """Number of verified reports."""
    reevaluation: Reevaluation | None = Field(default=None, exclude_if=is_absent)
    """Set once the round's evaluation has failed and is repeated."""
    turns: Turns | None = None
    """With clientPods PerRound: the progress of the survey, or of the evaluation by clients."""
    progress: RoundProgress | None = Field(default=None, exclude_if=is_absent)
    """Each client's device, step, loss and transfer, once the attempt has lasted 30 seconds."""


class JudgedClient(Answer):
    """A client whose update was rejected or adjusted."""

    client: Index
    """Index of the client."""
    verdict: Text
    """Rejected (it is not in the model), Clipped (it was scaled down), Outlier (it is far from the others) or Limited
    (its weight was reduced)."""
    evidence: Text = ""
    """Numbers behind the verdict, such as "score 3.21, limit 0.42"."""


class RecentRound(Answer):
    """One committed round."""

    number: RoundNumber
    """Number of the round."""
    digest: Digest
    """Digest of the checkpoint."""
    attempt: Amount = 1
    """Number of the committed attempt."""
    resample: Counter = 0
    """Number of earlier selections of participants."""
    reported: NumClients = 0
    """Number of updates in the model."""
    contributors: tuple[Index, ...] = Field(default=(), max_length=MAX_CONTRIBUTORS)
    """Indices of the clients that reported, including those that the strategy rejected, ascending and at most 1,000."""
    refused: NumClients = 0
    """Number of refused updates."""
    failed: NumClients = 0
    """Number of failed participants."""
    judged: NumClients = 0
    """Number of updates that the strategy rejected or adjusted."""
    judgements: tuple[JudgedClient, ...] = Field(default=(), max_length=MAX_JUDGEMENTS)
    """The first 10 rejected or adjusted updates. The aggregator's round log has all."""
    examples: Counter = 0
    """Number of training examples behind the updates."""
    committed_at: Time | None = None
    """Time of the commit."""
    duration_seconds: Number | None = Field(default=None, ge=0)
    """Duration of the committed attempt in seconds."""
    metrics: tuple[Metric, ...] = Field(default=(), max_length=MAX_METRICS)
    """Metrics of the committed model; empty until it is evaluated."""
    evaluation_problem: Text | None = None
    """Reason for missing metrics."""
    not_finite: Text | None = None
    """The loss that is not finite, if there is one. A job that ends with such a round fails."""
    is_untrained: bool | None = None
    """True if all updates of the job's scripts have been zero so far. A job that ends with such a round fails."""


class SealedSum(Answer):
    """A sealed sum of secure aggregation, whose total may have been read."""

    purpose: Purpose
    """The statistic that is summed."""
    clients: tuple[Index, ...] = Field(max_length=MAX_CLIENTS)
    """Indices of its clients, ascending."""
    seal: Digest
    """Digest of the parties and their inputs."""
    fingerprints: Text | None = Field(default=None, exclude_if=is_absent)
    """As in `secureSum`."""


class SecureSum(Answer):
    """The current sum of secure aggregation. Its roster lists the parties; its seal fixes them and their inputs."""

    purpose: Purpose
    """The content of the sum."""
    round: RoundNumber
    """Number of its round."""
    attempt: Amount = 1
    """For a survey or an evaluation: number of the attempt."""
    clients: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the clients in the roster, ascending. After the seal, they never change."""
    roster: Digest | None = None
    """For a survey or an evaluation: digest of this attempt's roster."""
    seal: Digest | None = None
    """Digest of the parties and their inputs, written before any of them is asked to unmask."""
    fingerprints: Text | None = Field(default=None, exclude_if=is_absent)
    """A short digest of each party's key and input under the seal, by which `SealBroken` names those that differ."""
    sealed_at: Time | None = None
    """Time of the seal."""
    others: tuple[SealedSum, ...] | None = Field(default=None, max_length=len(Purpose))
    """The other sealed statistics of this round. After a crash, they are repeated under the same seals."""


class PrivacyStatus(Answer):
    """The budget of differential privacy."""

    epsilon: Number = Field(default=0.0, ge=0)
    """The largest privacy loss of any client in the committed rounds."""
    is_exhausted: Annotated[bool, Field(strict=True)] = False
    """True if one more round could exceed maxEpsilon."""


class Wait(Answer):
    """The time that one cause has taken from training."""

    cause: Identifier
    """SlowerClients, NotSelected, DiscardedUpdates, Evaluation, Transfers, SecureAggregation, Aggregation,
    FailedAttempts, MissingPods or SilentClients."""
    seconds: Seconds
    """Seconds, summed over the pods."""


class Utilization(Answer):
    """The use of the time of the clients' pods, from the initial model to the last commit. A worker counts once."""

    busy: Number | None = Field(default=None, ge=0, le=1)
    """Share of the time that went into training for committed updates; unset if that is unknown."""
    cause: Identifier | None = None
    """The largest cause of waiting."""
    training_seconds: Seconds = 0.0
    """Seconds of that training, summed over the pods."""
    waits: tuple[Wait, ...] = Field(default=(), max_length=MAX_WAITS)
    """The other time by its cause, longest first."""
    rounds: RoundNumber = 0
    """Number of rounds in these figures."""
    unknown_rounds: RoundNumber = 0
    """Number of rounds that are left out, because a client did not report its time."""
    suspended_seconds: Counter = 0
    """The part of `status.suspendedSeconds` that these figures have allowed for."""
