"""One epoch of the default loop of a `TorchTrainer`, and its metrics.

`Loop` runs the trainer's ``forward``, ``loss`` and ``metrics`` on each batch, and leaves the optimizer to a `Stepper`.
It handles two special cases: it skips a batch of one row that BatchNorm refuses, and repeats a step whose Float16
gradients have overflowed. Training on several GPUs subclasses it.
"""

import copy
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

import torch

from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client.errors import TrainerError
from fedjob_client.torch import _single_rows
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._stepper import Stepper


class Means:
    """Weighted means over batches. Tensors stay on their device until the means are read."""

    def __init__(self) -> None:
        self.count = 0
        self._sums: defaultdict[str, Any] = defaultdict(float)
        self._others: dict[str, Any] = {}
        """The latest value of each metric that is not a single number."""

    def add(self, means: Mapping[str, Any], count: int) -> None:
        """Add the means of a batch with ``count`` examples."""
        self.count += count
        for name, value in means.items():
            try:
                exact = _in_double(value)
            except (TypeError, ValueError, RuntimeError):
                self._others[name] = value
            else:
                self._sums[name] = self._sums[name] + exact * count

    def total(self, name: str) -> Any:
        """Return the sum of a metric over all examples, without reading it; NaN if it is not a single number."""
        return self._sums.get(name, math.nan)

    def means(self) -> dict[str, float]:
        """Return the means over all examples, and the last of any values that are not numbers."""
        return self._others | {
            name: float(value) / self.count if self.count else math.nan for name, value in self._sums.items()
        }


class Loop:
    """Trains a trainer's module on its own device."""

    def __init__(self, trainer: Any, stepper: Stepper) -> None:
        self._trainer = trainer
        self._stepper = stepper
        self.meter = StepMeter()
        self._repeatable: list[Any] = []
        """With Float16: copies of the batches since the last step, since ``forward`` may change them."""

    def epoch(self, loader: Iterable[Any]) -> tuple[Means, int]:
        """Train until the loader or the allowed steps end. Return the metrics, and the number of skipped rows."""
        self._trainer.model.train()
        sums = Means()
        skipped = 0
        for batch in loader:
            if self._stepper.may_overflow:
                self._repeatable.append(_backup(batch))
            has_trained = self._train(batch, sums)
            if has_trained:
                self._repeat_overflowed_step()
                self.meter.sample_loss(sums.total("loss"), sums.count)
                if self._stepper.is_done:
                    break
            elif skipped:  # one such batch is the remainder of an epoch, but a second means too small a batch size
                raise TrainerError("BatchNorm cannot train on batches of one row; raise spec.training.batchSize")
            else:
                skipped = 1
        self._end_epoch(sums)
        return sums, skipped

    def _repeat_overflowed_step(self) -> None:
        """Repeat a step, with a lower loss scale each time, until its gradients do not overflow.

        Metrics and buffers have counted its batches already, so a repetition changes neither.
        """
        while self._stepper.has_overflowed:
            with values_restored(self._trainer.model.buffers()):
                for batch in self._repeatable:
                    self._train(_backup(batch), None)
                self._stepper.step()
        if not self._stepper.is_accumulating:
            self._repeatable.clear()

    def _train(self, batch: Any, sums: Means | None) -> bool:
        """Train on a batch, and return whether that was possible. Without ``sums``, compute no metrics."""
        trainer = self._trainer
        forward = partial(trainer.forward, on_device(trainer.device, batch))
        rows = trainer.count(batch)
        with self._stepper.batch():
            result = _single_rows.unless_refused(trainer.model, forward) if rows == 1 else forward()
            loss: Any = None if result is None else trainer.loss(*result)
        if result is None:  # BatchNorm has refused the single row
            return False
        outputs, targets = result
        self._stepper.backward(loss, rows)
        if sums is not None:
            sums.add({"loss": loss.detach(), **trainer.metrics(outputs.detach(), targets)}, rows)
        return True

    def _end_epoch(self, sums: Means) -> None:  # noqa: ARG002 - the subclass adds the metrics of other GPUs
        """Take a step with any gradients that are still accumulated."""
        self._stepper.step()
        self._repeat_overflowed_step()


def _in_double(value: Any) -> Any:
    """Return a single number in float64; as a tensor if reading it would make a GPU wait."""
    if not isinstance(value, torch.Tensor):
        return float(value)
    return value.item() if value.is_cpu and value.is_floating_point() else value.detach().double().reshape(())


def _backup(batch: Any) -> Any:
    """Return a deep copy of a batch. Of a tensor that is a slice, ``deepcopy`` alone would copy the whole."""
    if isinstance(batch, torch.Tensor):
        return batch.detach().clone().requires_grad_(batch.requires_grad)
    if type(batch) in (tuple, list):
        return type(batch)(map(_backup, batch))
    if type(batch) is dict:
        return {name: _backup(item) for name, item in batch.items()}
    return copy.deepcopy(batch)


@contextmanager
def values_restored(tensors: Iterable[Any]) -> Iterator[None]:
    """Undo what a block writes into some tensors."""
    saved = [(tensor.detach(), tensor.detach().clone()) for tensor in tensors if tensor.layout == torch.strided]
    try:
        yield
    finally:
        for tensor, values in saved:
            is_expanded = 0 in tensor.stride()  # its elements share memory, so it cannot be written
            if not is_expanded:
                tensor.copy_(values)
