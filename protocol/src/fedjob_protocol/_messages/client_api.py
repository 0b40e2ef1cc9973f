"""Messages of the client's ``/v1`` API.

The operator posts a task, and polls its *view* by posting it again. A task is identified by job, round, base model and
settings, and not by its destination. So after a failed attempt, a client uploads again without training again.

In `Meaning`, the base is a frozen pretrained model, and not the committed model that a task starts from. The last four
classes, from `SurveyedClient` on, only count examples, and are not part of the survey of tables.
"""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from fedjob_protocol._numerics.sums import NamedSums
from fedjob_protocol._privacy.secure_api import Identity
from fedjob_protocol._privacy.settings import MAX_PARTIES
from fedjob_protocol._records.local_baseline import Baseline
from fedjob_protocol._records.model_signature import Meaning
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._tables.csv_columns import CsvColumns, Names
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES, LabelCounts, ModelReference
from fedjob_protocol.config import DataConfig
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import (
    Answer,
    ClientIndex,
    Line,
    Message,
    Name,
    RoundNumber,
    Sha256Digest,
    ShortText,
    Url,
    is_absent,
)


class Destination(Message):
    """Target of a task's result; a client does not train again when it changes."""

    term: int = Field(ge=1)
    attempt: int = Field(ge=1)
    boot_id: Name
    upload_url: Url
    failure_url: Url
    deadline_seconds: float = Field(gt=0, le=31_536_000)
    """Seconds from now until the aggregator must have accepted the upload."""


class ModelOrigin(Message):
    """Location of a model."""

    round: RoundNumber | None = None
    """The round that committed it, if known."""
    digest: Sha256Digest | None = None
    """``None`` if only the aggregator has read it."""
    model_url: Url
    token: Annotated[str, Field(min_length=1, max_length=253, pattern=r"^[\x21-\x7e]+$")] | None = Field(
        default=None, repr=False
    )
    """Credential for this one model; ``None``: the client's own, which another job's aggregator must not see."""
    authority: Annotated[str, Field(min_length=1, max_length=2048)] | None = Field(default=None, exclude_if=is_absent)
    """Certificate of the other job's authority, on a cluster."""
    max_model_bytes: int = Field(default=DEFAULT_MAX_MODEL_BYTES, ge=1)


class TrainTask(Message):
    """One client's part of the `StepTask` of a round, with its own seed in the config."""

    config: TrainingConfig
    columns: Names | None = None
    must_read: tuple[Name, ...] = ()
    edited: tuple[Name, ...] = ()
    best_round: RoundNumber | None = None
    last_round: RoundNumber | None = None


class Dismissal(Message):
    """Body of ``POST /v1/dismissal`` on a client: the job is finished or continues without it."""

    job_uid: Name
    reason: Name
    """``LateJoiner``, or the phase of the finished job: ``Complete`` or ``Failed``."""
    message: ShortText
    model: ModelOrigin | None = None
    """The final model, for members, which can predict with it."""
    stays: bool = False
    """True if a pod only deletes its unmasked update, and does not exit."""


class TaskState(StrEnum):
    """Progress of a client's task."""

    FETCHING = "Fetching"
    TRAINING = "Training"
    UPLOADING = "Uploading"
    REPORTED = "Reported"
    """The aggregator accepted the update."""
    FAILED = "Failed"


class EvaluationState(StrEnum):
    """The outcome of an evaluation."""

    DONE = "Done"
    FAILED = "Failed"


NON_FINITE_METRICS = "left out because they are not finite: "
"""Prefix of `EvaluationView.message` and `RoundRecord.evaluation_problem` before the names of omitted metrics."""


def non_finite_metrics(problem: str | None) -> list[str]:
    """Return the names of the metrics that an evaluation problem reports as not finite."""
    if problem is None or not problem.startswith(NON_FINITE_METRICS):
        return []
    return problem.removeprefix(NON_FINITE_METRICS).split(", ")


