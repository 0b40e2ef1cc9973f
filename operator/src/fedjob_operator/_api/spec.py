"""The spec of a FederatedJob, section by section in the order of a manifest.

The docstring of a field is its description in the reference and in the CRD. Rules between fields are in
`fedjob_operator._validation`, defaults that depend on other fields in `fedjob_operator._api.resolve`.
"""

from typing import Annotated, Any, Final

from pydantic import Field, field_serializer
from typing_extensions import override

from fedjob_operator._api.common_metadata import CommonMetadata
from fedjob_operator._api.types import (
    MAX_GROUPS,
    MAX_WEIGHT_RATIO,
    Bool,
    Checkpoint,
    ClientPods,
    ControllerName,
    Counter,
    CountOrPercent,
    CountOrPercentOrZero,
    Digest,
    EvaluationMode,
    Label,
    LateJoiners,
    MetricName,
    NumClients,
    NumRounds,
    ObjectiveMode,
    ObjectName,
    OnQuorumLoss,
    OnSilence,
    Quantity,
    RoundNumber,
    Seconds,
    SecondsOrZero,
    SomeClients,
    StrategyName,
    StrategyParameters,
    Text,
    TrainerName,
    WhenDeleted,
)
from fedjob_protocol._kubernetes.pods.needs import Needs
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.training_defaults import training_defaults
from fedjob_protocol._user_code.sources import CodePath, GitSource
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES, Acknowledgement, Weighting
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.config import (
    DataOverride,
    DataSpec,
    Device,
    ModelConfig,
    NodeCount,
    ScriptArguments,
    TorchrunProcesses,
)
from fedjob_protocol.training import GroupTraining, TrainingSettings
from fedjob_protocol.wire import Amount, FreeForm, Identifier, Message, Number, Path, Whole, is_absent


class JobCheckpoint(Message):
    """A checkpoint of another FederatedJob in the same namespace."""

    name: Label
    """Name of the other job."""
    checkpoint: Checkpoint = Checkpoint.BEST
    """The checkpoint: Best (that job's result: the best by its objective, or without one the newest), Final (the
    newest) or Round. Default Best."""
    round: RoundNumber | None = None
    """Number of the round; required for checkpoint Round, and only allowed there."""


INIT_FOLDER: Final = "/init"
"""Mount path of the volume with the initial model."""


class ClaimCheckpoint(Message):
    """A safetensors file on a PersistentVolumeClaim in the same namespace."""

    name: ObjectName
    """Name of the PersistentVolumeClaim."""
    path: Path
    """Path of the file on the volume."""

    @property
    def mounted_path(self) -> str:
        """Path of the file in pods."""
        return f"{INIT_FOLDER}/{self.path.lstrip('/')}"


class InitFrom(Message):
    """Source of the initial model. Set exactly one of the three fields."""

    federated_job: JobCheckpoint | None = None
    """A checkpoint of another FederatedJob."""
    claim: ClaimCheckpoint | None = None
    """A safetensors file on a volume."""
    file: Path | None = None
    """A safetensors file in an object store (s3://, gs://, az://), or, with `fedjob run`, a local file."""


class ModelSpec(ModelConfig):
    """The model to train."""

    init_from: InitFrom | None = None
    """Source of the initial model. Default: the ready client with the lowest index creates it from `seed`."""
    max_bytes: Amount = DEFAULT_MAX_MODEL_BYTES
    """Maximum size of the model in bytes. Default 8589934592 (8 GiB)."""


class LearningRateSchedule(Message):
    """Schedule of the learning rate over the rounds. The operator computes it, so it works with every trainer."""

    name: Identifier
    """Constant, Step (times gamma after every everyRounds rounds), Exponential (times gamma after every round) or
    Cosine (down to minLearningRate over all rounds)."""
    parameters: FreeForm = Field(default={})
    """Parameters of the schedule. For Step: everyRounds, gamma (default 0.1). For Exponential: gamma. For Cosine:
    minLearningRate (default 0)."""


