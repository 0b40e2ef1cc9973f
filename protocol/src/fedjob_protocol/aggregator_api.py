"""The aggregator's interface: messages of its ``/v1`` API, and names of the files in its folder.

The operator opens a round with a `RoundSpec`, and watches its `RoundView`. A committed round has a `RoundRecord` in the
round log. An *attempt* is one try at a round, and the *term* rises when another operator or leading aggregator takes
over. A *boot id* identifies one run of a program.

To *fold* an update is to add it to the round's exact integer sums. A *member* is a client that another organisation
runs, and a *host* is one process with many clients. The *survey* compares the sites' tables before round 1. Under
secure aggregation, the clients are *parties*: the *roster* lists those of an attempt, and the *seal* fixes those that
count.
"""

from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import Field, model_validator

from fedjob_protocol._numerics.sums import NamedSums
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._privacy.secure_api import Roster
from fedjob_protocol._privacy.settings import Privacy, Spending
from fedjob_protocol._records.basis import Basis
from fedjob_protocol._records.edits import MAX_EDITS, Edit
from fedjob_protocol._records.local_baseline import Baseline
from fedjob_protocol._records.model_signature import Meaning, Witness
from fedjob_protocol._records.provenance import Provenance, SurveyedProvenance
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import Result, Traits
from fedjob_protocol.training import UpdateType
from fedjob_protocol.wire import (
    MAX_METRIC_NAME,
    MAX_METRICS,
    MAX_SAFE_INTEGER,
    Answer,
    ClientIndex,
    Line,
    Lines,
    Message,
    Metrics,
    Name,
    RoundNumber,
    Sha256Digest,
    ShortText,
    Url,
    Xxh3Digest,
    is_absent,
)

SCALE_BITS = 30
"""Default fixed-point scale of the fold: deltas are rounded to multiples of 2^-30."""
MAX_LABELS = 100
"""Maximum number of classes for which the round log counts examples per client."""
MAX_EXAMPLES = 2**53
"""Maximum number of examples that a client can claim: every JSON reader keeps the number exact."""
MAX_EPOCH_METRICS = 50
"""Maximum number of epochs of a training whose metrics are in the round log."""
MAX_MACHINE_LENGTH = 256
MAX_PARTICIPANTS = 10_000
MAX_REPLICAS = 7
MAX_TRANSFERS = 32
"""Maximum number of transfers in the view of a round."""
MAX_TRACEBACK = 8192
MAX_CLIENT_EVALUATIONS = 1000
"""Maximum number of clients whose own metrics are in a record; the spread covers all."""
MAX_EVALUATION_BYTES = 32 << 20
"""Size limit of an `EvaluationReport`: each of its clients may have the most metrics, a message and a baseline."""
MAX_RECORD_BYTES = 192 << 20
"""Size limit of a `RoundRecord`: the most participants with the longest reports, and the largest evaluation."""
OMITTED = "(message omitted)"
"""Stands for a client's message in the view of a round with too many of them."""
DEFAULT_MAX_MODEL_BYTES = 8 << 30


class ClientReplacements(Answer):
    """A client with requested replacements; answer of ``DELETE /v1/clients/{client}``."""

    client: ClientIndex
    generation: int = Field(ge=0, le=1_000_001)
    """Number of replacements requested so far."""


class Member(Answer):
    """A client that was started elsewhere and registered."""

    client: ClientIndex
    boot_id: Name
    """Identity of this run of the client."""
    since: datetime
    is_lost: bool
    is_contested: bool = False
    """True if another program with the same token or secret was refused in the last minutes."""
    mismatch: ShortText | None = Field(default=None, exclude_if=is_absent)
    """Both versions of the protocol, if it speaks another one than the aggregator."""


class KnownMember(Answer):
    """A member as aggregators store it."""

    identity: str
    """Hash of its secret, or without one its boot id."""
    boot_id: Name
    index: ClientIndex
    url: str | None = None
    name: str | None = Field(default=None, exclude_if=is_absent)
    """The member's name in ``external.members``."""
    token_digest: str | None = Field(default=None, exclude_if=is_absent)
    """Digest of the token with which it has registered."""


