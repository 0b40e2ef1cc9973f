"""`TorchTrainer`, the base class with which users train a PyTorch module in a job.

A subclass creates the module, and may override the methods under "For subclasses". The client calls those under "For
the client": in each round, `train` loads the job's model, runs `fit`, and returns the difference. A *scratch buffer* is
a constant that a training changes, which is allowed only if nothing reads it.

Names with one underscore belong to the user's subclass. Ours have two, and other modules go through the
`Adapter`. Stored states count positions among the attributes, so their number and order have to stay.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cached_property
from typing import Any, ClassVar, Final, Literal, TypeAlias, cast

import torch
from typing_extensions import override

from fedjob_client._adapter import METHODS, Adapted, Adapter
from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._gpu import named
from fedjob_client._instrumentation.step_meter import meter_of
from fedjob_client._instrumentation.watched_settings import WatchedConfig, reads_of
from fedjob_client.data.dataset import Dataset, seed_everything
from fedjob_client.errors import DataError, SettingsError, TrainerError
from fedjob_client.randomness import seed_training
from fedjob_client.torch import _single_rows
from fedjob_client.torch import _state_dict as state_dict
from fedjob_client.torch import _tensor_roles as fates
from fedjob_client.torch._adapter import check_loadable
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._classification import default_loss, default_metrics, default_probabilities
from fedjob_client.torch._construction import attributes_restored, drop_gradients, write_counts, write_marks
from fedjob_client.torch._counting import default_count, with_checked_counts
from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._device import (
    ELSEWHERE,
    choose_device,
    devices_of_steps,
    gpus_with_memory,
    is_on_one_device,
    rank_devices,
    usable_gpus,
)
from fedjob_client.torch._difference import TensorSnapshot
from fedjob_client.torch._frozen import has_personal_output, sketch_of
from fedjob_client.torch._internals import Feature, require
from fedjob_client.torch._late_adapters import refusing_adapters
from fedjob_client.torch._loop import Loop, Means
from fedjob_client.torch._passes import Passes
from fedjob_client.torch._pictures import Pictures
from fedjob_client.torch._proximal import check_term, each_step, step_hook
from fedjob_client.torch._schedulers import following_round
from fedjob_client.torch._scratch import ScratchBuffers
from fedjob_client.torch._shortcuts import PlainSgd, in_whole_batches
from fedjob_client.torch._stepper import Stepper, planned_steps
from fedjob_client.torch._tensors import _borrowed, _set_modes, halves_of, in_mode, stored_view, tensors_of, to_array
from fedjob_client.trainer import (
    Array,
    ClientContext,
    EvalConfig,
    Metrics,
    Params,
    TrainConfig,
    Update,
    check_shapes,
    make_trainer,
)
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol.training import Precision

MODULE_BOOKKEEPING: Final = frozenset(vars(torch.nn.Module()))
"""PyTorch's own attributes of every module."""
Fit: TypeAlias = Callable[[TrainConfig], tuple[int, Mapping[str, Any]]]