class Training(TrainingSettings):
    """Local training of a client in one round."""

    learning_rate_schedule: LearningRateSchedule | None = None
    """Schedule of the learning rate over the rounds. Default: constant; Cosine for a pretrained model without
    `learningRate`."""


class Strategy(Message):
    """Aggregation of a round's updates to the next model."""

    name: StrategyName = Field(
        default="FedAvg",
        description=f"A built-in strategy ({', '.join(STRATEGIES)}), your own strategy or algorithm as `module:Class`, "
        "or an entry point of a package in the images. Default FedAvg, which with the model trees means Boosting.",
    )
    weighting: Weighting = Weighting.EXAMPLES
    """Weight of an update in a mean: Examples (its number of training examples) or Uniform. Strategies without a mean
    ignore it. Default Examples; Uniform with differential privacy for clients. Otherwise, a training with secure
    aggregation has to state it."""
    max_weight_ratio: Number | None = Field(default=None, ge=1, le=MAX_WEIGHT_RATIO)
    """With weighting by examples: maximum weight of an update, as a multiple of the median number of examples that the
    participants announce before a round. Not with scripts, `clientPods: PerRound` or Scaffold. Default: no limit."""
    max_examples: Amount | None = None
    """With weighting by examples: maximum weight of an update. Default: no limit."""
    parameters: StrategyParameters = Field(default={})
    """Parameters of the strategy. Default: the strategy's defaults."""
    traits: Traits | None = Field(default=None, exclude_if=is_absent)
    """The traits of your own algorithm. The operator needs them here, because it never imports your code. `fedjob run`
    and `fedjob submit` fill them in. Default: the traits of a strategy that takes a mean, such as FedAvg."""


class Objective(Message):
    """The metric to optimize. It determines the best model."""

    metric: MetricName
    """Name of a metric of the evaluation, such as accuracy or loss."""
    mode: ObjectiveMode
    """Max if higher values are better, Min if lower ones are."""


class Stop(Message):
    """Conditions to stop before the last round."""

    target: Number | None = None
    """Stop when the objective's metric reaches this value; with `model.exclude`, not before every client has trained.
    Default: never."""
    patience_rounds: NumRounds | None = None
    """Stop when the metric has not improved for this many rounds. Default: never."""
    min_delta: Number = Field(default=0.0, ge=0)
    """Minimum change of the metric that counts as an improvement. Default 0."""


class RoundPolicy(Message):
    """How many clients take part in a round, and how many of them must report (send an update)."""

    clients_per_round: CountOrPercent | None = None
    """Number of reports (updates from clients) after which a round closes: a count, or a percentage of all clients,
    rounded up. Default: all."""
    over_select: CountOrPercentOrZero = 0
    """Participants beyond clientsPerRound, so that a round need not wait for the slowest: a count, or a percentage of
    clientsPerRound, rounded up. Default 0."""
    min_reports: SomeClients | None = None
    """Minimum number of reports to commit a round at its deadline. Default: clientsPerRound."""
    deadline_seconds: Seconds = 3600
    """Time limit of an attempt in seconds, once its participants are ready. Default 3600."""
    max_attempts: Annotated[int, Whole(1, 1000)] = 3
    """Attempts at a round or its evaluation before onQuorumLoss applies. Each selects new participants, except after an
    exception: then the same participants try again after 10 s, then 60 s. Default 3."""
    on_quorum_loss: OnQuorumLoss = OnQuorumLoss.WAIT
    """Action after maxAttempts: Wait (until enough clients are back) or Fail. Default Wait."""
    on_silence: OnSilence | None = Field(default=None, exclude_if=is_absent)
    """Action when a participant gives no sign of life: Wait (until the deadline) or LeaveOut (go on without it, if
    minReports and the sites allow that, which changes the model). Default Wait."""


class SecretRef(Message):
    """A Secret in the same namespace."""

    name: ObjectName
    """Name of the Secret."""


class _ListedSites(tuple[str, ...]):
    """The sites of a federation, which were copied from the status into `External.members` of a spec that lists none.

    The user did not write them. So this type marks them, and they are left out when a spec is serialised or compared.
    """

    __slots__ = ()