class PulseView(Answer):
    """A run of a client whose sign of life this aggregator has heard."""

    client: ClientIndex
    run: Name
    """A member's boot id, or the name that the operator has given a pod."""
    silent_since: datetime | None = Field(default=None, exclude_if=is_absent)
    """Time of its last pulse, once that is too long ago."""


class ReplacedClients(Answer):
    """Answer of ``GET`` and ``POST /v1/clients``."""

    clients: list[ClientReplacements]
    """The clients that have replacements, in the order of their indices."""
    members: tuple[Member, ...] = ()
    """The members, in the order of their indices."""
    pulses: tuple[PulseView, ...] | None = Field(default=None, exclude_if=is_absent)
    """The pods and members that send a sign of life, or have stopped doing so."""


class ReplicaRole(StrEnum):
    """Role of one of several aggregators."""

    LEADER = "Leader"
    """Opens rounds, receives updates, commits."""
    STANDBY = "Standby"
    """Copies the leader's commits and takes no rounds."""


class Acknowledgement(StrEnum):
    """Aggregators that must hold a checkpoint before its round is committed."""

    MAJORITY = "Majority"
    """A majority, the leader included."""
    NONE = "None"
    """The leader alone."""


class Commit(Message):
    """The newest checkpoint of an aggregator; it may still be replaced until a majority holds it."""

    round: RoundNumber
    digest: Sha256Digest
    parent: Sha256Digest | None
    term: int
    """Term of the leader that committed it; of two commits, the one with the higher term may be acknowledged."""


class StandbyView(Answer):
    """One standby, as the leader sees it."""

    name: Name
    committed: int = -1
    """Newest round of the leader that it holds; -1 if there is none."""
    silent_seconds: float = 0.0
    """Seconds since its last request, or since this leader was appointed."""


class ReplicaView(Answer):
    """One of several aggregators, as it sees itself."""

    name: Name
    role: ReplicaRole
    leader: Name | None
    """Leader of the term; ``None`` if there is none yet, or it is unknown."""
    term: int
    newest: Commit | None
    closed: int = -1
    """Last round whose complete record, with metrics, is in the round log; -1 if there is none."""
    standbys: list[StandbyView] = Field(default_factory=list)


class ReplicationView(Answer):
    """A commit or record on the leader that waits until enough aggregators hold it, the leader included."""

    holders: int
    needed: int
    seconds: float


class Weighting(StrEnum):
    """Weights of the updates in the mean."""

    EXAMPLES = "Examples"
    """Weight each update by its number of training examples."""
    UNIFORM = "Uniform"
    """Weight all updates equally."""


def update_weight(weighting: Weighting, max_weight: int | None, examples: int) -> int:
    """Return the weight of an update in the sums."""
    if weighting is Weighting.UNIFORM:
        return min(examples, 1)  # an update from no examples has no weight
    return examples if max_weight is None else min(examples, max_weight)


class SumRule(Answer):
    """Settings with which a host folds updates to the integers that the aggregator would have made of them."""

    scale_bits: int = Field(ge=0, le=52)
    weighting: Weighting
    max_weight: int | None = Field(default=None, ge=1, le=MAX_EXAMPLES)
    participants: int = Field(ge=1, le=MAX_PARTICIPANTS)
    """Number of participants of the round, which bounds the values that fit into the sums."""
    clip_norm: float | None = None

    def weight(self, examples: int) -> int:
        """Return the weight of an update."""
        return update_weight(self.weighting, self.max_weight, examples)


class StrategySettings(Message):
    """Rule that computes the next model from the updates."""

    name: Name = "FedAvg"
    """The name of a built-in strategy, or of one that is installed in the aggregator."""
    parameters: dict[str, Any] = Field(default_factory=dict)
    traits: Traits | None = Field(default=None, exclude_if=is_absent)
    """The traits of an algorithm that is not built in, as the manifest declares them."""


class ModelReference(Message):
    """The committed model that a round starts from: the last one, or after a divergence the best one."""

    round: RoundNumber
    digest: Sha256Digest


LabelCounts = Annotated[tuple[Annotated[int, Field(ge=0, le=MAX_EXAMPLES)], ...], Field(max_length=MAX_LABELS)]
"""Training examples of each class, from class 0."""