class EvaluationView(Answer):
    """One client's evaluation of a model."""

    base: ModelReference
    state: EvaluationState
    metrics: dict[Line, float] = Field(default_factory=dict)
    examples: int | None = None
    seconds: float | None = None
    reason: Line | None = None
    message: Line | None = None
    """Error, or the names of metrics that are not finite."""
    sums: NamedSums | None = Field(default=None, exclude_if=is_absent)
    """Sums for metrics over the examples of all clients, such as `rows`, `loss` and `correct`."""
    meaning: Meaning | None = Field(default=None, exclude_if=is_absent)
    """The classes of the held-out examples, and the base."""
    provenance: Provenance | None = Field(default=None, exclude_if=is_absent)
    """The fingerprint of the trainer's code; from the evaluator, also that of its files."""
    baseline: Baseline | None = Field(default=None, exclude_if=is_absent)
    """With ``training.localBaseline``: the comparison with the model that the client has trained alone."""


class NeededPeers(Answer):
    """The parties without which a site's policy refuses a secure sum."""

    identities: tuple[Identity, ...] = Field(max_length=MAX_PARTIES)
    """The public keys that the policy lists."""
    least: int
    """The fewest of them that a sum must have."""


class ClientInfo(Answer):
    """Answer of ``GET /v1/info``."""

    job_uid: str | None
    role: Line
    index: int
    name: Line
    backend: Literal["cpu", "gpu"]
    examples: int | None = None
    """Number of training examples; the median over the clients limits the weight of updates."""
    labels: LabelCounts | None = None
    """Training examples of each class, if the clients share one data set; absent for a client's own data."""
    rows_digest: Line | None = Field(default=None, exclude_if=is_absent)
    """Equal for clients with identical training data; absent for members and with differential privacy."""
    has_table: bool = Field(default=False, exclude_if=is_absent)
    """True if the client needs a survey before it can train."""
    columns: CsvColumns | None = Field(default=None, exclude_if=is_absent)
    """For ``csv``: the columns of its file. Only a client that tells them gets tasks with an order."""
    meaning: Meaning | None = Field(default=None, exclude_if=is_absent)
    """The client's classes and base model, as far as they are known before its first step."""
    idle_gpus: Line | None = Field(default=None, exclude_if=is_absent)
    """If it leaves some of several requested GPUs idle: how many it uses, and the remedy."""
    is_backend_unknown: bool = Field(default=False, exclude_if=is_absent)
    """True if `backend` is ``cpu`` only because the trainer does not say where it computes."""
    identity: Identity | None = Field(default=None, exclude_if=is_absent)
    """The client's public key, in a job with secure sums."""
    takes_guests: bool = Field(default=False, exclude_if=is_absent)
    """True for a host that can train the clients of other hosts of its group."""
    has_pulse: bool = Field(default=False, exclude_if=is_absent)
    """True if it sends a sign of life that a busy trainer does not hold up."""
    needed_peers: NeededPeers | None = Field(default=None, exclude_if=is_absent)
    """At a site whose policy requires secure aggregation."""
    is_fetching: bool = Field(default=False, exclude_if=is_absent)
    """In the answer to a dismissal: true while the final model is still arriving. Post the dismissal again."""


class SurveyedClient(Message):
    """One client and its data."""

    index: ClientIndex
    name: Name
    data: DataConfig


class SurveyRequest(Message):
    """Clients whose data to count."""

    seed: Annotated[int, Field(ge=0, le=2**63 - 1)]
    clients: tuple[SurveyedClient, ...]
    model: Name | None = None
    """The built-in model, which decides whether the labels of a table are classes."""


class ClientShare(Answer):
    """Size of one client's data."""

    index: ClientIndex
    name: Name
    examples: int
    labels: tuple[int, ...] | None
    """Training examples of each class, from class 0; absent for regression."""


class Survey(Answer):
    """Size of every client's data, in the order of the request."""

    clients: tuple[ClientShare, ...]
