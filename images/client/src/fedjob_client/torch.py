"""Train PyTorch modules. Subclass `TorchTrainer` and create the module.

For example, with the manifest's data set::

    import torch
    from fedjob_client.torch import TorchTrainer

    class MyTrainer(TorchTrainer):
        def make_model(self):
            return torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))

For your own data override `TorchTrainer.make_loader`, for your own training loop `TorchTrainer.fit`. PyTorch is not a
dependency of this package; install it yourself.

Unless `TorchTrainer.shared` is ``"trainable"``, the job's model consists of the module's state dict as follows:

- **Floating-point tensors** (parameters and buffers, frozen ones too) are included: float64 as it is, other types as
  float32, which represents float16 and bfloat16 exactly. The client rounds them to the module's types again. An update
  is the difference between the tensors after and before the training *in the module's types*, so a tensor that the
  training does not change keeps its bits.
- **Integer and boolean tensors** (BatchNorm's ``num_batches_tracked``, masks) stay in the module, since their mean is
  not a value of their type. They are reset when the process restarts.
- ``model.exclude`` of the manifest keeps further tensors at the client.
"""

import math
import os
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sized
from contextlib import contextmanager
from functools import cached_property
from typing import Any, ClassVar, Final, Literal

import torch
from torch.optim.optimizer import register_optimizer_step_pre_hook

from fedjob_client.data.dataset import Dataset, seed_everything
from fedjob_client.errors import DataError, GpuUnavailableError, SettingsError, TrainerError
from fedjob_client.gpu import named
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update, check_shapes
from fedjob_protocol.config import Device


@contextmanager
def each_step(config: TrainConfig, parameters: Iterable[Any]) -> Iterator[None]:
    """Before each optimizer step, stop a cancelled training and add the gradient of FedProx's proximal term.

    The term is mu/2 · |w - w_start|²: Li et al. 2020, "Federated Optimization in Heterogeneous Networks",
    arXiv:1812.06127, equation 2.

    Args:
        config: The training.
        parameters: The model's parameters before the training.
    """
    mu = config.proximal_mu
    start = {item: item.detach().clone() for item in parameters if item.requires_grad} if mu else {}

    def prepare(optimizer: Any, *_: Any) -> None:
        config.check_cancelled()
        for item in (item for group in optimizer.param_groups for item in group["params"]):
            if item in start and item.grad is not None:
                item.grad.add_(item.detach() - start[item], alpha=mu)

    handle = register_optimizer_step_pre_hook(prepare)
    try:
        yield
    finally:
        handle.remove()


@contextmanager
def reproducible() -> Any:
    """Make PyTorch use deterministic algorithms, and warn if there is none."""
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")  # read when cuBLAS is first used
    before = torch.get_deterministic_debug_mode()
    torch.set_deterministic_debug_mode("warn")  # use_deterministic_algorithms imports for seconds
    try:
        yield
    finally:
        torch.set_deterministic_debug_mode(before)


class Means:
    """Weighted means over batches. Tensors stay on their device until the means are read."""

    def __init__(self) -> None:
        self.count = 0
        self._sums: defaultdict[str, Any] = defaultdict(float)

    def add(self, means: Mapping[str, Any], count: int) -> None:
        """Add the means of a batch with ``count`` examples."""
        self.count += count
        for name, value in means.items():
            exact = value.detach().double() if isinstance(value, torch.Tensor) else float(value)
            self._sums[name] = self._sums[name] + exact * count

    def means(self) -> dict[str, float]:
        """Return the means over all examples."""
        return {name: float(value) / self.count if self.count else math.nan for name, value in self._sums.items()}


