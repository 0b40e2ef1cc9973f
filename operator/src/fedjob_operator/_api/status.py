"""The status of a FederatedJob, written by the operator or `fedjob run`.

Models are frozen: use `status.model_copy(update={…})` with snake_case names. It does not validate, so pass tuples
instead of lists, and times in UTC.
"""

from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from fedjob_operator._api.accepted_spec import checked_record
from fedjob_operator._api.giving_way import GivingWay
from fedjob_operator._api.guests import Guests
from fedjob_operator._api.silence import SilentClient
from fedjob_operator._api.types import (
    MAX_CLIENTS,
    MAX_GROUPS,
    MAX_ROUNDS,
    Bool,
    ConditionStatus,
    Counter,
    Digest,
    Index,
    IntentState,
    Label,
    MetricName,
    NumClients,
    Phase,
    ResultsState,
    RoundNumber,
    Text,
    Time,
)
from fedjob_operator._api.utilization import MAX_PARTICIPATION, Utilization
from fedjob_protocol._federation.names import MAX_SITES
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._tables.csv_columns import CsvColumns
from fedjob_protocol._user_code.packages.lock import MAX_LOCK
from fedjob_protocol.wire import MAX_METRICS, Amount, Answer, Identifier, Number, Path, Whole, is_absent

MAX_RECENT_ROUNDS = 10
"""Maximum number of rows of `status.recentRounds`."""
MAX_CONTRIBUTORS = 1000
"""Maximum number of contributors in a row of `status.recentRounds`, so that the object stays small."""
MAX_RESTARTED = 1000
MAX_WARNINGS = 48
MAX_ENDED_PODS = 1000
MAX_STOPPED_PODS = 5
MAX_RESULTS_ORDINAL = 999_999
MAX_LOG = 16_384
"""Longest log in `status.endedPods`, in characters."""
MAX_JUDGEMENTS = 10
"""Maximum number of judgements in a row of `status.recentRounds`."""
MAX_PROGRESS_CLIENTS = 32
"""Maximum number of clients in `status.currentRound.progress`."""
_SpecRecord = Annotated[str, Field(max_length=1 << 20), AfterValidator(checked_record)]


class Metric(Answer):
    """One metric of a model."""

    name: MetricName
    """Name, such as accuracy."""
    value: Number
    """Value, which is finite."""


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


class RoundProgress(Answer):
    """The participants of a long round that have not reported yet."""

    observed_at: Time
    """Time of the figures. They are renewed at most every 30 seconds."""
    clients: tuple[ClientProgress, ...] = Field(default=(), max_length=MAX_PROGRESS_CLIENTS)
    """The first 32 of them, by index. Of the clients that share a pod, only the one that is training."""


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
    turns: Turns | None = None
    """With clientPods PerRound: the progress of the survey, or of the evaluation by clients."""
    progress: RoundProgress | None = Field(default=None, exclude_if=is_absent)
    """Each client's device, step and loss, once the attempt has lasted 30 seconds."""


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


class JobWarning(Answer):
    """A way in which the result differs from what the manifest suggests."""

    reason: Text
    """The name of the warning, such as NoExamples. The reference of warnings lists all."""
    round: RoundNumber
    """The first round in which the warning applied."""
    message: Text
    """Description of the problem, with the setting that causes it or the remedy."""


class ReplacedClient(Answer):
    """A client whose running pod was replaced, such as by `DELETE /v1/clients/{client}`."""

    index: Index
    """Index of the client."""
    generation: Counter
    """Number of requested replacements."""
    first_ordinal: Counter
    """Lowest ordinal, the last number of a pod's name, that counts; earlier pods are deleted."""


class EndedPod(Answer):
    """A failed pod that is deleted because a container in it kept running."""

    role: Literal["client", "evaluator"]
    """Role of the pod."""
    index: Index
    """Index of the client; 0 for the evaluator."""
    ordinal: Annotated[int, Whole(0, 1_000_000)]
    """Last number of the pod's name."""
    uid: Text
    """Unique id of the program that ran in the pod."""
    ended_at: Time
    """Time of the failure."""
    reason: Text
    """Machine-readable reason in CamelCase."""
    message: Text
    """Human-readable explanation."""
    container: Text | None = None
    """Name of the sidecar that failed; unset if the client did."""
    log: str | None = Field(default=None, max_length=MAX_LOG)
    """End of the failed container's log; only for the three latest failed pods."""