class External(Message):
    """Clients outside the cluster, which register themselves."""

    min_clients: SomeClients = 1
    """Number of clients of this group. Default 1, or the number of members."""
    members: tuple[Label, ...] = Field(default=(), max_length=1000)
    """Names of the clients, each with a token of its own. More can be added at the end, up to minClients. Without
    names, all clients use one token. With `federation`, the list selects sites of the federation; by default it is all
    sites that the federation has when the job is accepted."""
    token_secret_ref: SecretRef | None = None
    """Secret with the token of these clients (key `token`), or with a key for each member. Default: the Secret
    `JOB-UID-KEY-registration` of the job."""
    federation: Label | None = Field(default=None, exclude_if=is_absent)
    """Name of a federation, whose sites approve the job and take part through its hub. The job can have no other
    external group. Default: none."""
    project: Label | None = Field(default=None, exclude_if=is_absent)
    """Name of a project of the federation, which its sites have approved once for many jobs. The job runs on the
    project's sample at all its sites, and can have no other group. Default: none."""

    @field_serializer("members")
    def _as_written(self, members: tuple[str, ...]) -> tuple[str, ...]:
        return () if isinstance(members, _ListedSites) else members

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, External) and self.model_dump() == other.model_dump()

    @override
    def __hash__(self) -> int:
        return hash(self.model_dump_json())


class ClientGroup(Message):
    """A group of similar clients."""

    name: Label
    """Name of the group, unique in the job."""
    replicas: NumClients | None = None
    """Number of clients. Required unless `external` is set."""
    max_replicas: SomeClients | None = None
    """Number of clients to partition the data for, and so the upper limit for replicas if there is a partition.
    Default: the initial replicas."""
    clients_per_pod: SomeClients | None = None
    """Clients that share a pod, or a process of `fedjob run`, and train there one after the other. Such a pod or
    process is called a worker. The trained model does not depend on this number. Default 1; `fedjob run` chooses more
    if the machine is too small for one process per client."""
    image: Text | None = Field(default=None, min_length=1)
    """Container image of the clients. Default: the image of the Helm chart that suits the job's model, code and GPUs.
    In a federation: the image of the sites' training pods, as `NAME@sha256:DIGEST`, which they approve; by default each
    site's own."""
    trainer: TrainerName | None = None
    """Your own trainer: a class as `package.module:Class`, or the relative path of a training script such as
    `train.py`. Default: the built-in one for `spec.model.name`."""
    args: ScriptArguments | None = Field(default=None, exclude_if=is_absent)
    """Command-line arguments of the script in `trainer`, as strings. No shell reads them, and no variable in them is
    replaced. Default: none."""
    torchrun_processes: TorchrunProcesses | None = Field(default=None, exclude_if=is_absent)
    """Run the script in `trainer` under torchrun, with this many processes in each pod. Default: plain Python runs the
    script; with several nodes, one process for each GPU."""
    nodes: NodeCount | None = Field(default=None, exclude_if=is_absent)
    """Pods of each client, with `gpus` each, across which torchrun runs the script in `trainer`. Default 1."""
    training: GroupTraining | None = Field(default=None, exclude_if=is_absent)
    """The amount of training of this group's clients in one round, so that faster clients need not wait for slower
    ones. Default: as in `spec.training`."""
    stateless: Bool | None = Field(default=None, exclude_if=lambda value: value is None)
    """Declares that the trainer keeps nothing between rounds, and that each worker can read the data of all clients of
    the group. The workers then share each round's clients evenly. Default: true for built-in models, unless the
    template has volumes or init containers, or the job ties clients to their pods."""
    device: Device = Device.AUTO
    """Device that the clients compute on: Auto (a GPU if there is one), CPU or GPU. In a pod with GPUs, Auto means GPU,
    and CPU is for fake ones. Default Auto."""
    gpus: Annotated[int, Whole(0, 64)] = 0
    """GPUs of each pod, of the kind that the cluster or site provides: by default nvidia.com/gpu. They also select the
    image, the requests and the scratch space. In a federation: the GPUs at each site, which the sites approve. Default
    0."""
    resources: Needs | None = Field(default=None, exclude_if=is_absent)
    """CPU, memory and disk space that each pod requests. In a federation: those at each site, which the sites approve.
    Default: those of the cluster or site, which follow `gpus`."""
    backoff_limit: Annotated[int, Whole(0, 1000)] = 3
    """How often a client's failed pod is replaced before the client counts as lost. With clientPods PerRound, the limit
    applies each time that the client is selected. Pods that are ended by their node or by the cluster do not count, and
    the count begins anew once a pod has run for 10 minutes and takes part in a round. Default 3."""
    data: DataOverride | None = None
    """Data of this group. Default: `spec.data`."""
    volume_claim_templates: tuple[FreeForm, ...] = Field(default=(), max_length=8)
    """PersistentVolumeClaims created for each pod and kept when it restarts. Default: none."""
    template: FreeForm | None = None
    """PodTemplateSpec, merged strategically over the generated one; the container is called `client`. Default: none."""
    external: External | None = None
    """Instead of replicas: clients that the job does not start, but that run elsewhere and register themselves. They
    are called members. Default: none."""