class Participant(Message):
    """A client that a round expects an update from."""

    client: ClientIndex
    name: Name
    labels: LabelCounts | None = Field(default=None, exclude_if=is_absent)
    """Class counts for the round log, if the client trains on a part of a shared data set."""


class InitialModel(Message):
    """The model that a job starts with, if its clients are outside the cluster."""

    location: Annotated[str, Field(min_length=1, max_length=4096)]
    """URL on another job's aggregator, or path of a file."""
    token: Annotated[str, Field(max_length=253)] | None = Field(default=None, repr=False)
    """Credential for the URL."""
    authority: Annotated[str, Field(min_length=1, max_length=2048)] | None = Field(default=None, exclude_if=is_absent)
    """Certificate of the other job's authority, on a cluster."""


class RoundSpec(Message):
    """Body of ``PUT /v1/rounds/{r}``: open a round. Idempotent.

    Round 0 has no base: its one participant uploads the initial model.
    """

    job_uid: Name
    term: int = Field(ge=1)
    """The operator's term; a lower one than the last is refused with ``stale-term``."""
    attempt: int = Field(ge=1)
    """Attempt at this round; a higher one replaces a lower one."""
    resample: int = Field(default=0, ge=0)
    """Number of times that the participants were selected again."""
    base: ModelReference | None
    initial_model: InitialModel | None = None
    """In round 0, if a member uploads an existing model: it downloads this one from ``/v1/models/initial``."""
    participants: Annotated[tuple[Participant, ...], Field(min_length=1, max_length=MAX_PARTICIPANTS)]
    clients_per_round: int = Field(ge=1)
    """Number of verified reports that closes the round."""
    min_reports: int = Field(ge=1)
    """Minimum number of reports for a commit, at the deadline or when no participant is left."""
    deadline_seconds: float = Field(gt=0, le=31_536_000)
    """Seconds from the opening of this attempt."""
    scale_bits: int = Field(default=SCALE_BITS, ge=0, le=52)
    weighting: Weighting = Weighting.EXAMPLES
    max_weight: int | None = Field(default=None, ge=1, le=MAX_EXAMPLES)
    """With weighting by examples: the maximum weight of an update."""
    strategy: StrategySettings = Field(default_factory=StrategySettings)
    expects_evaluation: bool = False
    """Keep the record open for an evaluation after the commit."""
    is_kept: bool = Field(default=False, exclude_if=is_absent)
    """Never remove this round's model."""
    max_model_bytes: int = Field(default=DEFAULT_MAX_MODEL_BYTES, ge=1)
    survey: TableSurvey | None = Field(default=None, exclude_if=is_absent)
    """The survey of a job on tables, for the record of round 0."""
    num_clients: int | None = Field(default=None, ge=1, exclude_if=is_absent)
    """Clients of the job, for an algorithm that may leave some out. Default: the participants."""
    has_hosts: bool = Field(default=False, exclude_if=is_absent)
    """True if participants share a program, which may upload their partial sum."""
    shared_ranges: tuple[Name, ...] | None = Field(default=None, max_length=64, exclude_if=is_absent)
    """Ranges of clients, such as ``0-999``, each of whose hosts may answer for all of them. Needs ``takesGuests``."""
    privacy: Privacy | None = Field(default=None, exclude_if=is_absent)
    """Secure sums and differential privacy."""
    update_type: UpdateType | None = Field(default=None, exclude_if=is_absent)
    """The type to which updates are rounded."""
    work: Name | None = Field(default=None, exclude_if=is_absent)
    """A name for the settings of the clients' tasks. An attempt with the same one may keep the updates of the last."""
    edits: tuple[Edit, ...] | None = Field(default=None, max_length=MAX_EDITS, exclude_if=is_absent)
    """The edits of the job that hold from this round on, for its record."""
    is_held: bool = Field(default=False, exclude_if=is_absent)
    """Take updates, but do not close until the same request comes without this field. Meanwhile the round before can
    still get its evaluation."""

    @model_validator(mode="after")
    def _consistent(self) -> "RoundSpec":
        clients = [participant.client for participant in self.participants]
        if len(set(clients)) != len(clients):
            raise ValueError("participants: a client is listed twice")
        if self.min_reports > self.clients_per_round:
            raise ValueError("minReports is more than clientsPerRound")
        if self.clients_per_round > len(clients):
            raise ValueError("clientsPerRound is more than the number of participants")
        return self