class TorchTrainer:
    """Trainer of a `torch.nn.Module`.

    Implement `make_model`. You may override `make_loader` for your own data, `forward` for modules whose argument is
    not a single tensor, `loss`, `metrics`, `outputs`, `make_optimizer`, and `fit` for your own training loop.
    """

    task: ClassVar[Literal["classification", "regression"]] = "classification"
    """Selects the default `loss`, `metrics` and `outputs`."""
    shared: ClassVar[Literal["all", "trainable"]] = "all"
    """Tensors in the job's model: all floating-point ones, or only parameters that require a gradient.

    With ``"trainable"`` nothing else is sent or stored. Each client creates the frozen part in `make_model`, which runs
    with the job's seed. Adapters of PEFT are named as in ``adapter_model.safetensors``.
    """
    num_test_examples: int | None = None
    """Number of held-out examples in the last evaluation. It is the weight of this client's metrics."""

    def __init__(self, context: ClientContext) -> None:
        self.context = context
        self.device = _device(context.device)
        torch.set_num_threads(context.threads)
        seed_everything(context.seed)
        self.model = self.make_model().to(self.device)
        is_partial = self.shared == "trainable"
        self._initial = _arrays(self._tensors()) if is_partial else None
        self._buffers = [(item, item.clone()) for item in self.model.buffers()] if is_partial else []

    @property
    def backend(self) -> str:
        """The device that trains: ``cpu`` or ``gpu``."""
        return "gpu" if self.device.type == "cuda" else "cpu"

    @property
    def num_examples(self) -> int | None:
        """Number of training examples; ``None`` if the loader has no length."""
        own_data = type(self).fit is not TorchTrainer.fit and type(self).make_loader is TorchTrainer.make_loader
        if self.context.role != "Trainer" or own_data:
            return None
        examples = getattr(self.make_loader("train", 1, torch.Generator()), "dataset", None)
        return len(examples) if isinstance(examples, Sized) else None

    # For subclasses

    def make_model(self) -> Any:
        """Create the module, and load its weights if it is pretrained. Runs with the job's seed."""
        raise TrainerError(f"{type(self).__name__} has no method make_model")

    def make_loader(self, split: Literal["train", "test"], batch_size: int, generator: Any = None) -> Iterable[Any]:
        """Return the batches of one epoch, by default from the manifest's data set.

        Args:
            split: Training examples of this client, or held-out ones.
            batch_size: Number of examples in a batch.
            generator: A `torch.Generator` for shuffling, or ``None`` for PyTorch's own, which is seeded as well.
        """
        examples = getattr(self.data, split)
        y = examples.y if self.task == "classification" else examples.y.astype("float32")
        tensors = torch.utils.data.TensorDataset(torch.from_numpy(examples.x.astype("float32")), torch.from_numpy(y))
        loader: Iterable[Any] = torch.utils.data.DataLoader(
            tensors, batch_size, shuffle=split == "train", generator=generator
        )
        return loader

    def forward(self, batch: Any) -> tuple[Any, Any]:
        """Return the outputs of `model` for a batch, and the targets. By default a batch is ``x, y``."""
        x, y = batch
        return self.model(self._in_own_type(x)), y

    def count(self, batch: Any) -> int:
        """Return the number of examples in a batch, by default the length of its first tensor."""
        if isinstance(batch, Mapping):
            return self.count(next(iter(batch.values())))
        return self.count(batch[0]) if isinstance(batch, tuple | list) else len(batch)

    def loss(self, outputs: Any, targets: Any) -> Any:
        """Return the mean loss of a batch: cross-entropy, or the mean squared error for regression."""
        if self.task == "classification":
            return torch.nn.functional.cross_entropy(outputs.float(), targets)
        return torch.nn.functional.mse_loss(outputs.float().reshape(targets.shape), targets)

    def metrics(self, outputs: Any, targets: Any) -> Mapping[str, Any]:
        """Return other mean metrics of a batch by name: the accuracy for classification.

        Return tensors rather than numbers: they are read at the end of the epoch, so that the GPU does not wait.
        """
        if self.task == "classification":
            return {"accuracy": (outputs.argmax(-1) == targets).float().mean()}
        return {}

    def outputs(self, inputs: Any) -> Any:
        """Return the predictions for a tensor of inputs: class probabilities, or values."""
        found = self.model(inputs).float()
        return found.softmax(-1) if self.task == "classification" else found

    def make_optimizer(self, parameters: Iterable[Any], config: TrainConfig) -> Any:
        """Create the manifest's optimizer for the parameters that are not frozen."""
        settings = config.optimizer
        make = {"SGD": torch.optim.SGD, "Adam": torch.optim.Adam, "AdamW": torch.optim.AdamW}.get(settings.name)
        if make is None:
            raise SettingsError(
                f"training.optimizer.name: {settings.name!r} is not known; known: SGD, Adam, AdamW; or override "
                "make_optimizer"
            )
        given = dict(settings.parameters)
        options: dict[str, Any] = {to: given.pop(name) for name, to in _PLAIN.items() if name in given}
        if settings.name != "SGD" and ("beta1" in given or "beta2" in given):
            options["betas"] = (given.pop("beta1", 0.9), given.pop("beta2", 0.999))
        if given:
            raise SettingsError(f"training.optimizer.parameters: {settings.name} has no {', '.join(sorted(given))}")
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
        loader = self.make_loader("train", config.batch_size, torch.Generator().manual_seed(config.seed))
        optimizer = self.make_optimizer([item for item in self.model.parameters() if item.requires_grad], config)
        sums = Means()
        for epoch in range(1, config.epochs + 1):
            sums = self._train_epoch(loader, optimizer)
            config.on_epoch(epoch, sums.means())
        return sums.count, sums.means()

    # For the client

    def init(self, seed: int) -> Params:
        """Create the initial model: a new module from the seed, or the initial trainable parameters."""
        if self._initial is not None:
            return {name: array.copy() for name, array in self._initial.items()}
        seed_everything(seed)
        self.model = self.make_model().to(self.device)
        return _arrays(self._tensors())

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Call `fit` and return the difference that it made, computed in the module's types."""
        with named("training on the GPU"), reproducible():
            self.load(params)
            before = _arrays(self._tensors())
            seed_everything(config.seed)
            self.model.train()
            with each_step(config, self.model.parameters()):
                answer = self.fit(config)
            after = _arrays(self._tensors())
        if not isinstance(answer, tuple) or len(answer) != 2 or not isinstance(answer[1], Mapping):
            raise TrainerError(f"fit returned {type(answer).__name__}, expected (number of examples, metrics)")
        metrics = {
            name: value.item() if isinstance(value, torch.Tensor) else value for name, value in answer[1].items()
        }
        delta = {name: after[name] - before[name] for name in after}
        return Update(delta=delta, num_examples=answer[0], metrics=metrics)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return loss and metrics over the held-out examples."""
        sums = Means()
        with named("evaluating on the GPU"), torch.no_grad(), reproducible():
            self.load(params)
            self.model.eval()
            for batch in self.make_loader("test", config.batch_size, torch.Generator()):
                outputs, targets = self.forward(_on(self.device, batch))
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
            found: Array = self.outputs(self._in_own_type(torch.as_tensor(inputs).to(self.device))).cpu().numpy()
        return found

    @cached_property
    def data(self) -> Dataset:
        """The client's part of the manifest's data set."""
        return self.context.load_data()

    def _in_own_type(self, x: Any) -> Any:
        """Convert floating-point inputs to the type of the parameters; integers are indices of embeddings."""
        kind = next((item.dtype for item in self.model.parameters() if item.is_floating_point()), torch.float32)
        return x.to(kind) if x.is_floating_point() else x

    def _train_epoch(self, loader: Iterable[Any], optimizer: Any) -> Means:
        self.model.train()
        sums = Means()
        for batch in loader:
            optimizer.zero_grad()
            outputs, targets = self.forward(_on(self.device, batch))
            loss = self.loss(outputs, targets)
            loss.backward()
            optimizer.step()
            sums.add({"loss": loss.detach(), **self.metrics(outputs.detach(), targets)}, self.count(batch))
        if sums.count == 0:
            raise DataError("training: there are no examples")
        return sums

    def load(self, params: Params) -> None:
        """Copy the job's model into `model`. Use it in your own `evaluate`."""
        with torch.no_grad():
            state = self._tensors()
            check_shapes(params, state, "the job's model does not fit the module")
            for name, value in state.items():
                value.copy_(torch.from_numpy(params[name]))
            for item, value in self._buffers:
                item.copy_(value)

    def _tensors(self) -> dict[str, Any]:
        """Return the module's tensors that belong to the job's model, by name."""
        if self.shared == "all":
            return _floating(self.model)
        state = self.model.state_dict(keep_vars=True)
        peft = sys.modules.get("peft")
        if peft is not None and isinstance(self.model, peft.PeftModel):
            adapter = self.model.active_adapter
            state = peft.get_peft_model_state_dict(self.model, state, adapter, save_embedding_layers=False)
        found = {name: value for name, value in state.items() if value.requires_grad}
        known = {id(value) for value in found.values()}
        left = [name for name, value in self.model.named_parameters() if value.requires_grad and id(value) not in known]
        if not found:
            raise TrainerError(f"shared is 'trainable', and all parameters of {type(self.model).__name__} are frozen")
        if left:
            raise TrainerError(f"PEFT saves no {left[0]!r}, which is trainable: add its module to modules_to_save")
        return found