class Replication(Message):
    """Replication of committed checkpoints to the standbys."""

    ack: Acknowledgement = Acknowledgement.MAJORITY
    """Aggregators that must hold a checkpoint to commit it: Majority, or None (only the leader). Default Majority."""


class RetentionPolicy(Message):
    """Retention of the checkpoints."""

    when_deleted: WhenDeleted = WhenDeleted.RETAIN
    """Retain or Delete the volumes of aggregators and clients when the job is deleted; before round 1 they are always
    deleted. Default Retain."""


class Storage(Message):
    """The volume of the checkpoints."""

    size: Quantity = "1Gi"
    """Size of the volume of each aggregator. Default 1Gi."""
    storage_class_name: ObjectName | None = None
    """StorageClass of the volume. Default: the cluster's default StorageClass."""
    claim_name: ObjectName | None = None
    """An existing PersistentVolumeClaim, instead of a new one. Default: none."""
    continue_from: ObjectName | None = None
    """The kept PersistentVolumeClaim of a deleted job with the same spec; this job continues after its last round. If
    that job had standbys, name any one of its claims. Default: none."""
    read_only: Bool | None = None
    """With continueFrom: do not train, only serve the rounds and models on the volume. Default false."""
    keep_every_rounds: NumRounds | None = Field(default=None, exclude_if=is_absent)
    """Also keep the model of every n-th round: with 10, those of rounds 10, 20 and so on, up to 1,000 models. The
    volume needs room for them. Default: only the two newest models and the best one."""
    retention_policy: RetentionPolicy = RetentionPolicy()
    """Retention of the volume. Default: Retain."""


class Aggregator(Message):
    """The program that aggregates the updates and stores the model."""

    replicas: Annotated[int, Whole(1, 7)] = 1
    """Number of aggregators: one leads, the others are standbys. Default 1."""
    replication: Replication = Replication()
    """Replication of checkpoints to the standbys. Default: a majority of the aggregators must hold each checkpoint."""
    storage: Storage = Storage()
    """The volume of the checkpoints. Default: 1Gi, kept when the job is deleted."""
    template: FreeForm | None = None
    """PodTemplateSpec, merged strategically over the generated one; the container is called `aggregator`. Default:
    none."""


