"""Call a trainer to create the initial model, to train or to evaluate, and check what it returns.

`initial`, `train` and `evaluate` run in the trainers' thread, once for each task of a client. A client uploads the
*delta*, its trained model less the base, because small numbers keep their precision in float32. The second half of this
file checks the results of a user's methods.
"""

import logging
import math
import platform
import re
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import Any, Final, Literal

import numpy as np
from threadpoolctl import threadpool_info
from typing_extensions import override

from fedjob_client._adapter import adapter_of, adapter_within
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._gpu import named
from fedjob_client._instrumentation.sgd import needs_sgd
from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client._instrumentation.watched_settings import WatchedConfig, check_edits_read, unread_training
from fedjob_client._remote.pieces import pieces, zipped_pieces
from fedjob_client._remote.shared_memory import fetched, is_on_disk
from fedjob_client._reproducibility import nondeterminism
from fedjob_client._scripts.messages import Plan
from fedjob_client._training.copies import SMALL_ELEMENTS, is_unshared, lent, make_own
from fedjob_client._training.description import described
from fedjob_client._training.encoding import EncodedUpdate, encode_update, encode_weights, evenly_spaced, no_change
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.rounding import SAMPLE, lost_entries, rounded_away
from fedjob_client._training.saved_models import in_types_of
from fedjob_client._training.site import ClientSite, Train
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.wrappers import first_preparation, inner_trainer, personal_of, prepare, script_of, table_of
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import (
    ArchitectureError,
    Cancelled,
    ClientError,
    GpuFailedError,
    NonFiniteError,
    TrainerError,
    one_line,
)
from fedjob_client.randomness import privacy_source, secret_noise
from fedjob_client.trainer import (
    Array,
    ClientContext,
    EvalConfig,
    Metrics,
    Params,
    TrainConfig,
    Trainer,
    Update,
    check_shapes,
)
from fedjob_protocol._codes.errors import Refusal, shortened
from fedjob_protocol._codes.metric_names import foremost, is_loss
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.halves import largest_half, steps_of, widened
from fedjob_protocol._numerics.packed_arrays import PackedArrays, as_packed
from fedjob_protocol._numerics.tensors import DType, TensorSchema, compare_schema, half_type
from fedjob_protocol._statistics.screening import hides_rows
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.loading import load
from fedjob_protocol.aggregator_api import (
    MAX_EPOCH_METRICS,
    MAX_MACHINE_LENGTH,
    Notice,
    StrategySettings,
    TrainingReport,
)
from fedjob_protocol.algorithms import Training
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_METRIC_NAME, MAX_METRICS

CPU_INFO: Final = Path("/proc/cpuinfo")
MAX_KEPT_EPOCHS: Final = 1000
"""Epochs whose metrics are kept for the round log."""
MAX_LOGGED_EPOCHS: Final = 100
"""Epochs that are logged per training, evenly spaced."""
MAX_NAMED: Final = 5
"""The most tensors or metrics that a message names."""
FLOAT_TYPES: Final = (np.dtype(np.float32), np.dtype(np.float64))


_log = logging.getLogger(__name__)


@cache
def hardware(backend: str) -> str:
    """Describe the hardware that computes updates, such as ``AMD EPYC 9B14, openblas Haswell, threads 1``.

    BLAS chooses its kernels by CPU; another order of additions gives other bits.

    Args:
        backend: ``cpu`` or ``gpu``.

    Returns:
        Printable ASCII, at most `MAX_MACHINE_LENGTH` characters.
    """
    parts = [_cpu(), _blas()]
    if backend == "gpu":
        parts.append("gpu")
    printable = re.sub(r"[^ -~]", "?", ", ".join(parts))
    return printable[:MAX_MACHINE_LENGTH]


def _blas() -> str:
    """Return the BLAS of NumPy. Other packages may bring their own."""
    libraries = [library for library in threadpool_info() if library["user_api"] == "blas"]
    of_numpy = [library for library in libraries if "numpy" in library["filepath"]]
    candidates = of_numpy or libraries
    if not candidates:
        return "no blas known"
    library = candidates[0]
    kernels = library.get("architecture") or library.get("version") or ""
    return f"{library['internal_api']} {kernels}, threads {library['num_threads']}"


