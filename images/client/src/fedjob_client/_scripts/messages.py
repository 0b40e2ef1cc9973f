"""The messages between a client and the processes of its script.

A process reads its `Launch` from the environment, and sends `Ready` when the script reaches its loop. It then answers
each request with one message, which may be a `Failure`. Under ``torchrunProcesses`` there are several ranks; all get
every request, and the results of rank 0 count. Messages hold no objects of PyTorch or of the script.
"""

import base64
import pickle
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeAlias

from fedjob_client._remote.shared_memory import Bytes
from fedjob_client.trainer import ClientContext, Params
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._records.model_signature import FrozenSketch
from fedjob_protocol._runtime.environment import SCRIPT_VARIABLE
from fedjob_protocol._runtime.heap import LARGE_BYTES
from fedjob_protocol._runtime.long_variables import as_variables, long_variable
from fedjob_protocol._tables.csv_columns import CsvColumns
from fedjob_protocol.training import TrainingConfig

KeptStates: TypeAlias = dict[str, bytes]
"""The pickled states of one rank's ``keep``, under names such as ``keep[0] (Adam)``."""
CARRIED: Final = "the model's modes and gradients"
"""The name of a further state, which a script has only at times."""
UNLISTED: Final = "unlisted"
"""The beginning of the names of optimizers and schedules that ``keep`` lacks. They are stored once they change."""


def tensor_file(state: bytes) -> str:
    """Return the digest of the tensors that a kept state has on its node, if any. It follows the device's name."""
    _device, _, digest = state[: max(state.find(b"\n"), 0)].decode().partition(" ")
    return digest


@dataclass(frozen=True, slots=True, kw_only=True)
class Launch:
    """All that a process knows at its start. The workers of its data loaders inherit it."""

    context: ClientContext
    folders: tuple[str, ...]
    """The job's folders of code, for the import path."""
    client_pid: int
    has_origin: bool = False
    """True if the job begins with the model of ``initFrom``."""
    is_private: bool = False
    """True with differential privacy, under which no values that may come from the data are compared."""
    rank: int = 0
    ranks: int | None = None
    """The number of processes on all nodes; ``None`` without torchrun."""
    nodes: int = 1
    tensor_folder: Path | None = None
    """The folder on this node's volume for the large tensors of ``keep``."""
    step_pipe: int | None = None
    """This field and the following ones are inherited descriptors."""
    shared_memory: int | None = None
    shared_disk: int | None = None
    store_socket: int | None = None
    """For rank 0: the listening socket at which the ranks meet."""

    def variables(self) -> dict[str, str]:
        """Return the environment variables that carry it."""
        return as_variables(SCRIPT_VARIABLE, base64.b64encode(pickle.dumps(self)).decode())

    @staticmethod
    def read(environment: Mapping[str, str]) -> "Launch":
        """Undo `variables`."""
        data = base64.b64decode(long_variable(environment, SCRIPT_VARIABLE))
        launch: Launch = pickle.loads(data)  # noqa: S301 - from the parent process
        return launch


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFacts:
    """The model as the script has passed it to its loop."""

    description: ModelDescription | None = None
    fates: dict[str, str] = field(default_factory=dict)
    learned: tuple[str, ...] = ()
    frozen: FrozenSketch | None = None
    has_personal_output: bool = False
    presets: tuple[str, ...] = ()
    """The tensors that the script may have computed from its data, and may never train."""
    tensors: int = 0
    data_bytes: int = 0
    """The size of the job's model in a checkpoint."""
    is_distributed: bool = False
    """True if only rank 0 gets arrays, and passes them on to the others."""
    is_sharded: bool = False
    """True if the ranks hold the job's tensors in parts. No process may then hold them all."""

    @property
    def keeps_initial(self) -> bool:
        """True if the process keeps a copy of the initial model. A large one it has only until its first step."""
        return self.data_bytes < LARGE_BYTES


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """Facts that a client would see for itself if the script ran in its process."""

    is_on_gpu: bool
    gpu_problem: str | None
    privacy_source: str | None
    nondeterminism: list[str]
    data_reads: frozenset[str]
    """The fields of the data's settings that were read."""
    columns: CsvColumns | None
    numberings: list[list[dict[str, int]]]
    """The numbers of the classes, for each data set of each loader that was used."""
    halves: dict[str, str] = field(default_factory=dict)
    """The tensors that are in 16 bits now, with their types."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ready:
    """The script has reached its loop."""

    model: ModelFacts
    kept_names: tuple[str, ...]
    can_evaluate: bool
    class_to_idx: dict[str, int] | None
    observed: Observed


@dataclass(frozen=True, slots=True, kw_only=True)
class Initialize:
    """Asks for the initial model: the script's own, or the job's tensors among ``saved``. The answer is `Params`."""

    saved: Params | None = None
    room: Bytes | None = None
    """Shared memory for the answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavePretrained:
    """Asks to write a model as a folder for transformers. The answer is ``None``."""

    params: Params
    folder: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The rounds that a script's schedules have to cover."""

    last_round: int | None = None
    training: TrainingConfig | None = None
    """The settings of the job's rounds, if a trial shortens them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepRequest:
    """Asks for a training or an evaluation. The answer is a `StepResult`."""

    round: int
    params: Params
    training: dict[str, Any] | None
    """The fields of the `TrainConfig`; ``None`` for an evaluation."""
    plan: Plan = Plan()
    kept: KeptStates = field(default_factory=dict)
    """Empty before the first training."""
    tensor_files: frozenset[str] = frozenset()
    """The `tensor_file` of each state that any rank may still need."""
    columns: tuple[str, ...] = ()
    room: Bytes | None = None
    """Shared memory for the result of a training."""
    reference: Params | None = None
    """In a process's first step: the job's initial model, if that is its reference."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """The effect of a training on the model."""

    delta: Params = field(default_factory=dict)
    """For a tensor that the request has in 16 bits, this may be the trained weights in that type."""
    step_sizes: dict[str, float] | None = None
    checksum: int = 0
    """Of the learned tensors, in which all ranks have to agree."""
    start: Params = field(default_factory=dict)
    end: Params = field(default_factory=dict)
    """Samples of the tensors before and after a pass that no optimizer of PyTorch has shown to use the global model."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepResult:
    """The result of a training; an evaluation has only the first three fields."""

    num_examples: int
    metrics: dict[str, Any]
    observed: Observed
    change: Change = field(default_factory=Change)
    kept: KeptStates = field(default_factory=dict)
    training_reads: frozenset[str] = frozenset()
    suspect_step: int | None = None
    """The step to blame if the change is not finite."""