class StoppedPod(Answer):
    """A pod that Kubernetes has stopped or refused."""

    role: Literal["aggregator", "client", "evaluator"]
    """Role of the pod."""
    index: Index
    """Index of the client or the aggregator; 0 for the evaluator."""
    ordinal: Annotated[int, Whole(0, 1_000_000)]
    """Last number of the pod's name."""
    stopped_at: Time
    """Time of the stop."""
    reason: Text
    """Machine-readable reason in CamelCase."""
    message: Text
    """Human-readable explanation."""
    is_failure: Bool
    """True if the pod was at fault, for example by exceeding its limits; false if its node or the cluster was."""


class PodTally(Answer):
    """The failures and disruptions of some programs' pods. Without an entry, each earlier pod counts as a failure."""

    role: Literal["aggregator", "client", "evaluator"]
    """Role of the pods."""
    indices: tuple[Index, ...] = Field(max_length=MAX_CLIENTS)
    """Indices of the programs that have this tally, ascending."""
    ordinal: Annotated[int, Whole(0, 1_000_001)] | None = None
    """Lowest ordinal, the last number of a pod's name, that the tally does not cover."""
    failures: Annotated[int, Whole(0, 1_000_001)] | None = None
    """Number of pods below that ordinal that count towards backoffLimit."""
    disruptions: Annotated[int, Whole(0, 1000)] | None = None
    """Number of pods in a row that the cluster has ended. The pause before the next pod grows with it."""
    disrupted_at: Time | None = None
    """Time of the last disruption; unset once a new pod is ready at the start of an attempt."""
    disrupted_pod: Text | None = None
    """End of that pod's unique id."""
    is_unused: Bool | None = None
    """True if nodes have refused all pods below that ordinal, so that the program has never run."""


class Clients(Answer):
    """State of the clients."""

    desired: NumClients = 0
    """Number of clients in the spec."""
    ready: NumClients = 0
    """Number of clients that are ready to train."""
    lost: NumClients = 0
    """Number of lost clients, whose pods failed more often than backoffLimit."""
    lost_indices: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the lost clients, ascending. They are not selected."""
    late_indices: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """With lateJoiners Refuse: indices of the clients that were not ready at the start, ascending. They have no pods
    and are not selected."""
    replaced: tuple[ReplacedClient, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Clients whose running pods were replaced, by index."""
    overdue: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of clients that missed the last deadline. After two in a row, a client is replaced."""
    silent: tuple[SilentClient, ...] | None = Field(default=None, max_length=MAX_CLIENTS, exclude_if=is_absent)
    """Clients that give no sign of life, by index."""


class LayoutEntry(Answer):
    """Client indices of a group, fixed when the job is accepted."""

    group: Label
    """Name of the group."""
    first: Index
    """Index of its first client."""
    count: NumClients
    """Number of indices reserved for the group."""


class Startup(Answer):
    """The current attempt to start the job."""

    attempt: Amount = 1
    """Number of the attempt."""
    began_at: Time
    """Start of the attempt; startupDeadlineSeconds count from here."""
    retry_at: Time | None = None
    """Start of the next attempt; set after an attempt took too long."""


class Gpus(Answer):
    """Number of GPUs."""

    requested: Counter = 0
    """Requested GPUs; with clientPods PerRound, of the pods that are needed now."""
    held: Counter = 0
    """GPUs of scheduled pods."""
    waiting: Counter = 0
    """GPUs of pods that are not scheduled yet."""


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


class BaselineStatus(Answer):
    """Comparison of the federated model with each client's locally trained model, on that client's held-out data."""

    round: RoundNumber
    """The last evaluated round."""
    federated_better: Counter = 0
    """Clients at which the federated model is clearly better."""
    alone_better: Counter = 0
    """Clients at which their own model is clearly better."""
    undecided: Counter = 0
    """The other clients that have evaluated."""
    restarted: tuple[Index, ...] = Field(default=(), max_length=MAX_RESTARTED)
    """Clients that have lost their own model, and so are not compared."""
    message: Text
    """The result in words. `fedjob report` has the figures."""


class BestModel(Answer):
    """The best model by the objective."""

    round: RoundNumber
    """Round of the model."""
    value: Number
    """Value of the objective's metric."""
    examples: Counter | None = None
    """The examples behind the value, if some clients may be missing. A round with more replaces this one."""
    metrics: tuple[Metric, ...] | None = Field(default=None, max_length=MAX_METRICS)
    """All metrics of the best model."""
    digest: Digest
    """Digest of its checkpoint."""


class CommittedModel(Answer):
    """A committed model."""

    round: RoundNumber
    """Round of the model."""
    digest: Digest
    """Digest of its checkpoint."""
    path: Path | None = None
    """Path of the checkpoint on the aggregator's volume, or in the folder of `fedjob run`."""