def _cpu() -> str:
    with suppress(OSError), CPU_INFO.open(encoding="utf-8", errors="replace") as lines:  # only Linux has it
        for line in lines:
            if line.startswith("model name"):
                return line.partition(":")[2].strip()
    return platform.processor() or platform.machine()


@dataclass(slots=True, kw_only=True)
class TrainingProgress(StepMeter):
    """Progress of a training. The worker thread writes it, the event loop reads it."""

    client: int | None = None
    """The client that trains; ``None`` if several train together."""
    round: int = 0
    epochs: int = 1
    """Planned number of epochs."""
    steps: int | None = None
    """Planned number of steps, if they take the place of epochs."""
    epoch: int = 0
    """The last finished epoch."""
    metrics: dict[str, float] = field(default_factory=dict)
    is_cancelled: bool = False
    non_finite_epoch: int | None = None
    """The first epoch whose loss is not finite."""
    history: deque[Mapping[str, float]] = field(default_factory=lambda: deque(maxlen=MAX_KEPT_EPOCHS))
    """Metrics of the last epochs, each with its number as ``epoch``."""
    reads: set[str] = field(default_factory=set)
    """The settings that a user's trainer has read."""

    @override
    def restart(self) -> None:
        StepMeter.restart(self)  # `super()` fails in a dataclass with slots
        self.non_finite_epoch = None

    @override
    def on_epoch(self, epoch: int, metrics: Mapping[str, float]) -> None:
        self.check_cancelled()
        self.metrics, not_finite = finite_metrics(metrics)
        self.take_metrics(dict.fromkeys(not_finite, math.nan) | self.metrics)
        self.epoch = int(epoch)
        if self.non_finite_epoch is None and any(map(is_loss, not_finite)):
            self.non_finite_epoch = self.epoch
        numbered: Metrics = {"epoch": self.epoch}  # it comes first, and replaces a metric of the same name
        self.history.append(numbered | self.metrics | numbered)
        interval = math.ceil((self.steps or self.epochs) / MAX_LOGGED_EPOCHS)
        if self.steps:  # the number of passes is not known here
            if (self.epoch - 1) % interval == 0:
                _log.info("round %d: pass %d: %s", self.round, self.epoch, metrics_text(self.metrics))
        elif self.epoch % interval == 0 or self.epoch == self.epochs:
            _log.info("round %d: epoch %d of %d: %s", self.round, self.epoch, self.epochs, metrics_text(self.metrics))

    def check_cancelled(self) -> None:
        """Implement `TrainConfig.check_cancelled`."""
        if self.is_cancelled:
            raise Cancelled("the training was cancelled")


def metrics_text(metrics: Mapping[str, float]) -> str:
    """Return metrics for people, such as ``accuracy 0.95, loss 0.1``."""
    return ", ".join(f"{name} {value:.4g}" for name, value in sorted(metrics.items())) or "no metrics"


def train(  # noqa: PLR0913 - the parts of a site
    trainer: Trainer,
    base: LoadedModel,
    round_number: int,
    task: TrainTask,
    progress: TrainingProgress,
    job: ClientConfig | None = None,
    context: ClientContext | None = None,
    *,
    site_cache: SiteCache | None = None,
    train_once: Train | None = None,
) -> EncodedUpdate:
    """Answer a round of the job's algorithm; by default, train once. ``train_once`` replaces the call of the trainer.

    Raises:
        Cancelled: The training was cancelled.
        ClientError: The trainer returned no valid update.
        Exception: The trainer raised it.
    """
    prepare(trainer, base.preparation)
    table = table_of(trainer)
    if job is None and table is not None:
        job = table.config
    strategy = job.site_algorithm if job else StrategySettings()  # FedAvg by default
    algorithm = as_algorithm(load(strategy))
    if personal := personal_of(trainer):
        personal.best_round = task.best_round
    train_once = train_once or partial(_train_once, trainer, base, round_number, task, progress)
    if base.halves:  # the job takes plain updates then, and no algorithm has to see the arrays
        _check_range(base)
        _log_halves(len(base.halves), len(base.params))
        training, report = train_once(None, 0.0)
        return encode_weights(dict(training.update), base, training.examples, report)
    make_site = partial(ClientSite, trainer, base, train_once, index=job.index if job else 0, cache=site_cache)
    if context is None:
        site = make_site()
    else:
        limits = context.disclosure or Disclosure()
        site = make_site(folder=context.state_folder, limits=limits, threads=context.threads)
    update = site.answer(algorithm, round_number, hardware("cpu"))
    if not algorithm.traits.trains:
        is_hidden = job is not None and hides_rows(job.project, job.site_algorithm.name, job.privacy)
        _log.info("round %d: summed over %d rows", round_number, len(site.table) if is_hidden else update.examples)
    return update


