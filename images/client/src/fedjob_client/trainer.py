"""The interface of trainers. A manifest names yours as ``trainer: my_package.client:MyTrainer``.

`docs/training/trainer.md` has an example.
"""

import importlib
import inspect
import os
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Protocol, TypeAlias, cast, runtime_checkable

from fedjob_client._adapter import adapter_within
from fedjob_client._datasets.column_order import ColumnOrder
from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.downloads import local_copy
from fedjob_client._datasets.registry import load_dataset
from fedjob_client._datasets.shared import SharedData, Value
from fedjob_client.data.dataset import Array as Array  # noqa: PLC0414 - part of this interface
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import Cancelled, ClientError, DataError, TrainerError, _MisuseError, one_line
from fedjob_protocol._numerics.seeds import pass_seed
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._user_code.workspace import own_path
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES
from fedjob_protocol.config import CLAIM_FOLDER, DataConfig, Device, ModelConfig, Role
from fedjob_protocol.training import TrainingConfig

Params: TypeAlias = dict[str, Array]
"""A model: arrays by name, float32 or float64."""
Metrics: TypeAlias = dict[str, float]
"""Numbers by name. Those that are not finite, not numbers or too many are ignored."""


def _ignore(*_: Any) -> None:
    """Do nothing, for trainers that are used without a client."""


class TrainConfig(TrainingConfig):
    """Settings of one local training: the manifest's ``training``, with the round's learning rate."""

    round: int
    """The current round; the first one is 1."""
    on_epoch: Callable[[int, Mapping[str, float]], None] = _ignore
    """Call it after each epoch (from 1) with its metrics, to report progress.

    It raises `Cancelled` if the training was cancelled; do not catch that.
    """
    check_cancelled: Callable[[], None] = _ignore
    """Call it regularly in long epochs. It raises `Cancelled` like `on_epoch`."""
    correction: Mapping[str, Any] | None = None
    """Set by algorithms that rely on the steps of SGD, such as Scaffold and FedNova: arrays by tensor name (the mapping
    may be empty) to add to the gradient before every step. The update then needs `Update.step_sizes`."""

    def cuts_passes(self, steps: int) -> bool:
        """Return whether ``local_steps`` ends rounds within a pass over the data, which has this many steps."""
        return bool(self.local_steps and steps and self.local_steps % steps)

    def steps_before(self, steps: int) -> int:
        """Return how many of the ``steps`` of the current pass belong to earlier rounds of the job."""
        return self.__place(steps)[1]

    def order_seed(self, steps: int, epoch: int) -> int:
        """Return the seed of the order of the current pass (``epoch`` 0) or of a later one, if `cuts_passes`."""
        return pass_seed(seed=self.job_seed, number=self.__place(steps)[0] + epoch)

    def __place(self, steps: int) -> tuple[int, int]:
        return divmod(max(self.round - 1, 0) * (self.local_steps or 0), max(steps, 1))


@dataclass(frozen=True, slots=True, kw_only=True)
class EvalConfig:
    """Settings of the evaluation of a committed model."""

    round: int
    """The round that committed the model."""
    batch_size: int = 32
    """The manifest's ``training.batchSize``."""
    parameters: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Update:
    """Result of a training. Set either `params` or `delta`."""

    params: Params | None = None
    """The trained model."""
    delta: Params | None = None
    """Difference between the trained model and the one that the training started from."""
    num_examples: int
    """Number of training examples. It is the weight of the update in the mean; with 0 the arrays are ignored."""
    metrics: Mapping[str, float] = field(default_factory=dict)
    """Training metrics for the round log."""
    step_sizes: Mapping[str, float] | None = None
    """With `TrainConfig.correction`, for each tensor that the optimizer steps: how far a constant gradient of 1 would
    have moved it. Without momentum, that is the sum of the learning rates of all steps."""

    def __post_init__(self) -> None:
        if (self.params is None) == (self.delta is None):
            raise TrainerError("an Update has either params or delta: give exactly one of them")