class Notice(StrEnum):
    """A remark of a client on its training. A fixed word cannot quote a site's data."""

    SECRET_NOISE = "SecretNoise"  # noqa: S105 - not a password
    """The client's random numbers do not follow from the job's seed."""
    NOT_DETERMINISTIC = "NotDeterministic"
    """A repetition of its training may give other bits."""
    ROUNDED = "Rounded"
    """Rounding loses a real part of its update."""
    CHANNEL_LOST = "ChannelLost"
    """Rounding distorts a whole channel of its algorithm."""
    ENTRY_LOST = "EntryLost"
    """Rounding loses the change of one of its model's few constants."""
    ZERO_UPDATE = "ZeroUpdate"
    """It has examples, but did not change the model."""
    IDLE = "Idle"
    """Nor has it any metrics, so nothing shows that it has trained."""
    NON_FINITE_LOSS = "NonFiniteLoss"
    DATA_CHANGED = "DataChanged"
    """The client's files are no longer those that its process began with."""


class TrainingReport(Provenance):
    """Details of the training behind an update, for the round log: the header ``Fedjob-Training``."""

    train_seconds: float | None = Field(default=None, ge=0, le=1e9)
    metrics: Metrics = Field(default_factory=dict)
    epochs: Annotated[tuple[dict[Line, float], ...], Field(max_length=MAX_EPOCH_METRICS)] = ()
    """Training metrics after each epoch, with its number as ``epoch``. Of many epochs, an even selection that ends with
    the last one."""
    machine: Line | None = Field(default=None, max_length=MAX_MACHINE_LENGTH, exclude_if=is_absent)
    """Processor, linear algebra kernels and threads of the client, which the bits of an update depend on. Absent from
    round 0 of clients that only pass on a model."""
    unread: tuple[Name, ...] | None = Field(default=None, max_length=16, exclude_if=is_absent)
    """Fields of the settings for training and data that the job sets, and that the trainer did not read."""
    notices: tuple[Name, ...] | None = Field(default=None, max_length=16, exclude_if=is_absent)
    """Members of `Notice`; strings, because a newer peer may know more."""
    spending: Spending | None = Field(default=None, exclude_if=is_absent)
    """The privacy budget for records that this client has spent in this job, including this training."""
    state_since: RoundNumber | None = Field(default=None, exclude_if=is_absent)
    """If the client keeps state: the round in which that began."""
    state_rounds: tuple[RoundNumber, RoundNumber] | None = Field(default=None, exclude_if=is_absent)
    """With `state_since`: the last round that had changed the state before this training, and after it."""
    meaning: Meaning | None = Field(default=None, exclude_if=is_absent)
    """The client's classes and base model. A record has them in `RoundRecord.meanings` instead."""


class Contribution(TrainingReport):
    """One folded update."""

    client: ClientIndex
    name: Line
    examples: int
    bytes: int
    digest: Xxh3Digest
    received_seconds: float
    """Seconds from the opening of the attempt until the update was folded."""
    transfer_seconds: float
    """Duration of the upload. That of a masked input counts from the roster, and includes the masking."""
    labels: LabelCounts | None = Field(default=None, exclude_if=is_absent)


class RefusedUpdate(Answer):
    """One refused upload; it is in no sum."""

    client: ClientIndex
    code: Line
    """An error code, such as `bad-request`."""
    detail: Line
    bytes: int
    attempt: int


class Verdict(StrEnum):
    """Outcome for an update that was rejected or adjusted."""

    REJECTED = "Rejected"
    """Left out of the model."""
    CLIPPED = "Clipped"
    """Scaled down to the largest accepted norm."""
    OUTLIER = "Outlier"
    """Far from the others; the strategy bounds its influence element by element."""
    LIMITED = "Limited"
    """Counted with fewer examples than it claimed."""


class Judgement(Answer):
    """An update that was rejected or adjusted, with the evidence."""

    client: ClientIndex
    verdict: Line
    """A member of `Verdict`; a string, because a newer peer may know more."""
    evidence: dict[Line, float] = Field(default_factory=dict)
    """Measured values, such as ``score`` or ``norm``, and the ``limit`` that they exceeded."""