class Evaluation(Message):
    """Evaluation of committed models."""

    period_rounds: NumRounds = 1
    """Interval of evaluations in rounds; the last round is always evaluated. Default 1."""
    initial_model: Bool | None = Field(default=None, exclude_if=is_absent)
    """Also evaluate round 0, the initial model. It never counts as the best, and `stop` ignores it. Default false; with
    `rounds: 0` it is always evaluated."""
    modes: tuple[EvaluationMode, ...] = Field(default=(EvaluationMode.EVALUATOR,), max_length=2)
    """Evaluator (a client program with held-out data that does not train), Clients (each on its own held-out data; the
    result is the mean weighted by examples), or both: then the clients' metrics have names like `clients/accuracy`. An
    empty list disables evaluation. Default Evaluator; if only the clients have tables, or the first group has several
    nodes, they evaluate instead."""
    deadline_seconds: Seconds = 600
    """Time limit of an evaluation in seconds. After that, training continues unless the `objective` needs the result.
    With clientPods PerRound, clients evaluate in turns, and the time starts again with each turn. Default 600."""
    data: DataOverride | None = None
    """Data of the evaluator. Default: the held-out part of `spec.data`."""
    gpus: Annotated[int, Whole(0, 64)] = 0
    """GPUs of the evaluator. Default 0."""
    resources: Needs | None = Field(default=None, exclude_if=is_absent)
    """CPU, memory and disk space that the evaluator requests. Default: those of the cluster, which follow `gpus`."""
    template: FreeForm | None = None
    """PodTemplateSpec, merged strategically over the generated one. Default: none."""


class Serve(Message):
    """Model servers of a complete job."""

    replicas: Annotated[int, Whole(0, 100)] = 0
    """Number of model servers, which answer `/predict`. Default 0."""


class GitCode(GitSource):
    """A folder of one commit in a Git repository."""

    secret_name: ObjectName | None = Field(default=None, exclude_if=is_absent)
    """Secret for a private repository. For HTTPS it has the keys `password`, which may be a token, and optionally
    `username` and `ca.crt`. For SSH it has `ssh-privatekey` and `known_hosts`. Trainers never see it. Default: none."""


class CodeSpec(Message):
    """Files of your trainer and your algorithm: from Git, or in an archive that `fedjob submit` sends."""

    git: GitCode | None = Field(default=None, exclude_if=is_absent)
    """The code in a Git repository. Default: the archive in configMap."""
    requirements: CodePath | None = Field(default=None, exclude_if=is_absent)
    """A file of the code that lists packages, such as `requirements.txt`, `pyproject.toml` or, with extras,
    `pyproject.toml[train]`. Pods add them to their image, in the versions of `status.code.lock`. Default: none."""
    include: tuple[CodePath, ...] | None = Field(default=None, max_length=100, exclude_if=is_absent)
    """Further files for the sites of a federation, as glob patterns or folders, such as `config/*.yaml`. Sites get only
    the trainer, the modules that it imports and the requirements otherwise. A file that looks like a secret needs its
    exact path. Default: none."""
    config_map: ObjectName | None = Field(default=None, exclude_if=is_absent)
    """ConfigMap with the files as an archive, under the key `code.tar.gz`; set by `fedjob submit`. Default: none."""
    digest: Digest | None = Field(default=None, exclude_if=is_absent)
    """SHA-256 of the archive, as `sha256:HEX`. An archive with another digest is refused. Required with configMap."""
    groups: tuple[Label, ...] = Field(default=(), max_length=MAX_GROUPS)
    """Groups whose pods get the code. The evaluator and the model servers get the code if the job's first group does;
    external clients get it only in a federation, and an archive only if their group is listed. Default: all groups
    that run a trainer or an algorithm of yours. Aggregators get the code if the strategy is a `module:Class`."""
    torch: Bool = False
    """Use the Helm chart's container image with PyTorch for pods that get the archive and name no image. Pods with code
    from Git always get that image, unless they name another. Default false."""
    fallback: Bool = False
    """Use the code only if the image does not have the trainer, and never for the strategy. Default false."""


class ObjectStore(Message):
    """Access to the object stores that `data.path` and `initFrom.file` name."""

    secret_ref: SecretRef
    """Secret whose keys become environment variables of clients, evaluator and servers, such as AWS_ACCESS_KEY_ID."""