def _check_range(base: LoadedModel) -> None:
    """Raise `NonFiniteError` if rounding to float16 has made a value of the round's model infinite."""
    for name, dtype in base.halves.items():
        if dtype == DType.F16 and not all_finite(base.params[name]):
            raise NonFiniteError(
                f"the job's model has a value of {name!r} beyond 65,504, which float16 cannot hold; train in "
                "bfloat16, or start again with smaller steps, also those of the strategy"
            )


@cache  # once, not in every round
def _log_halves(halves: int, tensors: int) -> None:
    _log.info("%d of the model's %d tensors travel in 16 bits", halves, tensors)


def _train_once(
    trainer: Trainer,
    base: LoadedModel,
    round_number: int,
    task: TrainTask,
    progress: TrainingProgress,
    correction: Params | None,
    proximal_mu: float,
) -> tuple[Training, TrainingReport]:
    """Call the trainer, and return its checked delta with the report. This is what ``site.train`` runs."""
    began = time.perf_counter()
    config = task.config.model_copy(update={"proximal_mu": proximal_mu}) if proximal_mu else task.config
    progress.round = round_number
    progress.epochs = config.epochs
    progress.steps = config.local_steps
    progress.planned_steps = config.local_steps
    progress.restart()  # an algorithm may train several times in a round
    length = f"{config.local_steps} steps" if config.local_steps else f"{config.epochs} epochs"
    settings = f"{length}, batches of {config.batch_size}, learning rate {config.learning_rate:g}"
    if script := script_of(trainer):
        script.plan = Plan(last_round=task.last_round)
        settings = "one pass of the script's loop"
    _log.info("round %d: training begins: %s", round_number, settings)
    train_config = TrainConfig(
        **dict(config),
        round=round_number,
        on_epoch=progress.on_epoch,
        check_cancelled=progress.check_cancelled,
        correction=correction,
    )
    reads = progress.reads = set()
    with _locating(progress):
        # `lent` copies the base, unless the trainer is known to only read it.
        update, unread = _watched_training(
            trainer, lent(trainer, base.params, "train"), train_config, task.edited, reads
        )
    seconds = time.perf_counter() - began
    progress.check_cancelled()
    delta, is_whole = _returned_arrays(update, base.params)
    # Drop the trainer's dict of arrays. An array that nothing else refers to is then overwritten with its delta.
    update = Update(delta={}, num_examples=update.num_examples, metrics=update.metrics, step_sizes=update.step_sizes)
    with _locating(progress):
        start = base.params if is_whole else None
        delta = _packed_delta(delta, base.params, is_whole=is_whole) or _subtract(delta, start)
    metrics, notices = reviewed(
        update.metrics if update.num_examples else {},
        round_number=round_number,
        examples=update.num_examples,
        seconds=seconds,
        rounded=rounded_away(delta, base.params, round_number),
        is_zero=_is_zero(delta, base.params),
    )
    if round_number == 1 and (lost := lost_entries(delta, base.params)):
        _log.warning("round 1: rounding loses the change of %s", shortened(lost, MAX_NAMED))
        notices = (*(notices or ()), Notice.ENTRY_LOST)
    report = TrainingReport(
        notices=notices,
        unread=tuple(unread) if unread and update.num_examples else None,
        train_seconds=round(seconds, 6),
        metrics=metrics,
        epochs=evenly_spaced(progress.history, MAX_EPOCH_METRICS),
        machine=hardware(trainer_backend(trainer)),
    )
    sizes = {}
    if correction is not None and update.num_examples:
        sizes = _checked_step_sizes(update.step_sizes, delta)
    return Training(update=delta, examples=int(update.num_examples), metrics=metrics, step_sizes=sizes), report


