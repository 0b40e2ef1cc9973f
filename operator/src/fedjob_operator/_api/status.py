"""The status of a FederatedJob, written by the operator or `fedjob run`.

Models are frozen: use `status.model_copy(update={…})` with snake_case names. It does not validate, so pass tuples
instead of lists, and times in UTC.
"""

from typing import Annotated

from pydantic import AfterValidator, Field

from fedjob_operator._api.accepted_spec import checked_record
from fedjob_operator._api.giving_way import GivingWay
from fedjob_operator._api.kept_models import KeptModels
from fedjob_operator._api.packed_status import MAX_PACKED
from fedjob_operator._api.status_edits import Restart
from fedjob_operator._api.status_models import (
    BaselineStatus,
    BestModel,
    Choice,
    CommittedModel,
    Divergence,
    KeptVolume,
    Metric,
    ModelSize,
    Origin,
    Recovery,
    ResultsStatus,
    Serving,
    TrainingEnd,
)
from fedjob_operator._api.status_pods import (
    MAX_ENDED_PODS,
    MAX_STOPPED_PODS,
    AggregatorStatus,
    Clients,
    CodeStatus,
    Correction,
    EndedPod,
    Gpus,
    HalfPlaced,
    Images,
    LayoutEntry,
    PodTally,
    Startup,
    StoppedPod,
)
from fedjob_operator._api.status_rounds import (
    MAX_PARTICIPATION,
    MAX_RECENT_ROUNDS,
    CurrentRound,
    PrivacyStatus,
    RecentRound,
    Rounds,
    SecureSum,
    Utilization,
)
from fedjob_operator._api.status_sites import ColumnsStatus, JobFederation, SurveyStatus
from fedjob_operator._api.types import (
    MAX_CLIENTS,
    MAX_GROUPS,
    ConditionStatus,
    Counter,
    Digest,
    IntentState,
    Phase,
    RoundNumber,
    Text,
    Time,
)
from fedjob_protocol._records.edits import MAX_EDITS, Edit
from fedjob_protocol.wire import MAX_METRICS, Answer, Identifier, is_absent

MAX_WARNINGS = 48
_SpecRecord = Annotated[str, Field(max_length=1 << 20), AfterValidator(checked_record)]


class JobWarning(Answer):
    """A way in which the result differs from what the manifest suggests."""

    reason: Text
    """The name of the warning, such as NoExamples. The reference of warnings lists all."""
    round: RoundNumber
    """The first round in which the warning applied."""
    message: Text
    """Description of the problem, with the setting that causes it or the remedy."""


class Summary(Answer):
    """Columns of `kubectl get`."""

    rounds: Text = ""
    """Committed and total rounds, such as 4/10."""
    clients: Text = ""
    """Ready and desired clients, such as 20/20."""
    metric: Text = ""
    """The objective's metric, such as accuracy 0.9120."""
    gpus: Text = ""
    """Held and requested GPUs, such as 20/20."""
    waiting: Text | None = None
    """The sites of a federation that do not train, and what each waits for, such as `north: GPU`."""
    warnings: Text | None = None
    """The names of the job's warnings. `Data` stands for those about the clients' files."""


class Condition(Answer):
    """One aspect of the job's state, as in metav1.Condition."""

    type: Identifier
    """Accepted, ClientsReady, AggregatorReady, Progressing, Suspended, Complete, Failed or GpusUsed."""
    status: ConditionStatus
    """True, False or Unknown."""
    reason: Text
    """Machine-readable reason in CamelCase."""
    message: str = Field(default="", max_length=32_768)
    """Human-readable explanation."""
    observed_generation: Counter | None = None
    """metadata.generation that the condition was set for."""
    last_transition_time: Time
    """Time of the last change of the status."""


