"""Settings of a client that stay the same for the life of its process.

The operator (or ``fedjob run``) passes a `ClientConfig` to each client in the environment variable ``FEDJOB_CONFIG``.

A *member* is a client that another organisation, a *site*, runs under its own policy. A *host* is one process with many
clients. A *ledger* is a client's file of the privacy budget that it has spent.
"""

from enum import StrEnum
from typing import Annotated, Any, Final

from pydantic import Field, Strict
from pydantic.json_schema import SkipJsonSchema

from fedjob_protocol._privacy.group_training import GroupAmount
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._records.local_baseline import BaselineConfig
from fedjob_protocol._registry.algorithm_traits import parameters_for_sites, traits_of
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS
from fedjob_protocol._registry.references import SCRIPT_PATTERN
from fedjob_protocol._tables.csv_columns import CsvColumns
from fedjob_protocol._tables.fit import NEWTON
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES, StrategySettings
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import (
    DNS_1123_SUBDOMAIN,
    Amount,
    ClientIndex,
    FreeForm,
    Identifier,
    Message,
    Name,
    Number,
    Path,
    Sha256Digest,
    TensorPattern,
    Url,
    Whole,
    is_absent,
)

CONFIG_VARIABLE = "FEDJOB_CONFIG"
"""Environment variable with the `ClientConfig` as JSON."""
STOPPED_EXIT_CODE_VARIABLE = "FEDJOB_STOPPED_EXIT_CODE"
"""Environment variable with the exit code of a client that is stopped by a signal; default 0."""
NEW_LEDGER_VARIABLE: Final = "FEDJOB_NEW_LEDGER"
"""Environment variable: ``1`` if this client cannot have trained for its job yet, so it may create the job's ledger."""

LOG_FORMAT_VARIABLE = "FEDJOB_LOG_FORMAT"
"""Environment variable: ``text`` or ``json``."""
LOG_FIELDS_VARIABLE = "FEDJOB_LOG_FIELDS"
"""Environment variable with a JSON object: the fields ``job``, ``role`` and ``index`` of each line."""
TERMINATION_LOG_VARIABLE = "FEDJOB_TERMINATION_LOG"
"""Environment variable with the file to which a failing program writes its `Termination`."""
POD_IPS_VARIABLE: Final = "FEDJOB_POD_IPS"
"""Environment variable with the addresses of this pod. If one is IPv6, listening on 0.0.0.0 includes IPv6.

The operator cannot simply pass ``::`` as the address, since a node may lack IPv6.
"""
CLAIM_FOLDER: Final = "/fedjob-data"
"""Mount path of ``data.claimName`` in a pod."""
MAX_TERMINATION_MESSAGE = 2048
ONE_THREAD: Final = dict.fromkeys(
    ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "NUMBA_NUM_THREADS"), "1"
)
"""Environment variables of all programs: the last bits of results depend on the number of threads, and a process
without other threads can be forked."""

ScriptArguments = Annotated[tuple[Annotated[str, Strict(), Field(max_length=1024)], ...], Field(max_length=256)]
"""The command line of a script, without its name."""
TorchrunProcesses = Annotated[int, Whole(1, 64)]
NodeCount = Annotated[int, Whole(1, 64)]

_ClaimName = Annotated[str, Strict(), Field(min_length=1, max_length=253, pattern=DNS_1123_SUBDOMAIN)]
_TRAINER_PATTERN: Final = rf"^[A-Za-z_][\w.]*:[A-Za-z_][\w.]*$|{SCRIPT_PATTERN}"
_PLAIN_UPDATES: Final = StrategySettings()
"""FedAvg, which stands for every strategy that needs only updates from the clients."""


class Role(StrEnum):
    """Role of a client process in its job."""

    TRAINER = "Trainer"
    EVALUATOR = "Evaluator"
    SERVER = "Server"
    """Only answers ``/predict``; loads data on demand."""


class Device(StrEnum):
    """Device that a client computes on."""

    AUTO = "Auto"
    CPU = "CPU"
    GPU = "GPU"


class PartitionScheme(StrEnum):
    """Rule that divides one data set among clients."""

    IID = "IID"
    DIRICHLET = "Dirichlet"
    SHARDS = "Shards"
    BY_LABEL = "ByLabel"
    QUANTITY_SKEW = "QuantitySkew"
    BY_USER = "ByUser"


class Partition(Message):
    """Partition of one dataset among the clients: disjoint, and reproducible by `seed`."""

    scheme: PartitionScheme
    """IID, Dirichlet (label proportions differ), Shards (sorted by label, cut and dealt), ByLabel (whole classes for
    each client), QuantitySkew (sizes differ) or ByUser (whole users, named by `parameters.user`)."""
    alpha: Annotated[Number, Field(gt=0, le=1_000_000)] | None = None
    """Concentration of the Dirichlet distribution, more than 0: smaller values make clients differ more. Required for
    Dirichlet and QuantitySkew."""
    shards_per_client: Annotated[int, Whole(1, 10_000)] | None = None
    """Number of shards for each client, with the scheme Shards. Default 2."""