@contextmanager
def _locating(progress: TrainingProgress) -> Iterator[None]:
    """Let an error about values that are not finite say where the training has first shown them."""
    try:
        yield
    except NonFiniteError as error:
        error.locate(step=progress.suspect_step(), epoch=progress.non_finite_epoch)
        raise


def reviewed(
    returned: Mapping[str, Any], *, round_number: int, examples: int, seconds: float, rounded: list[str], is_zero: bool
) -> tuple[Metrics, tuple[Notice, ...] | None]:
    """Log the end of a training, and return the finite ones of its ``returned`` metrics, and its notices.

    ``rounded`` has the result of `rounded_away`, and ``is_zero`` says that the update changes nothing.
    """
    metrics, left_out = finite_metrics(returned)
    if left_out:
        _log.warning("round %d: ignoring metrics that are not finite: %s", round_number, left_out)
    if _log.isEnabledFor(logging.INFO):  # a host with thousands of clients saves the time for the text
        _log.info(
            "round %d: trained on %d examples in %.2f s: %s", round_number, examples, seconds, metrics_text(metrics)
        )
    notices = []
    if privacy_source():  # a library for differential privacy is loaded
        notices.append(Notice.SECRET_NOISE)
    if nondeterminism.causes():
        notices.append(Notice.NOT_DETERMINISTIC)
    if rounded:
        _log.info("round %d: rounding loses a part of the change of %s", round_number, shortened(rounded, MAX_NAMED))
        notices.append(Notice.ROUNDED)
    if is_zero and examples:
        notices += [Notice.ZERO_UPDATE] if metrics else [Notice.ZERO_UPDATE, Notice.IDLE]
    if any(map(is_loss, left_out)) and not any(map(is_loss, metrics)):
        notices.append(Notice.NON_FINITE_LOSS)
    return metrics, tuple(notices) or None


def _watched_training(
    trainer: Trainer, params: Params, config: TrainConfig, edited: Sequence[str], reads: set[str]
) -> tuple[Update, list[str]]:
    """Call the trainer. Return its update, and the names of the settings that it never read.

    Raises:
        TrainerError: One of them was ``edited``. The round is not committed, so the edit can be undone.
    """
    if type(trainer) is BuiltinTrainer:  # it reads them all, and its steps may take only microseconds
        return trained(trainer, params, config), []
    update = trained(trainer, params, WatchedConfig.of(config, reads))
    if update.num_examples:
        check_edits_read(edited, reads)
    return update, unread_training(config, reads)


def _is_zero(delta: Params, base: Params) -> bool:
    """Return whether an update is all zeros. Its first values usually disprove that, without reading all of it."""
    firsts = ([fetched(arrays[name].reshape(-1)[:SAMPLE]) for arrays in (delta, base)] for name in delta)
    if any(steps_of(*pair).any() for pair in firsts):
        return False
    return not any(steps_of(*pair).any() for name in delta for pair in zipped_pieces(delta[name], base[name]))


def _checked_step_sizes(given: Mapping[str, float] | None, delta: Params) -> dict[str, float]:
    """Return the step sizes of the tensors that have moved; raise `TrainerError` if they are not valid."""
    sizes = {name: float(size) for name, size in (given or {}).items() if name in delta}
    if not sizes or not all(0 <= size < math.inf for size in sizes.values()):
        raise needs_sgd(
            "train returned no valid step_sizes for the model's tensors",
            "add config.correction to each gradient and return them, use a built-in model or TorchTrainer",
        )
    return {name: size for name, size in sizes.items() if size}