@runtime_checkable
class Trainer(Protocol):
    """Interface of a trainer. All methods are called in the same thread, one at a time.

    `init` and `train` are required; `evaluate` is needed in an evaluator, `predict` to answer ``/predict``. Optional
    attributes: ``num_examples``, the number of training examples (its median over the participants limits the weight of
    an update), and ``num_test_examples``, the number of held-out examples.
    """

    def init(self, seed: int) -> Params:
        """Create the initial model. Called once per job, at the client with the lowest index."""
        ...

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train on the client's data, starting from ``params``, a copy that you may change."""
        ...

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return metrics over held-out data."""
        ...

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return one output per row of ``inputs``: values, or class probabilities. ``params`` is read-only."""
        ...


class Stateful(ABC):
    """Base class of a trainer that says what it keeps between rounds, such as the moments of an optimizer.

    The client stores that, and nothing else of the trainer. Without this class, it stores the attributes that change.
    """

    @abstractmethod
    def state_dict(self) -> Mapping[str, Any]:
        """Return the values to keep, which are pickled at once. Called after ``init``, ``train`` and ``evaluate``."""

    @abstractmethod
    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Take back a state that is not empty: after the constructor of a new trainer, or before a repeated step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientContext:
    """The client's identity and its job. Passed to the constructor of a trainer that takes an argument."""

    index: int
    """The client's index, unique in the job."""
    name: str
    group: str
    seed: int
    """The job's seed. Each local training has a separate seed, `TrainConfig.seed`."""
    model: ModelConfig
    """The manifest's ``model``."""
    data: DataConfig
    """The manifest's ``data``, with this client's part of the partition."""
    device: Device = Device.AUTO
    threads: int = 1
    """Number of threads that the trainer may use, at least 1."""
    role: Role = Role.TRAINER
    is_member: bool = False
    """True for a member: a client that its owner has started at a site, and whose log the owner can read."""
    max_model_bytes: int = DEFAULT_MAX_MODEL_BYTES
    """Largest initial model in bytes."""
    disclosure: Disclosure | None = OWN_CLIENT
    """Limits on the statistics that leave this client; ``None`` if none may."""
    preparation: Preparation | None = None
    """For the dataset ``table``: its inputs and classes, as the survey found them."""
    dataset: Dataset | None = None
    """For the dataset ``table``: the prepared rows, which `load_data` returns."""
    column_order: ColumnOrder | None = None
    """For the dataset ``csv``: the order of the features that `load_data` returns."""
    state_folder: Path | None = None
    """Folder for this client's files in this job, which survive a restart of the process. The folder may not exist
    yet."""
    shared_data: SharedData | None = field(default=None, repr=False, compare=False)
    """On a host (a process that runs many clients): the cache from which `load_data` takes this client's part."""
    same_rows: str | None = field(default=None, repr=False, compare=False)
    """The error of `load_data`, if other clients would get the same rows."""
    known_clients: int | None = field(default=None, repr=False, compare=False)

    @property
    def clients(self) -> int:
        """The number of client indices, to divide common data. At a site, reading it raises `TrainerError`."""
        if self.is_member:  # with a large number, a server could get the update of a single patient
            raise _MisuseError(
                "a site trains on all its data, so its code cannot read the context's clients; read all of data_path()"
            )
        if self.known_clients is None:
            return 1
        if self.index >= self.known_clients:
            raise _MisuseError(
                "this client was added after the others had divided the data by the context's clients, so it has no "
                "share; lower the replicas again, or add a group whose code reads its own data"
            )
        return self.known_clients

    def once(self, name: Hashable, compute: Callable[[], Value]) -> Value:
        """Return the result of ``compute``, which runs only once for all clients that share a process."""
        return compute() if self.shared_data is None else self.shared_data.checks.once(name, compute)

    def data_path(self) -> Path:
        """Return the file or folder of ``data.path``; for an object's URL, a local copy."""
        if self.data.path is None:
            raise DataError("the trainer needs data.path, but the manifest has none; add it")
        path = own_path(Path(local_copy(self.data.path)))
        if path.is_relative_to(CLAIM_FOLDER) and Path(CLAIM_FOLDER).is_dir() and not path.exists():
            raise DataError(f"{path}: there is no such file on the claim; correct data.path")
        return path

    def load_data(self) -> Dataset:
        """Read this client's part of the manifest's dataset; raise `DataError` if it cannot be used."""
        if self.same_rows:
            raise DataError(self.same_rows)
        if self.dataset is not None:
            return self.dataset
        load = partial(load_dataset, seed=self.seed, index=self.index, role=self.role, shared=self.shared_data)
        return self.column_order.load(self.data, load) if self.column_order else load(self.data)