class PartitionConfig(Partition):
    """One client's part of a shared dataset."""

    index: int = Field(ge=0)
    """Number of this client's part."""
    count: int = Field(ge=1, le=100_000)
    alpha: float = Field(default=0.5, gt=0, le=1e6)
    shards_per_client: int = Field(default=2, ge=1, le=10_000)
    seed: int = Field(default=0, ge=0, le=2**63 - 1)


class DataOverride(Message):
    """Data of one client group or of the evaluation.

    Without `name`, the fields given here replace those of `spec.data`, and `parameters` are merged; with `name`,
    `spec.data` is ignored.
    """

    name: Identifier | None = None
    """Name of another dataset. Default: the dataset of `spec.data`."""
    path: Path | None = None
    """File or folder of the data in the client's file system, or its URL: `s3://`, `gs://` or `az://`. Default: depends
    on the dataset."""
    claim_name: _ClaimName | None = Field(default=None, exclude_if=is_absent)
    """An existing PersistentVolumeClaim with the data, which pods mount read-only at `/fedjob-data`. `path` and
    `parameters.testPath` are then relative to it. Only for pods on a cluster. Default: none."""
    partition: Partition | None = None
    """Partition of the data among the clients. Required if several clients read the same data. Default: each client
    trains on all its data."""
    parameters: FreeForm | None = None
    """Parameters of the dataset, as far as they differ from `spec.data.parameters`. Default: none."""
    max_train_samples: Amount | None = None
    """Maximum number of training examples, before partitioning. Default: all."""
    max_test_samples: Amount | None = None
    """Maximum number of held-out examples. Default: all."""


class DataSpec(DataOverride):
    """The data that clients train on."""

    name: Identifier = Field(
        description=f"A built-in data set ({', '.join(DATA_SETS)}), or any name if all groups have a custom trainer."
    )
    parameters: FreeForm = Field(default={})
    """Parameters of the dataset, such as the names of arrays or columns. Default: the dataset's defaults."""


class DataConfig(DataSpec):
    """Data that a client trains or evaluates on."""

    claim_name: SkipJsonSchema[None] = Field(default=None, exclude=True)
    """Always absent: `path` is where the pod has mounted the claim."""
    partition: PartitionConfig | None = None
    """This client's part of the dataset. If absent, the client trains on the whole dataset."""


class ModelConfig(Message):
    """The model to train."""

    name: Identifier = Field(
        description=f"A built-in model ({', '.join(MODELS)}), or any name if all groups have a custom trainer."
    )
    parameters: FreeForm = Field(default={})
    """Parameters of the model, such as the sizes of its layers. Default: the model's defaults."""
    exclude: tuple[TensorPattern, ...] = Field(default=(), max_length=64)
    """Patterns of tensors that stay at each client and are only trained there, such as `head.*`. Default: none."""