class FailedClient(Answer):
    """A participant that cannot report in this attempt."""

    client: ClientIndex
    reason: Line
    """A reason as in the status of a job, such as `DeadlineExceeded`."""
    message: Line


class LoggedFailure(FailedClient):
    """One line of the failure log."""

    round: int
    attempt: int
    at: datetime
    traceback: Lines = ""
    """The end of the traceback, if the client's own code raised an exception."""


class LoggedFailures(Answer):
    """Answer of ``GET /v1/failures``: the last failures of clients, oldest first."""

    failures: list[LoggedFailure]


class StorageProblem(Answer):
    """Error that prevents writing a checkpoint; writing is retried."""

    message: Line
    failures: int


class FailureReport(Message):
    """Body of ``PUT /v1/rounds/{r}/failures/{client}``: this participant will not report in this attempt."""

    job_uid: Name
    term: int = Field(ge=1)
    attempt: int = Field(ge=1)
    boot_id: Name
    reason: Annotated[Line, Field(max_length=128)]
    """A reason as in the status of a job, such as `DeadlineExceeded`."""
    message: ShortText
    traceback: Annotated[Lines, Field(max_length=MAX_TRACEBACK)] = ""
    """The end of the traceback, if the client's own code raised an exception."""


class ClientEvaluation(Answer):
    """Metrics of a committed model on one client's held-out examples."""

    client: ClientIndex
    examples: int | None = Field(default=None, ge=0)
    weight: int | None = Field(default=None, exclude_if=is_absent)
    """Number of examples that the metrics count with, if lower than `examples`."""
    metrics: Metrics = Field(default_factory=dict)
    problem: ShortText | None = None
    baseline: Baseline | None = Field(default=None, exclude_if=is_absent)
    """With ``training.localBaseline``: the comparison with the model that the client has trained alone."""


class Spread(Answer):
    """Distribution of one metric over the clients."""

    clients: int
    mean: float
    """Weighted by examples, up to the limit."""
    deviation: float
    """Standard deviation, with the same weights."""
    lowest: float
    highest: float


class EvaluationReport(Message):
    """Body of ``PUT /v1/rounds/{r}/evaluation``: close the record. Idempotent."""

    job_uid: Name
    term: int = Field(ge=1)
    digest: Sha256Digest
    """The evaluated model; it must be the committed one."""
    metrics: Metrics = Field(default_factory=dict)
    examples: int | None = Field(default=None, ge=0)
    best: bool = False
    """True if the model is the best so far; its checkpoint is kept."""
    basis: Basis | None = Field(default=None, exclude_if=is_absent)
    problem: ShortText | None = None
    clients: tuple[ClientEvaluation, ...] = Field(default=(), max_length=MAX_CLIENT_EVALUATIONS)
    """Results of up to 1,000 clients, if clients evaluate."""
    spread: dict[Annotated[str, Field(max_length=MAX_METRIC_NAME)], Spread] = Field(default={}, max_length=MAX_METRICS)
    """Distribution over the clients, by metric."""
    sums: NamedSums | None = Field(default=None, exclude_if=is_absent)
    """In a job on tables: the sums behind the metrics, such as `rows`, `loss` and `correct`."""


class Cut(Answer):
    """The part of a tensor's updates that lay beyond the end of its grid."""

    tensor: Line
    share: float
    """Of their sum of squares."""