def trained(trainer: Trainer, params: Params, config: TrainConfig) -> Update:
    """Call the trainer. If it uses a privacy library, the seed in ``config`` is replaced by a secret one."""

    def replace_seed(secret_seed: int) -> None:
        object.__setattr__(config, "seed", secret_seed)  # it is frozen, and `vars` would count as reading all settings

    try:
        # `named` turns errors of the GPU's driver into ours.
        with named("training on the GPU"), secret_noise(replace_seed):
            adapter_within(trainer).begin_training()
            return trainer.train(params, config)
    except (Cancelled, GpuFailedError):
        raise
    except Exception:
        # Most libraries raise on empty data. Counting may read the data, so it is not done before every training.
        with suppress(ClientError):
            if announced_examples(trainer) == 0:
                return Update(params=params, num_examples=0)
        raise


def initial(trainer: Trainer, given: LoadedModel | None, task: StepTask) -> EncodedUpdate:
    """Create the initial model.

    Args:
        trainer: The trainer.
        given: Checkpoint to start from instead of the trainer's ``init``. It may have tensors that ``model.exclude``
            names; they are dropped.
        task: The task.

    Raises:
        ArchitectureError: The checkpoint has other tensors than the trainer's model.
        ClientError: The trainer returned no valid model.
        Exception: The trainer raised it.
    """
    began = time.perf_counter()
    preparation = first_preparation(trainer, given, task.preparation)
    prepare(trainer, preparation)
    params = checked_params(trainer.init(task.seed))
    if given is not None:
        params = fitted(trainer, given.params, params)
    make_own(params)  # copies the arrays that the trainer could still change
    seconds = time.perf_counter() - began
    report = TrainingReport(train_seconds=round(seconds, 6), machine=hardware(trainer_backend(trainer)))
    description = described(trainer, params)
    return encode_update(params, announced_examples(trainer) or 1, report, preparation, description)


def fitted(trainer: Trainer, saved: Params, own: Params) -> Params:
    """Return a saved model in the form of the trainer's own; raise `ArchitectureError` if it has other tensors."""
    personal = personal_of(trainer)
    grown = adapter_of(inner_trainer(trainer)).continued
    # A model that grows has other tensors than the initial one, so its trainer checks the checkpoint itself.
    if personal is None and grown is not None:
        return checked_params(grown(saved), what="the checkpoint")
    convert = getattr(trainer, "convert_state_dict", dict)
    params = checked_params(in_types_of(own, convert(saved)), what="the checkpoint")
    if personal is not None:
        params = personal.shared(params)
    try:
        compare_schema(TensorSchema.of_arrays(own), TensorSchema.of_arrays(params))
    except Refusal as refusal:
        message = f"the checkpoint of model.initFrom does not fit the model: {refusal.detail}"
        raise ArchitectureError(message) from refusal
    return params


def evaluate(trainer: Trainer, model: LoadedModel, task: StepTask) -> tuple[Metrics, list[str]]:
    """Return a model's finite metrics, and the names of the others.

    Raises:
        TrainerError: The trainer cannot evaluate, or returned no valid metrics.
        Exception: The trainer raised it.
    """
    if not callable(getattr(trainer, "evaluate", None)):
        raise TrainerError(f"trainer {type(trainer).__name__} has no method evaluate")
    prepare(trainer, model.preparation)
    config = EvalConfig(round=task.round, batch_size=task.question.batch_size, parameters=task.question.parameters)
    return evaluated(trainer, lent(trainer, model.params, "evaluate"), config)


def evaluated(trainer: Trainer, params: Params, config: EvalConfig) -> tuple[Metrics, list[str]]:
    """Call the trainer's ``evaluate``, and return its `finite_metrics`."""
    evaluation_mode = getattr(trainer, "module_in_evaluation", nullcontext)  # only a TorchTrainer has one
    with named("evaluating on the GPU"), evaluation_mode():
        return finite_metrics(trainer.evaluate(params, config), what="evaluate")


def trainer_backend(trainer: Trainer) -> Literal["cpu", "gpu"]:
    """Return the device that a trainer computes on; ``cpu`` by default."""
    return "gpu" if getattr(trainer, "backend", "cpu") == "gpu" else "cpu"