def check_shapes(given: Mapping[str, Any], model: Mapping[str, Any], problem: str) -> None:
    """Raise `TrainerError`, beginning with ``problem``, unless arrays have the names and shapes of a model's."""
    if given.keys() != model.keys():
        missing = sorted(model.keys() - given.keys())
        unknown = sorted(given.keys() - model.keys())
        raise TrainerError(f"{problem}: missing {missing[:5]}, unknown {unknown[:5]}")
    for name, array in given.items():
        if array.shape != model[name].shape:
            raise TrainerError(f"{problem}: {name!r} has shape {array.shape}, expected {tuple(model[name].shape)}")


TrainerFactory: TypeAlias = Callable[..., Any]


def load_trainer(reference: str, path: str | None = None) -> TrainerFactory:
    """Import a trainer class; raise `TrainerError` if that fails.

    Args:
        reference: ``package.module:Class``.
        path: Directory to add to the import path, or several as in ``PYTHONPATH``.
    """
    module_name, _, attribute = reference.partition(":")
    if path is not None:
        folders = [path] if Path(path).is_dir() else path.split(os.pathsep)
        sys.path[:0] = [folder for folder in folders if folder not in sys.path]
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        where = path or "the installed packages"
        raise TrainerError(
            f"trainer {reference}: there is no module {error.name} (looked in {where}); install it or correct the name"
        ) from error
    except Exception as error:
        raise TrainerError(f"trainer {reference}: importing {module_name} failed: {one_line(error)}") from error
    target: Any = module
    for part in attribute.split("."):
        target = getattr(target, part, None)
    if not callable(target):
        raise TrainerError(f"trainer {reference}: {module_name} has no class {attribute}")
    return cast("TrainerFactory", target)


def make_trainer(factory: TrainerFactory, context: ClientContext) -> Trainer:
    """Create a trainer, with the context if its constructor takes an argument.

    Raises:
        TrainerError: The constructor failed, or the trainer has no ``init`` or ``train``.
        ClientError: The constructor raised it, such as a `DataError` of `ClientContext.load_data`.
    """
    name = _name_of(factory)
    try:
        trainer = factory(context) if _takes_argument(factory) else factory()
    except (ClientError, Cancelled):
        raise
    except Exception as error:
        raise TrainerError(f"trainer {name}: its constructor failed: {one_line(error)}") from error
    missing = [method for method in ("init", "train") if not callable(getattr(trainer, method, None))]
    if missing:
        raise TrainerError(f"trainer {name} has no method {' and no method '.join(missing)}")
    adapter_within(trainer).end_construction()
    return cast("Trainer", trainer)


def _name_of(factory: TrainerFactory) -> str:
    """Return the name of a class or function, without any arguments that are bound to it."""
    while isinstance(factory, partial):
        factory = factory.func
    return str(getattr(factory, "__qualname__", type(factory).__qualname__))


def _takes_argument(factory: TrainerFactory) -> bool:
    without_cache = _binds_one.__wrapped__
    return _binds_one(factory) if isinstance(factory, Hashable) else without_cache(factory)


@lru_cache(maxsize=4)  # a process with many clients creates trainers often, and reading a signature is slow
def _binds_one(factory: TrainerFactory) -> bool:
    try:
        inspect.signature(factory).bind(object())
    except (TypeError, ValueError):
        return False
    return True