class ModelSize(Answer):
    """The size of a model, from which the needs for disk and memory follow."""

    bytes: Counter
    """Size of a checkpoint, which has 4 bytes for each parameter."""
    has_halves: Bool = False
    """True if clients may hold and transfer tensors in 16 bits."""


class Origin(Answer):
    """The checkpoint of another job that this one begins with, written before it is used."""

    job: Label
    """Name of the other job."""
    uid: Text
    """Unique id of the other job, so that a recreated job is not mistaken for it."""
    round: RoundNumber
    """Round of the model in the other job."""
    digest: Digest
    """Digest of the checkpoint."""
    path: Path | None = None
    """Path of the checkpoint if it is on the same machine; otherwise the other job's aggregator serves it."""
    columns: CsvColumns | None = None
    """The columns of that model, for the dataset `csv`."""


class Recovery(Answer):
    """The round that began from the best model after a divergence; there is at most one."""

    round: RoundNumber
    """Number of the round."""
    base: CommittedModel
    """The best model at that time."""
    learning_rate_factor: Number = 0.5
    """Factor of `training.learningRate` from this round on."""


class Divergence(Answer):
    """State of the detection of divergence."""

    metric: Text | None = None
    """Name of the loss that is watched."""
    first_loss: Number | None = None
    """Its first value."""
    last_loss: Number | None = None
    """Its newest value, if that is finite."""
    lowest_loss: Number | None = None
    """Lowest loss so far."""
    rounds: NumClients = 0
    """Losses in a row that were too high. Three are a divergence."""
    recovery: Recovery | None = None
    """The round that began from the best model, if any."""


class KeptVolume(Answer):
    """The volume of an earlier job, which this one continues."""

    claims: tuple[Text, ...] = Field(min_length=1, max_length=7)
    """PersistentVolumeClaim of each aggregator."""
    job: Label
    """Name of the first job on the volume."""
    job_uid: Identifier
    """Unique id of that job."""
    round: RoundNumber | None = None
    """Last round that was found on the volume; absent until the round log has been read."""
    recovery: Recovery | None = None
    """The earlier job's recovery from a divergence."""


class SurveyStatus(Answer):
    """The survey of the clients' data before round 1. The round log has the whole result in the record of round 0."""

    clients: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the clients that are asked, ascending."""
    digest: Digest | None = None
    """Digest of the result; unset until all have answered."""
    notes: tuple[Text, ...] = Field(default=(), max_length=40)
    """Guesses about the files, and what is left out."""
    warnings: tuple[Text, ...] = Field(default=(), max_length=40)
    """Differences between the sites that may be mistakes."""
    data_set: Text | None = None
    """`images` or `texts`; unset for tables."""
    classes: Counter | None = None
    """For images and texts with a label: the number of classes."""
    class_names: dict[str, Text] | None = None
    """For images and texts: the sites' spelling of each class that differs from its key, for the model servers."""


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


class ColumnsStatus(Answer):
    """The columns of the dataset `csv`, fixed when the job starts."""

    source: Text
    """The client whose order of columns the model uses."""
    model: CsvColumns
    """The columns of the model."""
    notes: tuple[Text, ...] = Field(default=(), max_length=20)
    """Guesses about the files."""
    warnings: tuple[Text, ...] = Field(default=(), max_length=20)
    """Files that could not be matched by name."""


class SiteVerdict(Answer):
    """A site of the job's federation."""

    name: Label
    """Name of the site."""
    verdict: Text | None = None
    """NotJoined, Unanswered, AwaitingApproval, AwaitingKeys, Approved, Rejected (by a person), Refused (by its policy)
    or Removed."""
    message: Text | None = None
    """The site's reason for a rejection or a refusal; only for the first 10 sites."""
    waits_for: Text | None = None
    """Why the site does not train: Joining, Connection, Answer, Approval, Keys, Policy or OtherJobs; for its training
    pod: Queue, Gpu, Node, Image, Start, or Pod for any other cause."""