class TorchTrainer(Adapted):
    """Trainer of a `torch.nn.Module`.

    Implement `make_model`. You may override `make_loader` for your own data, `forward` for modules whose argument is
    not a single tensor, `loss`, `metrics`, `outputs`, `make_optimizer`, and `fit` for your own training loop.
    """

    task: ClassVar[Literal["classification", "regression"]] = "classification"
    """Selects the default `loss`, `metrics` and `outputs`."""
    shared: ClassVar[Literal["all", "trainable"]] = "all"
    """Tensors in the job's model: all real and complex ones, or only those that a training is expected to change.

    ``"trainable"`` means parameters that require a gradient, and the statistics of normalisation layers. Each client
    creates the frozen part in `make_model`, which runs with the job's seed. Adapters of PEFT are named as in
    ``adapter_model.safetensors``.
    """
    also_shared: ClassVar[Sequence[str]] = ()
    """Patterns of further tensors to share, such as ``["*.steps"]``. The mean of integers is rounded."""
    adds_proximal_term: ClassVar[bool | None] = None
    """True if your loop adds FedProx's term itself. You must set it if your loop reads ``config.proximal_mu``."""
    splits_batches: ClassVar[bool] = False
    """Set it to true to train on all of a client's ``gpus``: the default `fit` then splits each batch among them.

    `loss` has to be a mean over the examples. Copies of the trainer in other processes call `forward`, `loss`,
    `metrics` and `count`; these copies do not have the client's data.
    """
    num_test_examples: int | None = None
    """Number of held-out examples in the last evaluation. It is the weight of this client's metrics."""
    device_problem: str | None = None
    """The reason why the trainer uses the CPU although ``device`` allows a GPU."""
    __stepped_on_cpu = False
    __gpus_seen: int | None = None
    """GPUs that the last training has used, if it stepped in this process alone."""
    __test_loader_examples: int | None = None
    __write_marks: Mapping[str, object] | None = None
    """Fingerprints of the tensors after ``make_model``, which show whether a subclass's constructor loads weights."""
    __first_modes: Mapping[Any, bool] | None = None
    """The mode of each layer after the constructor; ``None`` until `__end_construction`."""
    __halves: Mapping[str, str] | None = None
    """The tensors that were in 16 bits after the last call. The client may download them in that type."""
    __input_type: Any = None
    """The type of the parameters during the default `fit`. An instance has it only then, so no state contains it."""
    BOOKKEEPING: Final = frozenset(
        {"context", "device", "device_problem", "model", "num_test_examples"}
        | {f"_TorchTrainer__{name}" for name in ("initial", "buffers", "first_modes", "write_marks", "fates", "halves")}
        | {
            f"_TorchTrainer__{name}"
            for name in ("scratch_buffers", "stepped_on_cpu", "gpus_seen", "test_loader_examples")
        }
    )
    """Attributes that fedjob manages itself. A host, which runs many clients in turn, does not store them as a client's
    state."""

    def __init__(self, context: ClientContext) -> None:
        require(Feature.TRAINER)
        self.context = context
        self.device, self.device_problem = context.once(
            ("device", context.device), lambda: choose_device(context.device)
        )
        torch.set_num_threads(context.threads)
        seed_everything(context.seed)
        self.model = self.make_model().to(self.device)
        self.__write_marks = write_marks(self.model) if self.shared == "all" else None
        if self.shared != "all":
            self.__tensors()  # refuses settings that do not fit the module

    @property
    def backend(self) -> str:
        """The device that trains: ``cpu`` or ``gpu``."""
        return "gpu" if self.device.type == "cuda" and not self.__stepped_on_cpu else "cpu"

    @property
    def num_examples(self) -> int | None:
        """Number of training examples; ``None`` if the loader has no length."""
        fit_reads_own_data = self.__has_own("fit") and not self.__has_own("make_loader")
        if self.context.role != "Trainer" or fit_reads_own_data:
            return None
        try:
            examples = getattr(self.make_loader("train", 1, torch.Generator()), "dataset", None)
        except ValueError as error:
            if not str(error).endswith(_NOTHING_TO_SHUFFLE):
                raise
            return 0
        return len(examples) if isinstance(examples, Sized) else None

    # For subclasses

    def make_model(self) -> Any:
        """Create the module, and load its weights if it is pretrained. Runs with the job's seed."""
        raise TrainerError(f"{type(self).__name__} has no method make_model")

    def make_loader(self, split: Literal["train", "test"], batch_size: int, generator: Any = None) -> Iterable[Any]:
        """Return the batches of one epoch, by default from the manifest's dataset.

        Args:
            split: Training examples of this client, or held-out ones.
            batch_size: Number of examples in a batch.
            generator: A `torch.Generator` for shuffling, or ``None`` for PyTorch's own, which is seeded as well.
        """
        examples = getattr(self.data, split)
        y = examples.y if self.task == "classification" else examples.y.astype("float32")
        tensors: Any = (
            Pictures(examples.x, torch.from_numpy(y))
            if isinstance(examples.x, LazyExamples)
            else torch.utils.data.TensorDataset(torch.from_numpy(examples.x.astype("float32")), torch.from_numpy(y))
        )
        drop_last = False
        # BatchNorm may refuse a last batch of one row. The default loop skips that itself, but a user's does not.
        is_for_own_loop = split == "train" and type(self).fit is not TorchTrainer.fit
        if is_for_own_loop and len(y) % (batch_size or 1) == 1:
            first_input, _ = tensors[0]
            single_row = first_input[None].to(self.device, copy=True)
            drop_last = _single_rows.is_refused(self.model, self.__in_own_type(single_row))
        loader: Iterable[Any] = torch.utils.data.DataLoader(
            tensors, batch_size, shuffle=split == "train", generator=generator, drop_last=drop_last
        )
        return loader

    def forward(self, batch: Any) -> tuple[Any, Any]:
        """Return the outputs of `model` for a batch, and the targets. By default a batch is ``x, y``."""
        x, y = batch
        return self.model(self.__in_own_type(x)), y

    def count(self, batch: Any) -> int:
        """Return the number of examples in a batch, by default the length of its first tensor.

        The default is compared with the loader, and a batch that contradicts it is refused.
        """
        return default_count(batch)

    def loss(self, outputs: Any, targets: Any) -> Any:
        """Return the mean loss of a batch: cross-entropy, or the mean squared error for regression."""
        if self.task == "classification":
            return default_loss(outputs, targets)
        return torch.nn.functional.mse_loss(outputs.float().reshape(targets.shape), targets)

    def metrics(self, outputs: Any, targets: Any) -> Mapping[str, Any]:
        """Return other mean metrics of a batch by name: the accuracy, if the outputs have an axis of classes.

        Return tensors rather than numbers: they are read at the end of the epoch, so that the GPU does not wait.
        """
        if self.task == "classification":
            return default_metrics(outputs, targets, has_own_loss=self.__has_own("loss"))
        return {}

    def outputs(self, inputs: Any) -> Any:
        """Return the predictions for a tensor of inputs: class probabilities, or values."""
        values = self.model(inputs).float()
        if self.task != "classification":
            return values
        has_own_loss = self.__has_own("loss", "forward", "fit", "train")  # each may move the axis of classes
        return default_probabilities(values, len(inputs), has_own_loss=has_own_loss)

    def make_up_examples(self) -> Sequence[Any]:
        """Return at least three invented items like those of the loader's dataset, for differential privacy.

        The client checks the gradients on them. By default, the client generates such items from small numbers.
        """
        return ()

    def make_optimizer(self, parameters: Iterable[Any], config: TrainConfig) -> Any:
        """Create the manifest's optimizer for the parameters that are not frozen."""
        settings = config.optimizer
        make = {"SGD": torch.optim.SGD, "Adam": torch.optim.Adam, "AdamW": torch.optim.AdamW}.get(settings.name)
        if make is None:
            raise SettingsError(
                f"training.optimizer.name: {settings.name!r} is not known; known: SGD, Adam, AdamW; or override "
                "make_optimizer"
            )
        remaining = dict(settings.parameters)
        options: dict[str, Any] = {
            torch_name: remaining.pop(name) for name, torch_name in _OPTIMIZER_OPTIONS.items() if name in remaining
        }
        if settings.name != "SGD" and ("beta1" in remaining or "beta2" in remaining):
            options["betas"] = (remaining.pop("beta1", 0.9), remaining.pop("beta2", 0.999))
        if remaining:
            raise SettingsError(f"training.optimizer.parameters: {settings.name} has no {', '.join(sorted(remaining))}")
        try:
            return make(parameters, lr=config.learning_rate, **options)
        except (TypeError, ValueError) as error:
            raise SettingsError(f"training.optimizer.parameters: {settings.name}: {error}") from error

    def fit(self, config: TrainConfig) -> tuple[int, Mapping[str, Any]]:
        """Train `model`, which holds the round's model, on `device`. Override it for your own training loop.

        The random number generators of PyTorch, NumPy and Python are seeded. Before each optimizer step, FedProx's term
        is added to the gradient, and a cancelled training stops. Call ``config.on_epoch(epoch, metrics)`` to report
        progress.

        Returns:
            The number of training examples, which is the weight of the update, and metrics by name.
        """
        passes = Passes(self, config)
        parameters = [item for item in self.model.parameters() if item.requires_grad]
        meter = meter_of(config)
        meter.planned_steps = planned_steps(passes.loader, config)
        stepper = Stepper(self.__new_optimizer(parameters, config), parameters, self.device, config)
        sums = Means()
        skipped = 0
        with self.__default_loop(stepper, config) as loop, self.__fixed_input_type():
            loop.meter = meter
            for epoch, loader in enumerate(passes, 1):
                previous_count = sums.count
                sums, skipped = loop.epoch(self.__batches(loader, config.batch_size))
                if previous_count and not sums.count:
                    raise DataError(
                        f"training: epoch {epoch} has no examples; make_loader has to return batches that repeat"
                    )
                config.on_epoch(epoch, sums.means())
                if stepper.is_done:
                    break
        if not sums.count:
            return 0, sums.means()
        examples = passes.examples or (sums.count + skipped)
        return examples, sums.means()

    # For the client

    def init(self, seed: int) -> Params:
        """Return the initial model: new weights from the seed, unless the constructor has set or loaded some."""
        self.__ensure_constructed()
        if self.__initial is not None:
            return {name: array.copy() for name, array in self.__initial.items()}
        with self.__drawn(seed):
            params = _arrays(self.__tensors())
            constants = fates.constants_of(self.model, self.__fates)
        # Every client creates its constants with the job's seed. Check that the new weights belong to the same ones.
        job_seed = self.context.seed
        if seed == job_seed or self.__draw_constants(job_seed) == constants:
            return params
        with reproducible():  # fills the memory of torch.empty, which would otherwise look like random values
            are_random = self.__draw_constants(seed) != self.__draw_constants(job_seed)
        if not are_random:
            return params
        # The constants are random, so take the weights from the job's seed as well.
        params.clear()  # frees their memory
        with self.__drawn(job_seed):
            return _arrays(self.__tensors())

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Call `fit`, and return the change of the model, computed in the module's dtypes."""
        return self.train_with(self.fit, params, config)

    def train_with(self, fit: Fit, params: Params, config: TrainConfig) -> Update:
        """Do the same as `train` with another training loop, such as the loop for differential privacy."""
        with named("training on the GPU"), reproducible():
            self.__ensure_constructed()
            drop_gradients(self)
            self.load(params)
            tensors = self.__tensors()
            only_reads = "train" in self.__adapter__().only_reads
            start = TensorSnapshot(tensors, params, is_only_copied=only_reads)
            seed_training(config.seed)
            self.model.train()
            constants = fates.constants_of(self.model, self.__fates)
            writes = write_counts(tensors)
            watched_fit = self.__scratch_buffers.watched(self, fit)
            with refusing_adapters(self), following_round(self, config.round):
                count, metrics, sizes = self.__hooked_fit(watched_fit, config, tensors)
            changed = fates.changed_constants(self.model, self.__fates, constants)
            if only_reads:  # then no code of a subclass follows, which may need gradients
                torch.nn.Module.zero_grad(self.model)  # frees memory for the difference
            delta, lost = start.changes(self.__tensors())
            if config.round > 1 and writes == write_counts(tensors) and not any(item.any() for item in delta.values()):
                metrics = {}  # the loop has not run, so they are stale, and would pass for convergence
            self.__note_halves()
            # Changed constants have to be scratch buffers, which cannot be verified in the processes of other ranks.
            if changed and len(self.__rank_devices()) > 1:
                raise fates.lost_error(changed)
            self.__scratch_buffers.admit(self, self.__twin, changed, params, config)
        if lost:
            raise TrainerError(
                f"the job's model lacks {shortened(lost, 10)}, which the training changes; start a new job from this "
                "model with model.initFrom"
            )
        return Update(delta=delta, num_examples=count, metrics=metrics, step_sizes=sizes)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return loss and metrics over the held-out examples."""
        sums = Means()
        with named("evaluating on the GPU"), torch.no_grad(), reproducible():
            self.load(params)
            self.model.eval()
            loader = self.make_loader("test", config.batch_size, torch.Generator())
            for batch in self.__batches(loader, config.batch_size):
                outputs, targets = self.forward(on_device(self.device, batch))
                sums.add({"loss": self.loss(outputs, targets), **self.metrics(outputs, targets)}, self.count(batch))
            if sums.count == 0:
                raise DataError("evaluation: there are no held-out examples")
            self.num_test_examples = sums.count
            return sums.means()

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return one output per row of ``inputs``."""
        with named("predicting on the GPU"), torch.no_grad():
            self.load(params)
            self.model.eval()
            predictions: Array = self.outputs(self.__in_own_type(torch.as_tensor(inputs).to(self.device))).cpu().numpy()
        return predictions

    @contextmanager
    def module_in_evaluation(self) -> Iterator[None]:
        """Keep `model` in evaluation mode within the block. The client wraps `evaluate` in it, even an override."""
        self.__reset_module()
        with in_mode(self.model, training=False), self.__counting_test_loaders():
            yield
        self.__note_halves()

    def tensor_fates(self) -> dict[str, str]:
        """Return for each parameter and buffer whether it is shared, local, constant or unread."""
        return {entry.name: entry.fate.value for entry in self.__fates}

    def describe_tensors(self) -> ModelDescription:
        """Describe the job's model. An external client omits its constant tensors, since they may hold its data."""
        is_partial = self.shared == "trainable"
        is_member = self.context.is_member
        return state_dict.describe(self.model, self.__fates, is_partial=is_partial, with_constants=not is_member)

    def convert_state_dict(self, saved: Params) -> Params:
        """Return the tensors of the job's model, selected from the file that ``model.initFrom`` names."""
        return state_dict.converted(self.model, self.__fates, saved)

    @cached_property
    def data(self) -> Dataset:
        """The client's part of the manifest's dataset."""
        return self.context.load_data()

    @contextmanager
    def __counting_test_loaders(self) -> Iterator[None]:
        """Note the size of the test loader that an overridden `evaluate` asks for."""
        make_loader = self.make_loader
        self.__test_loader_examples = None
        if "make_loader" in vars(self):  # an attribute of the user's
            yield
            return

        def counting(*arguments: Any, **named: Any) -> Iterable[Any]:
            loader: Any = make_loader(*arguments, **named)
            split = arguments[0] if arguments else named.get("split")
            if split == "test" and isinstance(loader, torch.utils.data.DataLoader) and loader.batch_size:
                self.__test_loader_examples = len(loader.sampler) if isinstance(loader.sampler, Sized) else None
            return cast("Iterable[Any]", loader)

        vars(self)["make_loader"] = counting
        try:
            yield
        finally:
            del vars(self)["make_loader"]

    @override
    def __adapter__(self) -> Adapter:
        return Adapter(
            end_construction=self.__end_construction,
            begin_training=self.__reset_module,
            only_reads=[method for method in METHODS if self.__only_reads(method)],
            halves=self.__halves or {},
            module_tensors=self.__tensors,
            learned_tensors=lambda: [name for name, value in self.__tensors().items() if value.requires_grad],
            frozen=lambda: None if self.shared == "all" else sketch_of(self.model, self.__fates),
            has_personal_output=lambda: has_personal_output(self.model, self.__fates),
            check_export=lambda: check_loadable(self, self.__fates),
            idle_gpus=self.__idle_gpus,
            epoch_size=self.__epoch_size,
            test_examples=self.__test_loader_examples,
        )

    def __batches(self, loader: Iterable[Any], batch_size: int) -> Iterable[Any]:
        has_own_count = self.__has_own("count") or "count" in vars(self)
        return in_whole_batches(loader if has_own_count else with_checked_counts(loader, batch_size))

    def __twin(self, context: ClientContext, rehearsal: ScratchBuffers) -> "TorchTrainer":
        """Return a new trainer for a rehearsal."""
        twin = cast("TorchTrainer", make_trainer(type(self), context))
        twin.__scratch_buffers = rehearsal  # noqa: SLF001 - of this class
        twin.__buffers = []  # noqa: SLF001 - keeps load from resetting the buffers, which would erase their taint
        return twin

    def __in_own_type(self, x: Any) -> Any:
        """Convert floating-point inputs to the type of the parameters; integers are indices of embeddings."""
        return x.to(self.__input_type or self.__parameter_type()) if x.is_floating_point() else x

    def __parameter_type(self) -> Any:
        return next((item.dtype for item in self.model.parameters() if item.is_floating_point()), torch.float32)

    @contextmanager
    def __fixed_input_type(self) -> Iterator[None]:
        """Spare each batch the search of the module. A user's own loop may change the type, so it does not get this."""
        self.__input_type = self.__parameter_type()
        try:
            yield
        finally:
            del self.__input_type

    def __epoch_size(self, loader: Any) -> int | None:
        """Return the number of examples in a whole epoch, if the loader tells it."""
        is_usual = isinstance(loader, torch.utils.data.DataLoader) and loader.batch_size and not self.__has_own("count")
        if not (is_usual and isinstance(loader.sampler, Sized)):
            return None
        examples = len(loader.sampler)
        dropped: int = examples % loader.batch_size if loader.drop_last else 0
        return examples - dropped

    def __new_optimizer(self, parameters: Sequence[Any], config: TrainConfig) -> Any:
        is_own = getattr(self.make_optimizer, "__func__", None) is not TorchTrainer.make_optimizer
        is_plain = not is_own and config.optimizer.name == "SGD" and not config.optimizer.parameters
        is_plain &= config.mixed_precision is not Precision.FLOAT16  # its scaler needs a real optimizer
        if is_plain and PlainSgd.fits(parameters):  # false under FedProx or Scaffold, which need optimizer hooks
            return PlainSgd(parameters, config.learning_rate, step_hook(config))
        return self.make_optimizer(parameters, config)

    def __default_loop(self, stepper: Stepper, config: TrainConfig) -> AbstractContextManager[Loop]:
        if len(devices := self.__rank_devices()) < 2:
            return nullcontext(Loop(self, stepper))
        from fedjob_client.torch._ranks.leader import on_ranks  # noqa: PLC0415 - not every build has torch.distributed

        return on_ranks(self, stepper, devices, config)

    def __rank_devices(self) -> list[Any]:
        return rank_devices(self.device) if self.splits_batches else [self.device]

    def __has_own(self, *methods: str) -> bool:
        """Return whether the trainer's class overrides any of some methods."""
        return any(getattr(type(self), name) is not getattr(TorchTrainer, name) for name in methods)

    def __idle_gpus(self) -> str | None:
        """Say which share of several requested GPUs it uses, and the remedy; ``None`` if it may use them all."""
        usable = usable_gpus(self.device)
        used = self.__gpus_seen
        if usable < 2:
            return None
        if self.context.role != "Trainer":
            is_known = not self.__has_own("evaluate") and is_on_one_device(self.model)
            return f"uses 1 of {usable} GPUs; set evaluation.gpus: 1" if is_known else None
        has_own_loop = self.__has_own("fit", "train")
        trains_on_one_device = not (self.splits_batches or has_own_loop)
        if used is None and trains_on_one_device and is_on_one_device(self.model):
            used = 1
        if not used or used >= usable:
            return None
        remedy = "use the default fit with splits_batches = True" if has_own_loop else "set splits_batches = True"
        return f"uses {used} of {usable} GPUs; {remedy} in {type(self).__name__}, or set gpus: {used}"

    def load(self, params: Params) -> None:
        """Copy the job's model into `model`. Use it in your own `evaluate`."""
        self.__ensure_constructed()
        with torch.no_grad():
            absent = {entry.name for entry in self.__fates if not entry.is_required} - params.keys()
            state = {name: value for name, value in self.__tensors().items() if name not in absent}
            shapes = {name: stored_view(value) for name, value in state.items()}
            check_shapes(params, shapes, "the job's model does not fit the module")
            for buffer, initial in self.__buffers:  # a partial model does not replace all buffers
                buffer.copy_(initial)
            for name, value in state.items():
                value.copy_(_borrowed(params[name], value))
            if extra := {name: value for name, value in state.items() if name.endswith("_extra_state")}:
                self.model.load_state_dict(extra, strict=False)  # get_extra_state may have returned a copy

    @cached_property
    def __fates(self) -> list[fates.Entry]:
        exclude = self.context.model.exclude
        return fates.assign(self.model, shared=self.shared, also_shared=self.also_shared, exclude=exclude)

    @cached_property
    def __scratch_buffers(self) -> ScratchBuffers:
        return self.context.once(("scratch buffers", type(self)), ScratchBuffers)

    def __tensors(self) -> dict[str, Any]:
        """Return the shared and local tensors, by their names in the job."""
        tensors = tensors_of(self.model)
        return {entry.name: tensors[entry.key] for entry in self.__fates if entry.is_trained}

    def __end_construction(self) -> None:
        """Note the module as the constructors of all subclasses have left it."""
        vars(self).pop("_TorchTrainer__fates", None)  # clears the cached property
        is_partial = self.shared != "all"
        has_initial_weights = is_partial or write_marks(self.model) != self.__write_marks
        self.__initial = _arrays(self.__tensors()) if has_initial_weights else None
        self.__buffers = [(item, item.clone()) for item in self.model.buffers()] if is_partial else []
        self.__first_modes = {layer: layer.training for layer in self.model.modules()}
        if any(item.dtype in (torch.bfloat16, torch.float16) for item in self.model.parameters()):
            self.__halves = halves_of(self.__tensors())

    def __note_halves(self) -> None:
        """Stop using 16 bits for downloads once the user's code has changed a tensor's type."""
        if self.__halves and self.__halves != halves_of(self.__tensors()):
            self.__halves = None

    def __ensure_constructed(self) -> None:
        if self.__first_modes is None:  # it was created without make_trainer
            self.__end_construction()

    def __reset_module(self) -> None:
        """Start a call as a new process would: without gradients, and in the constructor's mode."""
        self.__ensure_constructed()
        drop_gradients(self)
        modes = self.__first_modes or {}
        if any(layer.training != mode for layer, mode in modes.items()):
            _set_modes(self.model, modes)

    def __only_reads(self, method: str) -> bool:
        """Return whether `train` or `evaluate` passes its arrays to no code of the user, so that they need no copy."""
        names = (method, "load", "train_with")
        return all(getattr(getattr(self, name), "__func__", None) is getattr(TorchTrainer, name) for name in names)

    def __draw_constants(self, seed: int) -> Mapping[str, object]:
        with self.__drawn(seed):
            return fates.constants_of(self.model, self.__fates)

    @contextmanager
    def __drawn(self, seed: int) -> Iterator[None]:
        """Within the block, replace `model` with a new module from a seed."""
        seed_everything(seed)
        with attributes_restored(self):
            self.model = self.make_model()
            vars(self).pop("_TorchTrainer__fates", None)
            yield

    def __hooked_fit(
        self, fit: Fit, config: TrainConfig, tensors: Mapping[str, Any]
    ) -> tuple[int, dict[str, Any], dict[str, float] | None]:
        """Call a loop with the optimizer hooks for FedProx and Scaffold; return examples, metrics and step sizes."""
        shared = {entry.name: tensors[entry.name] for entry in self.__fates if entry.fate is fates.Fate.SHARED}
        needs_term = config.proximal_mu and not self.adds_proximal_term
        watched = config if isinstance(config, WatchedConfig) else WatchedConfig.of(config, set())
        with each_step(watched, self.model.parameters() if needs_term else (), shared) as term:
            reads_of(watched).difference_update(("proximal_mu", "correction"))  # only the loop's own reading counts
            count, metrics = self.__checked_fit(fit, watched)
        if needs_term and count:
            check_term(was_added=term.was_added, was_read=watched.has_told_mu, declared=self.adds_proximal_term)
            reads_of(watched).add("proximal_mu")  # so that it is not reported as an ignored setting
        if "correction" in reads_of(watched) and config.correction:
            raise TrainerError("fit reads config.correction, which the optimizer's steps get already; remove that code")
        step_sizes = term.corrected.sizes() if term.corrected and count else None
        return count, metrics, step_sizes

    def __observed_fit(self, fit: Fit, config: TrainConfig) -> tuple[int, Mapping[str, Any]]:
        """Call `fit`, and note if it leaves the GPU idle."""
        with devices_of_steps(self.model) as devices:
            answer = fit(config)
        self.__stepped_on_cpu = devices == {"cpu"}
        can_count_gpus = "cuda" in devices and ELSEWHERE not in devices and usable_gpus(self.device) > 1
        self.__gpus_seen = gpus_with_memory() if can_count_gpus else None
        self.device_problem = "fit moves the module to the CPU: keep it on self.device" if devices == {"cpu"} else None
        return answer

    def __checked_fit(self, fit: Fit, config: TrainConfig) -> tuple[int, dict[str, Any]]:
        try:
            answer = self.__observed_fit(fit, config) if self.device.type == "cuda" else fit(config)
        except ValueError as error:
            is_empty_client = str(error).endswith(_NOTHING_TO_SHUFFLE) and not self.num_examples
            if not is_empty_client:
                raise
            return 0, {}
        if not isinstance(answer, tuple) or len(answer) != 2 or not isinstance(answer[1], Mapping):
            raise TrainerError(f"fit returned {type(answer).__name__}, expected (number of examples, metrics)")
        count, metrics = answer
        return count, {
            name: value.item() if torch.is_tensor(value) and value.numel() == 1 else value
            for name, value in metrics.items()
        }


_NOTHING_TO_SHUFFLE: Final = "num_samples=0"
"""End of the error of a DataLoader that is to shuffle an empty data set."""
_OPTIMIZER_OPTIONS: Final = {
    "momentum": "momentum",
    "dampening": "dampening",
    "nesterov": "nesterov",
    "weightDecay": "weight_decay",
    "epsilon": "eps",
}
"""Names of optimizer parameters in the manifest, and in PyTorch."""


def _arrays(tensors: Mapping[str, Any]) -> Params:
    return {name: to_array(value) for name, value in tensors.items()}