_PLAIN: Final = {
    "momentum": "momentum",
    "dampening": "dampening",
    "nesterov": "nesterov",
    "weightDecay": "weight_decay",
    "epsilon": "eps",
}
"""Names of optimizer parameters in the manifest, and in PyTorch."""


def _floating(model: Any) -> dict[str, Any]:
    found = {name: value for name, value in model.state_dict().items() if value.is_floating_point()}
    if not found:
        raise TrainerError(f"the module {type(model).__name__} has no floating-point tensor")
    return found


def _arrays(tensors: Mapping[str, Any]) -> Params:
    """Copy tensors to arrays: float64 as it is, other types as float32."""
    arrays = {}
    for name, value in tensors.items():
        kind = torch.float64 if value.dtype == torch.float64 else torch.float32
        arrays[name] = value.detach().to("cpu", kind, copy=True).contiguous().numpy()
    return arrays


def _device(device: Device) -> Any:
    has_gpu = device is not Device.CPU and torch.cuda.is_available()
    if device is Device.GPU and not has_gpu:
        raise GpuUnavailableError("device is GPU, but PyTorch finds none: use Auto or CPU, or install its CUDA build")
    return torch.device("cuda" if has_gpu else "cpu")


def _on(device: Any, batch: Any) -> Any:
    """Move a batch to a device: a tensor, or tensors in a tuple, list or dict."""
    if isinstance(batch, torch.Tensor):
        return batch.to(device)
    if isinstance(batch, Mapping):
        return {name: _on(device, item) for name, item in batch.items()}
    if isinstance(batch, tuple | list):
        return [_on(device, item) for item in batch]
    return batch