class Results(Message):
    """Destination of the model, its card and the report. Set exactly one of url and claimName."""

    url: Text | None = Field(default=None, min_length=1)
    """A folder in an object store (s3://, gs://, az://). The job writes to its own subfolder, NAME-UID. Required
    without claimName."""
    secret_name: ObjectName | None = None
    """With url: Secret whose keys, such as AWS_ACCESS_KEY_ID, become environment variables of the pod that writes.
    Default: that pod's workload identity."""
    claim_name: ObjectName | None = None
    """An existing PersistentVolumeClaim in the same namespace. Required without url."""
    path: Text | None = Field(default=None, min_length=1)
    """With claimName: a folder on the volume. The job writes to its own subfolder, NAME-UID. Default: the root."""
    template: FreeForm | None = None
    """PodTemplateSpec, merged strategically over the pod that writes; the container is called `results`. Default:
    none."""


class ClientState(Message):
    """The volumes for the state that clients keep between rounds."""

    persistent: Bool = True
    """Give each client pod a PersistentVolumeClaim, which follows `aggregator.storage.retentionPolicy`. False
    declares that the clients keep nothing, and the job fails if they do. Default true."""
    size: Quantity = "1Gi"
    """Size of each volume. Allow three times the size of the state of all clients in the pod. Default 1Gi."""
    storage_class_name: ObjectName | None = None
    """StorageClass of the volumes. Default: the StorageClass in `spec.aggregator.storage`."""


