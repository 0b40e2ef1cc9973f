"""Train a `TorchTrainer` with differential privacy for records.

Opacus only computes the gradient of each example. Its sampler and its noise draw from PyTorch's generators.
"""

import logging
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from contextlib import contextmanager
from typing import Any, Final

import numpy as np
import torch
from opacus import GradSampleModule  # type: ignore[import-not-found, unused-ignore]
from torch.utils.data import DataLoader, IterableDataset, RandomSampler, SequentialSampler

from fedjob_client.differential.errors import UnsupportedError
from fedjob_client.differential.mechanism import Mechanism, clipping_factors
from fedjob_client.torch.tensors import Fingerprint, fingerprint
from fedjob_client.torch.trainer import TorchTrainer, on_device
from fedjob_client.trainer import Array, Metrics, Params, TrainConfig, Update

MAX_VALUES: Final = 1 << 24
"""Values of the gradients that are in memory at a time, unless one example has more."""
MAX_ROWS: Final = 256

_log = logging.getLogger(__name__)


def refusal(trainer: TorchTrainer, problem: str) -> UnsupportedError:
    """Return the error for a trainer that noise cannot protect."""
    return UnsupportedError(f"privacy.differential: with unit Record, {type(trainer).__name__} is refused: {problem}")


class Examples:
    """The training examples of a trainer by their number, and their gradients.

    Raises:
        UnsupportedError: Its loader chooses the examples itself.
    """

    def __init__(self, trainer: TorchTrainer) -> None:
        self._trainer = trainer
        self.parameters = [item for item in trainer.model.parameters() if item.requires_grad]
        self.size = sum(item.numel() for item in self.parameters)
        self.has_failures = False
        self._loader: Any = None
        self._watcher: Any = None
        self._attributes = [(layer, set(vars(layer))) for layer in trainer.model.modules()]
        self.count = 0
        if trainer.num_examples == 0:  # such a loader cannot be created
            return
        self._loader = loader = trainer.make_loader("train", 1, torch.Generator())
        if not (
            isinstance(loader, DataLoader)
            and isinstance(loader.dataset, Sized)
            and not isinstance(loader.dataset, IterableDataset)
            and type(loader.sampler) in {RandomSampler, SequentialSampler}
            and loader.batch_size is not None
        ):
            problem = "fedjob has to draw the batches; return DataLoader(dataset, batch_size) from make_loader"
            raise refusal(trainer, f"{problem}, with a data set that has a length, and without a sampler")
        self.count = len(loader.dataset)

    @contextmanager
    def hooked(self) -> Iterator[None]:
        """Let Opacus watch the module for a while."""
        self._hook()
        try:
            with warnings.catch_warnings():
                warnings.filterwarnings("ignore", "Full backward hook is firing")  # inputs need no gradient
                yield
        finally:
            self._unhook()

    def gradients(self, rows: Sequence[int]) -> Any:
        """Return one row of float64 for each example. Call it while the module is `hooked`."""
        trainer, count = self._trainer, len(rows)
        batch = self._loader.collate_fn([self._loader.dataset[row] for row in rows])
        answer = trainer.forward(on_device(trainer.device, batch))
        # One loss at a time: a mean with class weights or over tokens would depend on the other examples.
        torch.stack([trainer.loss(*self._part(answer, at, count)) for at in range(count)]).sum().backward()
        parts = []
        for item in self.parameters:
            own, item.grad_sample = item.grad_sample, None
            if own is None and item.grad is None:
                own = item.new_zeros((count, *item.shape))
            if not torch.is_tensor(own) or own.shape != (count, *item.shape):
                problem = "Opacus finds no gradient per example for a parameter; use each one only by calling its layer"
                raise refusal(trainer, f"{problem}, with the examples on the first axis")
            item.grad = None
            parts.append(own.detach().reshape(count, -1).double())
        return torch.cat(parts, dim=1)

    def clipped_sum(self, rows: Array, limit: float) -> Array:
        """Implement `fedjob_client.differential.mechanism.ClippedSum`."""
        total, step = np.zeros(self.size), min(max(MAX_VALUES // self.size, 1), MAX_ROWS)
        self._trainer.model.zero_grad()
        for begin in range(0, len(rows), step):
            for found in self._usable(rows[begin : begin + step].tolist()):
                factors = found.new_tensor(clipping_factors(found.square().sum(dim=1).cpu().numpy(), limit))
                total += (factors @ found.nan_to_num_(0.0, 0.0, 0.0)).cpu().numpy()
        return total

    def _usable(self, rows: Sequence[int]) -> list[Any]:
        """Return the gradients of those examples that raise no error. A failed training would tell of the others."""
        try:
            return [self.gradients(rows)]
        except (MemoryError, torch.cuda.OutOfMemoryError):
            raise
        except Exception:  # noqa: BLE001 - the trainer's own
            self._unhook()  # Opacus counts the passes that have begun
            self._hook()
        if len(rows) == 1:
            self.has_failures = True
            return []
        return [found for row in rows for found in self._usable([row])]

    def _hook(self) -> None:
        # The strict mode refuses constant buffers, too. We check that none changes.
        self._watcher = GradSampleModule(self._trainer.model, loss_reduction="sum", strict=False)

    def _unhook(self) -> None:
        self._watcher.to_standard_module()
        self._trainer.model.zero_grad()
        for layer, own in self._attributes:
            for name in {"activations", "max_batch_len"} - own:  # Opacus leaves them, with examples after an error
                vars(layer).pop(name, None)

    def _part(self, value: Any, at: int, count: int) -> Any:
        """Return one example's part of outputs and targets, as a batch."""
        if torch.is_tensor(value):
            if value.shape[:1] != (count,):
                raise refusal(self._trainer, "forward has to return tensors with the examples on the first axis")
            return value[at : at + 1]
        if isinstance(value, Mapping):
            return {name: self._part(item, at, count) for name, item in value.items()}
        return [self._part(item, at, count) for item in value] if isinstance(value, tuple | list) else value


def fixed_tensors(model: Any) -> dict[str, Fingerprint]:
    """Return the fingerprints of the tensors that get no noisy gradient."""
    tensors = (*model.named_buffers(), *model.named_parameters())
    return {name: fingerprint(value) for name, value in tensors if not value.requires_grad}


def check_unchanged(trainer: TorchTrainer, before: Mapping[str, Fingerprint]) -> None:
    """Refuse a trainer whose passes have changed one of the `fixed_tensors`."""
    if fixed_tensors(trainer.model) != before:
        raise refusal(trainer, "training changes a buffer or a frozen parameter, which gets no noise; remove that")


def train_torch(
    trainer: TorchTrainer, params: Params, config: TrainConfig, begin: Callable[[int], Mechanism]
) -> Update:
    """Train a module. ``begin`` charges the training for a number of examples, once the settings are checked."""

    def fit(config: TrainConfig) -> tuple[int, Metrics]:
        examples, before = Examples(trainer), fixed_tensors(trainer.model)
        optimizer = trainer.make_optimizer(examples.parameters, config)
        sizes = [item.numel() for item in examples.parameters]
        with examples.hooked(), np.errstate(invalid="ignore"):
            for gradient in begin(examples.count).gradients(examples.clipped_sum):
                for item, part in zip(examples.parameters, torch.from_numpy(gradient).split(sizes), strict=True):
                    item.grad = part.reshape(item.shape).to(item)
                optimizer.step()
        if examples.has_failures:
            _log.warning("round %d: examples that raised an error have counted as zero", config.round)
        check_unchanged(trainer, before)
        return examples.count, {}

    return trainer.train_with(fit, params, config)