def announced_examples(trainer: Trainer) -> int | None:
    """Return the trainer's ``num_examples``, if it has one.

    Raises:
        TrainerError: It is not a count, or reading it failed.
    """
    try:
        count = getattr(trainer, "num_examples", None)
    except ClientError:
        raise
    except Exception as error:
        raise TrainerError(f"counting the training examples failed: {one_line(error)}") from error
    if count is None:
        return None
    check_examples(count)
    return int(count)


# Checks of what a trainer returns. The messages are for its author, who reads them in the job's status.


def checked_params(value: Any, *, what: str = "init") -> Params:
    """Validate a model.

    Args:
        value: The return value of a trainer's method.
        what: Name of the method for error messages.

    Returns:
        The same arrays in C order, not copied.

    Raises:
        TrainerError: It is not a dict of finite float32 and float64 arrays.
    """
    params = _arrays(value, what)
    for name, array in params.items():
        check_finite(array, name, what)
    return params


def all_finite(array: Array) -> bool:
    """Return whether all values are finite. Minimum and maximum are NaN if any value is; no mask is allocated."""
    if half_type(array):
        return all(math.isfinite(largest_half(piece)) for piece in pieces(array))
    return array.size == 0 or all(np.isfinite(piece.min()) and np.isfinite(piece.max()) for piece in pieces(array))


def delta_of(update: Any, base: Params) -> Params:
    """Return the difference between an update and its base model in float32.

    If either is float64, the difference is computed in float64 and then rounded.

    Args:
        update: The return value of `Trainer.train`.
        base: The model that the training started from.

    Raises:
        TrainerError: It is not an `Update`, has other arrays than ``base``, or no valid number of examples.
        NonFiniteError: A value is NaN or infinite, or its difference exceeds float32.
    """
    arrays, is_whole = _returned_arrays(update, base)
    return _subtract(arrays, base if is_whole else None)


def _returned_arrays(update: Any, base: Params) -> tuple[Params, bool]:
    """Return an update's arrays in a new dict, and whether they are a whole model instead of a difference."""
    if not isinstance(update, Update):
        raise TrainerError(f"train returned {_type_name(update)}; it has to return an Update")
    check_examples(update.num_examples)
    if update.num_examples == 0:  # its arrays are often NaN
        return no_change(base), False
    if (delta := as_packed(update.delta)) and (start := as_packed(base)) and delta.schema == start.schema:
        return delta, False
    arrays = _arrays(update.params if update.params is not None else update.delta, "train", base)
    check_shapes(arrays, base, "train returned other arrays than the model has")
    return arrays, update.delta is None


def _packed_delta(arrays: Params, base: Params, *, is_whole: bool) -> PackedArrays | None:
    """Return the difference as one vector, if it is one or has only small arrays. `_subtract` names any fault."""
    delta = as_packed(arrays)
    if delta is None:
        start = as_packed(base)
        if (
            start is None
            or is_on_disk(start.vector)
            or not all(array.size <= SMALL_ELEMENTS and array.dtype == np.float32 for array in arrays.values())
        ):
            return None
        delta = PackedArrays(start.schema, np.concatenate([arrays[name] for name in start], axis=None))
        if is_whole:
            with np.errstate(over="ignore", invalid="ignore"):  # checked below
                delta.vector -= start.vector
    return delta if all_finite(delta.vector) else None


def _subtract(arrays: Params, base: Params | None) -> Params:
    """Replace each array with its difference in float32, and return the dict. Without a base, it is one already."""
    for name in arrays:
        start = None if base is None else base[name]
        if half_type(arrays[name]):  # the aggregator subtracts
            check_finite(arrays[name], name, "train")
        elif is_unshared(arrays, name) and arrays[name].dtype == np.float32:
            _subtract_in_place(arrays[name], start, name)
        else:
            arrays[name] = _delta(arrays[name], start, name)
    return arrays


def _subtract_in_place(array: Array, base: Array | None, name: str) -> None:
    if base is None:
        check_finite(array, name, "train")
        return
    values = array.reshape(-1)
    start = base.reshape(-1)
    for begin in range(0, values.size, SMALL_ELEMENTS):
        block = slice(begin, begin + SMALL_ELEMENTS)
        values[block] = _delta(values[block], start[block], name, whole=array)