class JobFederation(Answer):
    """The job's part in a federation."""

    name: Label
    """Name of the federation."""
    sites: tuple[SiteVerdict, ...] = Field(min_length=1, max_length=MAX_SITES)
    """The sites in the order of their indices, fixed when the job is accepted."""
    analysis: Digest | None = None
    """Digest of the analysis that the sites approve, written before it is announced."""
    keys: Digest | None = None
    """Digest of the list of the sites' keys."""
    code: Digest | None = None
    """Digest of the code in the analysis."""
    init_from: Digest | None = None
    """Digest of the initial model in the analysis."""
    approved_rounds: RoundNumber | None = None
    """Most rounds that the sites have approved. Up to this, `spec.rounds` needs no new approval."""
    admitted_at: Time | None = None
    """Time at which the hub admitted this analysis; unset while it does not."""
    waiting_since: Time | None = None
    """Set while a job that has started waits for sites. This uses no attempts, and extends activeDeadlineSeconds."""
    held_up_since: Time | None = None
    """The same while the round or its evaluation needs a site whose training pod waits. The other sites work on."""
    continued_at: Time | None = None
    """End of the last such wait. Time limits count from here at the earliest."""
    has_report: Bool | None = None
    """For a complete job: true once the hub has the report, false if it cannot be built."""
    is_published: Bool | None = None
    """True once the hub knows the end of the job, and has the model of a complete one; false if it never will."""
    message: Text | None = None
    """For a finished job: why the sites lack results."""

    @property
    def is_waiting(self) -> bool:
        """True while the job waits for sites, or for their training pods."""
        return self.waiting_since is not None or self.held_up_since is not None

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the sites."""
        return tuple(site.name for site in self.sites)


class Serving(Answer):
    """The model servers of a complete job."""

    replicas: Annotated[int, Whole(0, 100)]
    """Requested number of model servers."""
    service: Text
    """Name of the Service and the Deployment."""
    model: CommittedModel
    """The served model: the best, or without an objective the newest."""


class TrainingEnd(Answer):
    """The end of a training whose results are not written yet."""

    reason: Text
    """Reason with which the job will be Complete."""
    message: Text
    """Message with which the job will be Complete."""
    ended_at: Time
    """Time at which the training ended."""


class ResultsStatus(Answer):
    """The folder of the job's results, and the progress of writing them."""

    state: ResultsState
    """Checking (a pod tests the destination), Pending (the training has not ended), Writing or Written."""
    url: Path | None = None
    """The job's folder in the object store."""
    claim_name: Text | None = None
    """The PersistentVolumeClaim."""
    path: Path | None = None
    """The job's folder on that claim."""
    spec_digest: Digest
    """Digest of the `spec.results` that this status describes."""
    ordinal: Annotated[int, Whole(0, MAX_RESULTS_ORDINAL)] = 0
    """Last number of the name of the pod that checks or writes. No other pod counts."""
    failures: Counter = 0
    """Number of pods in a row that have failed."""
    problem: Text | None = None
    """Cause of the last of these failures."""
    retry_at: Time | None = None
    """Earliest start of the next pod."""
    training_end: TrainingEnd | None = None
    """While Writing: how the training has ended."""


class StandbyStatus(Answer):
    """A standby, as reported by the leader."""

    name: Text
    """Name, such as aggregator-1."""
    committed: Annotated[int, Whole(-1, MAX_ROUNDS)] = -1
    """Newest round that it holds; -1 if there is none."""
    silent_since: Time | None = None
    """Time of the last heartbeat, if that is too long ago."""


class AggregatorStatus(Answer):
    """State of the aggregators."""

    leader: Text | None = None
    """Name of the leading aggregator's pod."""
    uid: Text | None = None
    """Identity of the leader's running program."""
    boot_id: Text | None = None
    """With standbys: boot id of the leader elected in this term; unset during an election."""
    replicas: Annotated[int, Whole(0, 7)] = 0
    """Number of ready aggregators."""
    standbys: tuple[StandbyStatus, ...] = Field(default=(), max_length=6)
    """The standbys, as reported by the leader."""


class Images(Answer):
    """Images that are fixed when the job is accepted."""

    client: Text | None = None
    """Default image of the clients."""
    client_torch: Text | None = None
    """Default image of the clients whose code needs PyTorch."""
    client_torch_cpu: Text | None = None
    """Default image of the clients that need PyTorch and get no GPU. If it is absent, they have that of clientTorch."""
    client_gpu: Text | None = Field(default=None, exclude_if=is_absent)
    """Default image of the clients with GPUs."""
    client_fake_gpu: Text | None = None
    """Default image of the clients that need PyTorch, if all pods with GPUs have device CPU."""
    aggregator: Text | None = None
    """Image of the aggregator."""
    code: Text | None = Field(default=None, exclude_if=is_absent)
    """Image of the containers that fetch the code."""
    protocol: Amount = 1
    """The protocol that these images speak. An operator with another one replaces them, and the job's pods."""
    earlier: tuple[Text, ...] | None = Field(default=None, max_length=64)
    """The images that the job had before such upgrades."""