class RoundRecord(Answer):
    """A committed round: one line of the round log."""

    round: RoundNumber
    attempt: int
    resample: int
    term: int
    parent: Sha256Digest | None
    """Digest of the previous model; ``None`` for round 0."""
    base: ModelReference | None = None
    """Model that the round started from, if not the previous one: the best, after a divergence."""
    digest: Sha256Digest
    model_bytes: int
    participants: list[int]
    contributors: list[Contribution]
    refused: list[RefusedUpdate] = Field(default_factory=list)
    failed: list[FailedClient] = Field(default_factory=list)
    judgements: list[Judgement] = Field(default_factory=list)
    """Updates that were rejected or adjusted, by client; at most 1,000."""
    examples: int
    started_at: datetime
    committed_at: datetime
    duration_seconds: float
    """From the opening of the attempt to the durable commit."""
    commit_seconds: float
    download_seconds: float | None = Field(default=None, exclude_if=is_absent)
    """The longest large download of a client between the last commit and the opening, as for an evaluation."""
    close_reason: Line
    """``ClientsPerRound``, ``AllReported`` or ``Deadline``."""
    expects_evaluation: bool
    metrics: dict[Line, float] | None = None
    """Evaluation of the committed model; ``None`` if there was none."""
    evaluation_examples: int | None = None
    evaluation_problem: Line | None = None
    client_evaluations: list[ClientEvaluation] = Field(default_factory=list)
    """Results of up to 1,000 clients, if clients evaluate: the first ones, and up to 100 that cause warnings."""
    spread: dict[str, Spread] = Field(default_factory=dict)
    """Distribution over the clients, by metric."""
    best: bool = False
    basis: Basis | None = Field(default=None, exclude_if=is_absent)
    """The basis of the evaluation; unset if it has not measured the model."""
    is_kept: bool = Field(default=False, exclude_if=is_absent)
    """True if the model stays on the volume, as ``keepEveryRounds`` asks."""
    fingerprint: dict[str, str] = Field(default_factory=dict)
    """Versions in the aggregator that the bits of the result may depend on; see also `Contribution.machine`."""
    survey: TableSurvey | None = Field(default=None, exclude_if=is_absent)
    """The survey of the clients' data, in round 0 of a job on tables."""
    description: ModelDescription | None = Field(default=None, exclude_if=is_absent)
    """The roles and types of the model's tensors, in round 0, if the trainer describes them."""
    edits: tuple[Edit, ...] | None = Field(default=None, exclude_if=is_absent)
    """The edits of the job that hold from this round on."""
    fit: Fit | None = Field(default=None, exclude_if=is_absent)
    """If the algorithm fits a regression."""
    confounded: tuple[Line, ...] | None = Field(default=None, exclude_if=is_absent)
    """In round 1 of Newton, if it could be checked: how an intercept for each site would change the estimates."""
    conclusion: ShortText | None = Field(default=None, exclude_if=is_absent)
    """The algorithm's message, if it completes the job with this round."""
    results: tuple[Result, ...] | None = Field(default=None, exclude_if=is_absent)
    """What the algorithm reports."""
    is_zero_total: bool = Field(default=False, exclude_if=is_absent)
    """With secure sums and without noise: true if the updates add up to zero. No party tells that of its own."""
    overflow: Line | None = Field(default=None, exclude_if=is_absent)
    """A tensor of the model with a value that its type, float16, cannot hold."""
    cut: Cut | None = Field(default=None, exclude_if=is_absent)
    """With grids that the clients share: the largest cut of any tensor."""
    negative_variances: tuple[Line, ...] | None = Field(default=None, exclude_if=is_absent)
    """The first of the description's possible variances that the strategy has taken below zero."""
    spending: Spending | None = Field(default=None, exclude_if=is_absent)
    """With differential privacy: the most that any client has spent in this job, up to this round."""
    provenance: tuple[SurveyedProvenance, ...] | None = Field(default=None, exclude_if=is_absent)
    """In round 0: the data and code with which the sites have answered the survey."""
    discrepancies: dict[Line, tuple[int, ...]] | None = Field(default=None, exclude_if=is_absent)
    """For ``DataChanged``, ``CodeChanged`` and ``CodeDiffers``: the first 11 such clients, up to this round."""
    has_new_inputs: bool = Field(default=False, exclude_if=is_absent)
    """True if a contributor has other data or code than at its last contribution."""
    meanings: tuple[Witness, ...] | None = Field(default=None, exclude_if=is_absent)
    """The classes and bases of the contributors up to this round, which agree; equal ones are listed once."""
    lost_state: tuple[int, ...] | None = Field(default=None, exclude_if=is_absent)
    """In logs of releases up to 0.5: contributors that have trained without the state of their last contribution."""
    seal: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """With secure sums: digest of the parties and their inputs. Sites have it in their audit logs."""
    sums: NamedSums | None = Field(default=None, exclude_if=is_absent)
    """In a job on tables: the sums behind the metrics, such as `rows`, `loss` and `correct`."""