class ClientConfig(Message):
    """Configuration of a client process."""

    job_uid: Identifier
    """Also the name of the folder for layers that stay at this client."""
    job_name: Name
    role: Role = Role.TRAINER
    index: ClientIndex = 0
    """Index of the client, unique in the job; 0 for an evaluator."""
    name: Name
    group: Name = "clients"
    seed: int = Field(default=0, ge=0, le=2**63 - 1)
    model: ModelConfig
    data: DataConfig
    same_rows: str | None = Field(default=None, exclude_if=is_absent)
    """Why a user's trainer must not load the built-in data set: other clients would get the same rows."""
    trainer: Annotated[str, Field(pattern=_TRAINER_PATTERN, max_length=253)] | None = None
    """``package.module:Class``, or the relative path of a script; absent: the built-in trainer for the model."""
    trainer_path: str | None = None
    """Folder to import `trainer` from."""
    inputs: tuple[str, ...] = Field(default=(), exclude_if=lambda paths: not paths)
    """On the user's machine: the files that a copy of the job's folder gets beside the code."""
    has_whole_folder: bool = Field(default=False, exclude_if=lambda is_set: not is_set)
    """On the user's machine: the copy gets all files of that folder, as of a commit."""
    job_data: tuple[str, ...] = Field(default=(), exclude_if=lambda paths: not paths)
    """On the user's machine: the paths of all the job's data, of which such a copy gets only the client's own."""
    args: ScriptArguments = Field(default=(), exclude_if=lambda args: not args)
    """For a script: its command-line arguments."""
    first_args: ScriptArguments | None = Field(default=None, exclude_if=lambda args: args is None)
    """If `args` were edited: those with which the client began."""
    restart: int | None = Field(default=None, ge=1, exclude_if=is_absent)
    """The number of times that the job has started over. The states of earlier starts do not count."""
    torchrun_processes: TorchrunProcesses | None = Field(default=None, exclude_if=is_absent)
    """For a script: the number of processes that ``torchrun`` starts; absent: plain Python runs it."""
    nodes: NodeCount | None = Field(default=None, exclude_if=is_absent)
    """For a script: the number of the client's nodes, each with `torchrun_processes`; absent for one."""
    clients: int | None = Field(default=None, ge=1, le=1_000_000, exclude_if=is_absent)
    """For own code: the number of client indices at the job's start. A member gets none: it trains on all its data."""
    startup_seconds: int | None = Field(default=None, ge=1, exclude_if=is_absent)
    """For a script: the job's time limit for its start. A member gets none, since a change would void its approval."""
    has_origin: bool = Field(default=False, exclude_if=is_absent)
    """For a script: the job begins with the model of ``initFrom``."""
    device: Device = Device.AUTO
    model_file: str | None = None
    """Checkpoint to start with: served by ``/predict``, and uploaded by ``/v1/init`` if the job sets ``initFrom``."""
    model_digest: Sha256Digest | None = None
    model_url: Url | None = None
    """Address from which a model server fetches its model; with `model_digest`."""
    max_model_bytes: int = Field(default=DEFAULT_MAX_MODEL_BYTES, ge=1)
    """Size limit of the model to start with."""
    epochs: int | None = Field(default=None, ge=1)
    """Epochs per round, for the policy of a member's site."""
    local_steps: int | None = Field(default=None, ge=1, exclude_if=is_absent)
    """Steps per round in place of epochs, for a site's policy."""
    newton: bool = Field(default=False, exclude_if=is_absent)
    """The released way to name the algorithm Newton."""
    algorithm: StrategySettings | None = Field(default=None, exclude_if=is_absent)
    """Any other algorithm with code for the sites."""
    columns: CsvColumns | None = Field(default=None, exclude_if=is_absent)
    """For a model server of ``csv``: the columns of the model."""
    class_names: dict[str, str] | None = Field(default=None, exclude_if=is_absent)
    """For a model server of images or texts: the sites' spelling of the classes, by their keys."""
    hosts: int | None = Field(default=None, ge=1, le=100_000, exclude_if=is_absent)
    """For a host: the number of its clients. The other fields describe the first one."""
    stateless: bool = Field(default=False, exclude_if=is_absent)
    """The user's code is declared to keep nothing, which the client checks."""
    privacy: Privacy | None = Field(default=None, exclude_if=is_absent)
    """Secure sums and differential privacy."""
    project: Name | None = Field(default=None, exclude_if=is_absent)
    """The federation's project on whose cohort the job runs."""
    baseline: BaselineConfig | None = Field(default=None, exclude_if=is_absent)
    """The settings of ``training.localBaseline``."""
    training: TrainingConfig | None = Field(default=None, exclude_if=is_absent)
    """The training settings, if some trainers cannot follow them and have to refuse the job at their start, or if a
    member's group has its own batch size, for the audit log. Tasks have the settings that count."""
    group_training: tuple[GroupAmount, ...] | None = Field(default=None, max_length=100, exclude_if=is_absent)
    """With secure sums, if groups train differently: the values of all groups, which each party signs."""

    @property
    def keeps_comparison(self) -> bool:
        """True if the comparison with a model trained alone stays at the client, as it must in a job with privacy."""
        return self.baseline is not None and self.privacy is not None

    @property
    def takes_guests(self) -> bool:
        """True for a host whose trainer keeps nothing, so that it can train the clients of other hosts."""
        return (self.hosts or 1) > 1 and (self.stateless or self.trainer is None)

    @property
    def site_algorithm(self) -> StrategySettings:
        """The algorithm as far as a client needs it. All strategies that take plain updates are the same to it."""
        if self.algorithm is not None:
            return self.algorithm
        return StrategySettings(name=NEWTON) if self.newton else _PLAIN_UPDATES

    @property
    def traits(self) -> Traits:
        """The traits of `site_algorithm`."""
        settings = self.site_algorithm
        return traits_of(settings.name, settings.traits)

    @staticmethod
    def naming(settings: StrategySettings) -> dict[str, Any]:
        """Return the fields ``newton`` and ``algorithm``, so that the oldest client with the algorithm accepts them."""
        parameters = parameters_for_sites(settings.name, settings.parameters)
        are_adapted = parameters is not settings.parameters
        if are_adapted:
            settings = settings.model_copy(update={"parameters": parameters})
        if settings.name == NEWTON:
            return {"newton": True, "algorithm": None}
        has_site_code = traits_of(settings.name, settings.traits).has_site_code
        return {"newton": False, "algorithm": settings if has_site_code else None}

    def as_begun(self) -> "ClientConfig":
        """Return the configuration with the first arguments, by which a site recognises the job's state."""
        if self.first_args is None:
            return self
        return self.model_copy(update={"args": self.first_args, "first_args": None})

    def of_client(self, index: int) -> "ClientConfig":
        """Return the configuration that a client of this host's group would have in a process of its own."""
        data = self.data
        if data.partition is not None:
            position_in_host = index - self.index
            partition = data.partition.model_copy(update={"index": data.partition.index + position_in_host})
            data = data.model_copy(update={"partition": partition})
        return self.model_copy(update={"index": index, "name": f"{self.group}-{index}", "data": data, "hosts": None})


class Termination(Message):
    """Cause of a program's end, written to its termination log: Kubernetes and the local engine read it."""

    reason: Annotated[str, Field(max_length=128)]
    """A reason as in the status of a job, such as `DeadlineExceeded`."""
    message: Annotated[str, Field(max_length=MAX_TERMINATION_MESSAGE)]