class FederatedJobSpec(Message):
    """Desired state of the job.

    Every field can be corrected until round 1 is committed. Afterwards the learning rate and its schedule, epochs,
    localSteps, args, replicas and further groups can change between rounds; rounds, stop, deadlines and the settings
    of a job's end at any time; and images, resources and templates while the job is suspended.
    """

    rounds: RoundNumber
    """Number of rounds; 0 only evaluates the initial model. It cannot fall below the committed rounds. A complete job
    goes on if it is raised."""
    seed: Counter = 0
    """Seed of all randomness: initial model, partition, selection, training. Default 0."""
    model: ModelSpec
    """The model to train."""
    data: DataSpec | None = None
    """The data that clients train on. Required unless each group has its own data or a custom trainer."""
    training: Training = Training()
    """Local training of a client in one round. Default: one epoch, with the model's optimizer and rate."""
    strategy: Strategy = Strategy()
    """Aggregation of updates to the next model. Default FedAvg."""
    round_policy: RoundPolicy = RoundPolicy()
    """How many clients take part in a round, and how many of them must report (send an update). Default: all clients,
    and all must report."""
    min_clients: SomeClients | None = None
    """Minimum number of ready clients; with fewer, the job does not start, or waits. With clientPods PerRound: minimum
    number of clients that are not lost. Default: clientsPerRound."""
    join_wait_seconds: SecondsOrZero = 60
    """How long the job waits for further clients before it starts with at least minClients, in seconds after the first
    client is ready. Not used with clientPods PerRound. Default 60."""
    late_joiners: LateJoiners = LateJoiners.ACCEPT
    """Accept or Refuse clients that become ready after the start. Refused clients are never selected, and their pods
    are deleted. Default Accept."""
    startup_deadline_seconds: Seconds = 900
    """Time limit for starting the job, in seconds. After that, all pods are deleted, and the next attempt follows after
    1, 2, 4 … at most 30 minutes. If a running job waits this long for missing clients, it deletes the pods of the other
    clients, and creates them again after the same time. A job whose spec or templates are refused fails after this
    time, unless it is corrected. Default 900."""
    client_pods: ClientPods = ClientPods.PER_JOB
    """Lifetime of client pods. With PerJob, they run for the whole job. With PerRound, a pod exists only while its
    client trains, evaluates or answers the data check, so that other clients can use its GPUs. Default PerJob."""
    client_groups: tuple[ClientGroup, ...] = Field(min_length=1, max_length=MAX_GROUPS)
    """Groups of similar clients."""
    client_state: ClientState | None = None
    """Volumes for the state of clients, such as an optimizer. After an edit, existing pods and PersistentVolumeClaims
    stay as they are. Default: volumes as large as the aggregator's, for a group with a `trainer` that is not
    `stateless`, and with secure aggregation, `model.exclude`, `training.localBaseline` or a strategy with memory."""
    code: CodeSpec | None = None
    """Files of your trainer, and the packages that it needs. Default: trainers are in the images."""
    inputs: Annotated[tuple[Annotated[str, Field(min_length=1, max_length=1024)], ...], Field(max_length=64)] | None = (
        Field(default=None, exclude_if=is_absent)
    )
    """Files and folders that your code reads, as paths or patterns from the manifest's folder. In a local job, each
    process works in a copy of that folder, which has only these, the Python files and its data. On a cluster it has no
    effect and sends nothing: a pod finds such files in its code, in its image or on a volume. Default: none."""
    object_store: ObjectStore | None = None
    """Credentials for object stores. Default: the pod's credentials, such as its workload identity."""
    results: Results | None = Field(default=None, exclude_if=is_absent)
    """Destination of the model, its card and the report, which are written before the job is Complete. Default: they
    stay on the aggregator's volume."""
    privacy: Privacy | None = None
    """Secure aggregation and differential privacy. Default: none."""
    aggregator: Aggregator = Aggregator()
    """The program that stores the model. Default: one, with 1Gi of storage."""
    evaluation: Evaluation = Evaluation()
    """Evaluation of models. Default: by an evaluator after every round."""
    objective: Objective | None = None
    """The metric to optimize. It determines the best model, which is the job's result, and from which training restarts
    once if it diverges. Default: the result is the newest model, and the one with the lowest loss is kept too."""
    stop: Stop | None = None
    """Conditions to stop before the last round; require an objective. Default: none."""
    suspend: Bool = False
    """Delete all pods until this is false again. A round that is not committed is repeated with the same participants;
    checkpoints stay on the aggregator's volume. Default false."""
    active_deadline_seconds: Seconds | None = None
    """Time limit of the job, in seconds after the first round was opened and without the time that it is suspended;
    then it fails. A limit that is set here also ends a job that is not accepted for this long. Default:
    `jobs.activeDeadlineSeconds` of the Helm chart, which sets no limit unless an administrator changes it."""
    ttl_seconds_after_finished: SecondsOrZero | None = None
    """Delete the job this many seconds after it has finished. Default: `jobs.ttlSecondsAfterFinished` of the Helm
    chart, which keeps jobs unless an administrator changes it."""
    common_metadata: CommonMetadata | None = None
    """Labels and annotations of every object of the job, in addition to `jobs.commonMetadata` of the Helm chart. An
    edit affects the objects that are created afterwards. Default: none."""
    managed_by: ControllerName | None = None
    """Controller of the job, as in a batch Job: the operator ignores jobs of other controllers, such as
    kueue.x-k8s.io/multikueue. Default: fedjob.dev/operator."""
    serve: Serve = Serve()
    """Model servers, which start once the job is complete. Default: none."""

    @override
    def model_post_init(self, _context: Any, /) -> None:
        """Write out the defaults that the CRD cannot state, so that a stored spec keeps them."""
        given = self.training.model_fields_set
        model = built_in_model_name(self)
        optimizer = self.training.optimizer if "optimizer" in given else None
        defaults = training_defaults(model, self.model.parameters, optimizer)
        if model_traits(model).data_set and "learning_rate" not in given:
            defaults["learning_rate_schedule"] = LearningRateSchedule(name="Cosine")
            if defaults["optimizer"].name != "SGD":  # only the clients can read the base
                parameters = {"adaptRate": True, **self.model.parameters}
                vars(self)["model"] = self.model.model_copy(update={"parameters": parameters})
        if (
            self.privacy
            and self.privacy.of_unit(PrivacyUnit.CLIENT)
            and "weighting" not in self.strategy.model_fields_set
        ):
            vars(self)["strategy"] = self.strategy.model_copy(update={"weighting": Weighting.UNIFORM})
        absent = {name: value for name, value in defaults.items() if name not in given}
        vars(self)["training"] = self.training.model_copy(update=absent)  # the model is frozen


def built_in_model_name(spec: FederatedJobSpec) -> str | None:
    """Return the name of the job's model; ``None`` if all groups have custom trainers, which may use any name."""
    if any(group.trainer is None for group in spec.client_groups):
        return spec.model.name
    return None