def check_examples(count: Any) -> None:
    """Raise `TrainerError` unless a number of examples is an integer of at least 0."""
    if isinstance(count, bool) or not isinstance(count, int | np.integer) or count < 0:
        raise TrainerError(f"num_examples is {count!r}, expected an integer of at least 0")


def finite_metrics(metrics: Any, *, what: str = "train") -> tuple[Metrics, list[str]]:
    """Return the finite metrics, and the names of those that are not finite. Any others are dropped with a warning.

    Raises:
        TrainerError: They are not a mapping.
    """
    if not isinstance(metrics, Mapping):
        raise TrainerError(f"{what} returned {_type_name(metrics)} as metrics, expected a dict of numbers")
    numbers: Metrics = {}
    for name, value in metrics.items():
        if isinstance(name, str) and 1 <= len(name) <= MAX_METRIC_NAME:
            with suppress(TypeError, ValueError, OverflowError, RuntimeError):  # the last is PyTorch's
                numbers[name] = float(value)
    kept = foremost(numbers)  # as many names as fit into a message
    if len(kept) < len(metrics):
        dropped = [str(name)[:MAX_METRIC_NAME] for name in metrics if name not in kept]
        _warn_of_dropped(shortened(dropped, MAX_NAMED))
    finite = {name: numbers[name] for name in kept if math.isfinite(numbers[name])}
    return finite, [name for name in kept if name not in finite]


@lru_cache(maxsize=16)  # once, not in every epoch
def _warn_of_dropped(names: str) -> None:
    _log.warning(
        "ignoring the metrics %s: a round holds %d single numbers, with names of up to %d characters",
        names,
        MAX_METRICS,
        MAX_METRIC_NAME,
    )


def _arrays(value: Any, what: str, base: Params | None = None) -> Params:
    """Validate names and types of arrays, not their values. An array may also have the type that it has in ``base``."""
    if not isinstance(value, Mapping) or not value:
        raise TrainerError(f"{what} returned {_type_name(value)}, expected a dict with at least one numpy array")
    params: Params = {}
    for name, array in value.items():
        if not isinstance(name, str) or not name:
            raise TrainerError(f"{what} returned a dict with the key {name!r}; expected strings")
        if not isinstance(array, np.ndarray | np.generic):
            hint = "; convert it with .detach().cpu().numpy()" if hasattr(array, "detach") else ""
            raise TrainerError(f"{what} returned {name!r} as {_type_name(array)}, expected a numpy array{hint}")
        is_as_given = base is not None and name in base and base[name].dtype == array.dtype
        if array.dtype not in FLOAT_TYPES and not is_as_given:
            raise TrainerError(
                f"{what} returned {name!r} of type {array.dtype}, expected float32 or float64: keep counters in the "
                "trainer, or convert them"
            )
        params[name] = np.asarray(array, order="C")
    return params


def check_finite(array: Array, name: str, what: str) -> None:
    """Raise `NonFiniteError` unless all values that a method has returned are finite."""
    if all_finite(array):
        return
    bad = int(array.size - sum(np.isfinite(widened(piece)).sum() for piece in pieces(array)))
    if half_type(array) is DType.F16:
        remedy = "float16 has too small a range for most optimizers, so use bfloat16 or training.mixedPrecision"
    elif what == "train":
        remedy = "a lower learningRate often helps"
    else:
        remedy = "keep a constant, such as a mask, in the trainer"
    raise NonFiniteError(f"{what} returned {name!r} with {bad} of {array.size} values that are not finite; {remedy}")


def _delta(array: Array, base: Array | None, name: str, whole: Array | None = None) -> Array:
    """Return the difference as a new array. ``array`` may be a part of ``whole``, which an error then describes."""
    with np.errstate(over="ignore", invalid="ignore"):  # checked below
        delta = array.astype(np.float32) if base is None else np.asarray(array - base, dtype=np.float32)
    if all_finite(delta):
        return delta
    check_finite(array if whole is None else whole, name, "train")
    raise NonFiniteError(f"train moved {name!r} by more than a float32 can hold; a lower learningRate often helps")


def _type_name(value: Any) -> str:
    kind = type(value)
    return "None" if value is None else f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