class CodeStatus(Answer):
    """The preparation of the code by a pod without GPUs, and its result."""

    is_prepared: Bool = False
    """True once the code was fetched, and its requirements are locked."""
    lock: str | None = Field(default=None, max_length=MAX_LOCK)
    """With `code.requirements`: the packages that each pod adds to its image, with versions and hashes, in pip's
    format."""
    inputs_digest: Digest
    """Digest of the parts of the spec, and of the images, that this status describes."""
    ordinal: Annotated[int, Whole(0, MAX_RESULTS_ORDINAL)] = 0
    """Last number of the name of the pod. No other pod counts."""
    failures: Counter = 0
    """Number of pods in a row that have failed."""
    reason: Text | None = None
    """Reason of the last of these failures."""
    problem: Text | None = None
    """Its message."""
    retry_at: Time | None = None
    """Earliest start of the next pod."""


class Correction(Answer):
    """The last edit of the pods of a job that was not suspended."""

    number: Amount
    """Number of such edits so far. The pods that follow this one have it as their label `fedjob.dev/correction`."""
    is_pending: Bool = False
    """True until the earlier pods are gone, and the cluster would accept the new ones."""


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
    """The last 5 pods that Kubernetes has stopped or refused, oldest first."""
    pod_tallies: tuple[PodTally, ...] | None = Field(default=None, max_length=MAX_CLIENTS + 8, exclude_if=is_absent)
    """Counts of failures for programs that have lost pods to the cluster, or have recovered from failures."""
    accepted_by: Text | None = None
    """The release whose defaults the job has; absent for releases up to 0.5."""
    accepted_spec: _SpecRecord | None = Field(default=None, exclude_if=is_absent)
    """On a cluster: the spec that the operator has accepted, with the allowed changes since then, as JSON text. Pods,
    reports and model cards follow it; other edits of `spec` have no effect."""
    layout: tuple[LayoutEntry, ...] = Field(default=(), max_length=MAX_GROUPS)
    """Client indices of the groups, fixed when the job is accepted."""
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
    recent_rounds: tuple[RecentRound, ...] = Field(default=(), max_length=MAX_RECENT_ROUNDS)
    """The last 10 committed rounds, oldest first. The aggregator's round log has all."""
    warnings: tuple[JobWarning, ...] | None = Field(default=None, max_length=MAX_WARNINGS)
    """Warnings about the result: one of each kind, and those of a study."""
    local_baseline: BaselineStatus | None = Field(default=None, exclude_if=is_absent)
    """With `training.localBaseline`: whether federating has helped."""
    best: BestModel | None = None
    """The best model by the objective."""
    last_improvement: BestModel | None = None
    """The last model that improved by more than stop.minDelta; stop.patienceRounds count from there."""
    divergence: Divergence | None = None
    """State of the detection of divergence; unset before the first loss."""
    model: CommittedModel | None = None
    """The newest committed model."""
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
    """With `code.git` or `code.requirements`: whether the code is prepared, and the lock of its packages."""
    correction: Correction | None = Field(default=None, exclude_if=is_absent)
    """The last edit of an image, of GPUs or of a template before round 1."""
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

    def condition(self, kind: str) -> Condition | None:
        """Return the condition of a type, if there is one."""
        return next((item for item in self.conditions if item.type == kind), None)

    def holds(self, kind: str) -> bool:
        """Return whether the condition of a type is True."""
        condition = self.condition(kind)
        return condition is not None and condition.status is ConditionStatus.TRUE


def has_opened_round_1(status: FederatedJobStatus) -> bool:
    """Return whether clients may be training, or have trained. Until then, the job's pods can be corrected."""
    current = status.current_round
    is_open = current is not None and current.number > 0 and current.state is not IntentState.PROVISIONING
    return is_open or status.rounds.committed > 0


def may_correct_code(status: FederatedJobStatus) -> bool:
    """Return whether nothing depends on the job's code yet: no initial model, and no earlier job's rounds.

    The new code of a failed job can be corrected too, until it is prepared.
    """
    if status.code and not status.code.is_prepared:
        return status.completion_time is None
    return status.start_time is None and status.volume is None and status.completion_time is None


def resulting_metrics(status: FederatedJobStatus) -> tuple[Metric, ...]:
    """Return the metrics of the job's result, or while it trains, those of the last evaluation."""
    of_best = status.best.metrics if status.best and status.completion_time else None
    return of_best or status.metrics


def training_end(status: FederatedJobStatus) -> TrainingEnd | None:
    """Return how the training has ended, if the job only waits for its results to be written."""
    return status.results.training_end if status.results else None


def has_ended(status: FederatedJobStatus) -> bool:
    """Return whether the job is finished, or only waits for its results to be written."""
    return status.phase in (Phase.COMPLETE, Phase.FAILED) or training_end(status) is not None