class FederatedJobStatus(Answer):
    """Observed state of the job."""

    observed_generation: Counter | None = None
    """metadata.generation that this status describes."""
    phase: Phase = Phase.PENDING
    """Summary of the conditions in one word."""
    reason: Text | None = None
    """Reason of the condition that explains the phase."""
    message: str | None = Field(default=None, max_length=32_768)
    """Message of the condition that explains the phase."""
    term: Counter = 0
    """A counter that increases each time an operator takes over the job. Requests with an older term are refused."""
    rounds: Rounds = Rounds()
    """Number of rounds."""
    current_round: CurrentRound | None = None
    """The current round."""
    failed_round: CurrentRound | None = None
    """The round in which the job has failed. It is repeated if the job goes on."""
    extended_after: RoundNumber | None = None
    """The round after which the job was last complete, if it has gone on since."""
    failed_attempts: Counter = 0
    """Failed attempts at the current round, which maxAttempts limits."""
    clients: Clients = Clients()
    """State of the clients."""
    ended_pods: tuple[EndedPod, ...] | None = Field(default=None, max_length=MAX_ENDED_PODS)
    """Failed pods that are deleted to free their resources. They count like failed pods that are kept."""
    stopped_pods: tuple[StoppedPod, ...] | None = Field(default=None, max_length=MAX_STOPPED_PODS, exclude_if=is_absent)
    """The last 5 pods that have failed, or that were stopped or refused, oldest first."""
    half_placed: tuple[HalfPlaced, ...] | None = Field(default=None, max_length=MAX_CLIENTS, exclude_if=is_absent)
    """Clients with several nodes that have released their pods, until all their new ones are scheduled."""
    pod_tallies: tuple[PodTally, ...] | None = Field(default=None, max_length=MAX_CLIENTS + 8, exclude_if=is_absent)
    """Counts of failures for programs that have lost pods to the cluster, or have recovered from failures."""
    accepted_by: Text | None = None
    """The release whose defaults the job has; absent for releases up to 0.5."""
    accepted_spec: _SpecRecord | None = Field(default=None, exclude_if=is_absent)
    """On a cluster: the spec that the operator has accepted, with the allowed changes since then, as JSON text. Pods,
    reports and model cards follow it; other edits of `spec` have no effect."""
    layout: tuple[LayoutEntry, ...] = Field(default=(), max_length=MAX_GROUPS)
    """Client indices of the groups. They never change; added clients get further entries."""
    federation: JobFederation | None = Field(default=None, exclude_if=is_absent)
    """With `external.federation`: the sites, and whether each has approved the job."""
    startup: Startup | None = None
    """The current attempt to start the job; unset once the first round is open."""
    gpus: Gpus | None = None
    """Number of GPUs; unset if none are requested."""
    giving_way: GivingWay | None = Field(default=None, exclude_if=is_absent)
    """Set once the job has taken part in a trial, in which jobs that lack GPUs give way to one of them."""
    utilization: Utilization | None = Field(default=None, exclude_if=is_absent)
    """The share of the clients' time that went into training, and the largest cause of waiting."""
    participation: str | None = Field(default=None, max_length=MAX_PARTICIPATION, exclude_if=is_absent)
    """Each client's selections and misses, compressed, for the warning RarelyCounted."""
    summary: Summary | None = None
    """Columns of `kubectl get`."""
    metrics: tuple[Metric, ...] = Field(default=(), max_length=MAX_METRICS)
    """Metrics of the newest evaluated model."""
    initial_metrics: tuple[Metric, ...] | None = Field(default=None, max_length=MAX_METRICS, exclude_if=is_absent)
    """Metrics of round 0, the initial model, if it was evaluated."""
    recent_rounds: tuple[RecentRound, ...] = Field(default=(), max_length=MAX_RECENT_ROUNDS)
    """The last 10 committed rounds, oldest first. The aggregator's round log has all."""
    warnings: tuple[JobWarning, ...] | None = Field(default=None, max_length=MAX_WARNINGS)
    """Warnings about the result: one of each kind, and those of a study."""
    local_baseline: BaselineStatus | None = Field(default=None, exclude_if=is_absent)
    """With `training.localBaseline`: whether federating has helped."""
    best: BestModel | None = None
    """The best model by the objective. Without one, that with the lowest loss, which is kept but not the result."""
    choice: Choice | None = Field(default=None, exclude_if=is_absent)
    """The rounds among which the best model is chosen."""
    last_improvement: BestModel | None = None
    """The last model that improved by more than stop.minDelta; stop.patienceRounds count from there."""
    divergence: Divergence | None = None
    """State of the detection of divergence; unset before the first loss."""
    model: CommittedModel | None = None
    """The newest committed model."""
    kept_models: KeptModels | None = Field(default=None, exclude_if=is_absent)
    """The models that `aggregator.storage.keepEveryRounds` has kept, as `ROUND=DIGEST`, separated by spaces."""
    model_size: ModelSize | None = Field(default=None, exclude_if=is_absent)
    """The size of the model, once it is known."""
    volume: KeptVolume | None = None
    """The volume of an earlier job, if this one continues it."""
    origin: Origin | None = None
    """With `model.initFrom.federatedJob`: the checkpoint of the other job."""
    initial_digest: Digest | None = None
    """With `model.initFrom`: the digest of round 0, which enters the seeds of all rounds."""
    survey: SurveyStatus | None = None
    """The survey, in which the sites summarise their tables, images or texts before round 1; unset for other data."""
    columns: ColumnsStatus | None = None
    """The columns of the dataset `csv`; unset for other data."""
    keeps_sealed_updates: bool | None = None
    """Of a masked job of releases up to 0.5: true if its clients have claims. It stays while the job is held."""
    secure_sum: SecureSum | None = None
    """The current sum of secure aggregation; unset without `privacy.secureAggregation`."""
    privacy: PrivacyStatus | None = None
    """The budget of differential privacy; unset without it."""
    results: ResultsStatus | None = Field(default=None, exclude_if=is_absent)
    """With `spec.results`: the folder of the results, and whether they are written."""
    serving: Serving | None = None
    """The model servers; unset if none were requested."""
    aggregator: AggregatorStatus | None = None
    """State of the aggregators."""
    images: Images | None = None
    """Images that are fixed when the job is accepted."""
    code: CodeStatus | None = Field(default=None, exclude_if=is_absent)
    """With `spec.code`: whether the code is prepared, its bundle, and the lock of its packages."""
    correction: Correction | None = Field(default=None, exclude_if=is_absent)
    """The last replacement of all pods after an edit."""
    restart: Restart | None = Field(default=None, exclude_if=is_absent)
    """Set if the job has started over, since it was corrected before round 1 was committed."""
    is_uncorrectable: bool | None = None
    """True if the job has no round 1 yet, but cannot start over: it has sealed a masked sum, or has a result."""
    edits: tuple[Edit, ...] | None = Field(default=None, max_length=MAX_EDITS, exclude_if=is_absent)
    """The latest edits between rounds, oldest first. The aggregator's round log has all."""
    key_id: Text | None = None
    """Fingerprint of the key that the credentials of the job's pods are derived from."""
    conditions: tuple[Condition, ...] = Field(default=(), max_length=16)
    """Conditions, one per type."""
    start_time: Time | None = None
    """Time at which the first round was opened."""
    released_at: Time | None = None
    """Last time at which the job had no pods. Pods that failed before are only kept for their logs."""
    suspended_seconds: Counter = 0
    """Seconds that the job was suspended or waited for a federation, which extend activeDeadlineSeconds."""
    completion_time: Time | None = None
    """Time at which the job became Complete or Failed."""
    packed: str | None = Field(default=None, max_length=MAX_PACKED, exclude_if=is_absent)
    """On a cluster: the operator's bookkeeping and the details of rounds, as JSON in gzip and base64.
    `fedjob describe -o json` prints the status with these fields in their places."""

    @property
    def recovery(self) -> Recovery | None:
        """The round that began from the best model after a divergence, if any."""
        return self.divergence.recovery if self.divergence else None

    @property
    def best_by_objective(self) -> BestModel | None:
        """The best model, unless it is only kept for its loss."""
        basis = self.choice.basis if self.choice else None
        return None if basis and basis.mode is None else self.best

    def condition(self, kind: str) -> Condition | None:
        """Return the condition of a type, if there is one."""
        return next((item for item in self.conditions if item.type == kind), None)

    def holds(self, kind: str) -> bool:
        """Return whether the condition of a type is True."""
        condition = self.condition(kind)
        return condition is not None and condition.status is ConditionStatus.TRUE


def has_reached_round_1(status: FederatedJobStatus) -> bool:
    """Return whether the status has had the intent of round 1, which need not be open yet."""
    return status.rounds.committed > 0 or (status.current_round is not None and status.current_round.number > 0)


def has_opened_round_1(status: FederatedJobStatus) -> bool:
    """Return whether clients may be training, or have trained."""
    current = status.current_round
    is_open = current is not None and current.number > 0 and current.state is not IntentState.PROVISIONING
    return is_open or status.rounds.committed > 0


def resulting_metrics(status: FederatedJobStatus) -> tuple[Metric, ...]:
    """Return the metrics of the job's result, or while it trains, those of the last evaluation."""
    best = status.best_by_objective
    of_best = best.metrics if best and status.completion_time else None
    return of_best or status.metrics


def training_end(status: FederatedJobStatus) -> TrainingEnd | None:
    """Return how the training has ended, if the job only waits for its results to be written."""
    return status.results.training_end if status.results else None


def has_ended(status: FederatedJobStatus) -> bool:
    """Return whether the job is finished, or only waits for its results to be written."""
    return status.phase in (Phase.COMPLETE, Phase.FAILED) or training_end(status) is not None