StateMark = tuple[RoundNumber, RoundNumber]
"""The round in which a client's state began, and the last that is known to have changed it."""


class Way(StrEnum):
    """Direction of a transfer, as the client sees it."""

    UP = "up"
    DOWN = "down"


class TransferView(Answer):
    """The last large download or upload of a client, or of a host under its first client."""

    client: ClientIndex
    way: Way
    done_bytes: int = Field(ge=0, le=MAX_SAFE_INTEGER)
    total_bytes: int = Field(ge=0, le=MAX_SAFE_INTEGER)
    """0 while it is unknown."""
    bytes_per_second: int = Field(ge=0, le=MAX_SAFE_INTEGER)
    """The mean since its first request; 0 while it is unknown."""
    retries: int = Field(ge=0, le=MAX_SAFE_INTEGER)
    stalled_since: datetime | None = None
    """Time of its last progress, once that is long ago. A finished download looks the same; only its client knows."""


class RoundView(Answer):
    """Answer of ``PUT`` and ``GET /v1/rounds/{r}``: progress of a round."""

    round: RoundNumber
    state: RoundState
    term: int
    attempt: int
    boot_id: str
    """Identity of this run of the aggregator; uploads must carry it."""
    reported: list[int] = Field(default_factory=list)
    failed: list[FailedClient] = Field(default_factory=list)
    refused: list[RefusedUpdate] = Field(default_factory=list)
    seconds_left: float | None = None
    """Until the deadline, while open."""
    storage: StorageProblem | None = None
    record: RoundRecord | None = None
    """Without epochs, and with the details of only as many clients as fit. The round log has the whole record."""
    replaced: list[ClientReplacements] = Field(default_factory=list)
    """Clients with requested replacements, by index."""
    replication: ReplicationView | None = None
    """While the commit or the evaluation waits for standbys."""
    standbys: list[StandbyView] = Field(default_factory=list)
    sum_rule: SumRule | None = Field(default=None, exclude_if=is_absent)
    """While open, if the round takes partial sums or is a secure sum."""
    roster: Roster | None = Field(default=None, exclude_if=is_absent)
    """The list of a secure sum's parties, while masking and unmasking."""
    lacks_inputs_of: tuple[ClientIndex, ...] | None = Field(default=None, exclude_if=is_absent)
    """While masking: the clients of the parties whose masked input has not arrived."""
    model_bytes: int | None = Field(default=None, ge=0, le=MAX_SAFE_INTEGER, exclude_if=is_absent)
    """In round 0, until it is committed: the size of the initial model, once its upload has begun."""
    transfers: tuple[TransferView, ...] | None = Field(default=None, max_length=MAX_TRANSFERS, exclude_if=is_absent)
    """Those of the first clients that the round waits for. Stalled uploads come before the others."""
    restarted: ClientIndex | None = Field(default=None, exclude_if=is_absent)
    """The party whose restart during the queries has ended the attempt. Nobody has failed, so another can follow."""
    held_for: tuple[ClientIndex, ...] | None = Field(default=None, exclude_if=is_absent)
    """The participants of an attempt that was opened as held, until it is released."""
    states: dict[ClientIndex, StateMark] = Field(default={})
    """Until the round is evaluated: the state that each client's last training has left, if it has one."""

    @property
    def is_held(self) -> bool:
        """True if the attempt cannot close yet."""
        return self.held_for is not None


class CheckpointInfo(Answer):
    """A committed model."""

    round: RoundNumber
    digest: Sha256Digest
    parent: Sha256Digest | None
    bytes: int


class Damage(Answer):
    """A newest checkpoint that is damaged or missing, and the intact one before it."""

    problem: str
    intact_round: int
    intact_file: str
    """Its absolute path at the aggregator."""


class AggregatorState(Answer):
    """Answer of ``GET /v1/state``."""

    version: str
    job_uid: str | None
    """``None`` before the first round."""
    term: int
    boot_id: str
    committed: CheckpointInfo | None
    """Last committed model, or on a standby the last copied one; ``None`` before round 0."""
    best: CheckpointInfo | None = None
    current: RoundView | None = None
    """The round that was opened or committed last."""
    replica: ReplicaView | None = None
    """Role of this aggregator, if there are several."""
    damage: Damage | None = Field(default=None, exclude_if=is_absent)
    """If it is set, the aggregator opens no round, and serves only the earlier models."""


class RoundLog(Answer):
    """Answer of ``GET /v1/rounds?since=``: records of rounds, oldest first."""

    rounds: list[RoundRecord]
    more: bool
    """True if more records follow; continue with ``since`` = last round + 1."""


class Leadership(Message):
    """Body of ``PUT /v1/leadership``: appoint the leader of a term. Idempotent.

    Without a leader it starts an election: an aggregator that accepts it no longer follows leaders of earlier terms.
    """

    job_uid: Name
    term: int = Field(ge=1)
    """A lower one than the last is refused with ``stale-term``. A term has at most one leader."""
    replicas: Annotated[tuple[Name, ...], Field(min_length=1, max_length=MAX_REPLICAS)]
    acknowledgement: Acknowledgement = Acknowledgement.MAJORITY
    leader: Name | None = None
    leader_boot_id: Name | None = None
    """Run of the leader's program; after a restart it must be appointed again."""
    leader_url: Url | None = None
    """Address of the leader for standbys."""
    committed: ModelReference | None = None
    """Last committed round in the job's status; ``None`` before round 0."""

    @model_validator(mode="after")
    def _consistent(self) -> "Leadership":
        if len(set(self.replicas)) != len(self.replicas):
            raise ValueError("replicas: a name is listed twice")
        are_set = [field is not None for field in (self.leader, self.leader_boot_id, self.leader_url)]
        if any(are_set) and not all(are_set):
            raise ValueError("leader, leaderBootId and leaderUrl must be set together")
        if self.leader is not None and self.leader not in self.replicas:
            raise ValueError("leader is not one of the replicas")
        return self


class Progress(Message):
    """Body of ``PUT /v1/replication/standbys/{name}?wait=``: acknowledge the data that a standby holds."""

    job_uid: Name
    term: int = Field(ge=1)
    boot_id: Name
    newest: Commit | None = None
    closed: int = Field(default=-1, ge=-1)
    """Last round in the standby's round log; -1 if there is none."""
    best: str | None = None


class Holdings(Answer):
    """Answer of ``PUT /v1/replication/standbys/{name}``: the leader's data, for the standby to copy."""

    term: int
    boot_id: str
    newest: Commit | None
    bytes: int = 0
    record: RoundRecord | None = None
    """Record of the newest commit, which may not be complete yet."""
    closed: int = -1
    """Last round in the leader's round log; -1 if there is none."""
    best: CheckpointInfo | None = None
    initial: CheckpointInfo | None = None
    kept: tuple[CheckpointInfo, ...] = ()
    members: tuple[KnownMember, ...] = ()


CHECKPOINT_FOLDER: Final = "checkpoints"
ROUND_LOG_NAME: Final = "rounds.jsonl"
"""One `fedjob_protocol.aggregator_api.RoundRecord` as JSON per line."""
FAILURE_LOG_NAME: Final = "failures.jsonl"
"""One `fedjob_protocol.aggregator_api.LoggedFailure` as JSON per line."""

# Keys in the metadata of a checkpoint.
ROUND_KEY: Final = "fedjob.round"
"""Round of the checkpoint, in decimal."""
PARENT_KEY: Final = "fedjob.parent"
"""Digest of the previous checkpoint; absent in round 0."""
STATE_KEY: Final = "fedjob.state"
"""Digest of the file with the strategy's state; absent if there is none."""
STATE_BYTES_KEY: Final = "fedjob.stateBytes"
"""Length of that file, in decimal."""
BASE_KEY: Final = "fedjob.base"
"""Digest of the model that the round started from, if not the previous checkpoint."""


def checkpoint_name(round_number: int) -> str:
    """Return the path of a round's checkpoint below the aggregator's folder."""
    return f"{CHECKPOINT_FOLDER}/round-{round_number:06d}.safetensors"


def state_name(round_number: int) -> str:
    """Return the path of a strategy's state after a round, below the aggregator's folder."""
    return f"{CHECKPOINT_FOLDER}/round-{round_number:06d}.state.safetensors"
