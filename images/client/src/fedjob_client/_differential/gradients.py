"""Compute the gradient of each example with autograd, so that differential privacy for records can clip it.

The trainer sees every example as a batch of its own, so none can affect another. ``torch.func.vmap`` runs many such
batches at once. Rules for single layers, as in Opacus, miss every other use of a parameter.
"""

import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple

import torch

from fedjob_client._differential.denominators import WeightedMeans
from fedjob_client.errors import TrainerError
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._trainer import TorchTrainer


class Reduction(Enum):
    """The way in which a loss grows with its batch."""

    MEAN = auto()
    """Not at all: means and penalties."""
    MIXED = auto()
    """``loss`` has sums, and perhaps means and penalties too."""
    SUM = auto()
    """The loss grows in proportion to the batch, through sums in ``forward``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Objective:
    """Makes a loss for each example, whose mean is the trainer's loss of a batch."""

    reduction: Reduction = Reduction.MEAN
    batch_size: int = 1
    denominators: Sequence[float] = ()
    """For each weighted mean in the loss, such as ``cross_entropy``: the number to divide by, in place of the mean
    weight of the batch's targets. `WeightedMeans` puts them in, and notes the true weights."""

    def loss(self, trainer: TorchTrainer, batch: Any) -> tuple[Any, Any]:
        """Return the loss of a batch of one example, and its weight in each of the `denominators`."""
        means = WeightedMeans(self.denominators)
        count = len(self.denominators)
        with means if count else nullcontext():
            outputs_and_targets = trainer.forward(batch)
            if self.reduction is Reduction.MIXED:
                # A second copy of the example adds to the sums, but neither to means nor to penalties. So
                # twice - once is the summed part, which has to count batch_size times.
                weights_from_forward = len(means.weights)
                twice = trainer.loss(*mapped(outputs_and_targets, _doubled))
                del means.weights[weights_from_forward:]  # the next call has to get the same denominators
                once = trainer.loss(*outputs_and_targets)
                loss = once + (self.batch_size - 1) * (twice - once)
            else:
                factor = self.batch_size if self.reduction is Reduction.SUM else 1
                loss = trainer.loss(*outputs_and_targets) * factor
        weights = means.weights[:count]
        weights += [torch.zeros((), device=loss.device)] * (count - len(weights))  # an example may skip some means
        stacked_weights = torch.stack(weights).detach() if count else torch.zeros(0)
        return loss.reshape(()), stacked_weights


class Gradients(NamedTuple):
    """One row for each example."""

    values: Any
    """The gradients in float64, in the order of the `trainable` parameters."""
    weights: Any
    """The example's weight in each weighted mean of the loss."""


def trainable(trainer: TorchTrainer) -> list[Any]:
    """Return the parameters that get a gradient; tied ones once."""
    return [item for item in trainer.model.parameters() if item.requires_grad]


def single(trainer: TorchTrainer, objective: Objective, batch: Any) -> Gradients:
    """Return the gradient of one batch, by an ordinary backward pass."""
    trainer.model.zero_grad()
    try:
        loss, weights = objective.loss(trainer, on_device(trainer.device, batch))
        loss.backward()
        parts = [torch.zeros_like(item) if item.grad is None else item.grad.to_dense() for item in trainable(trainer)]
    finally:
        trainer.model.zero_grad()
    row = torch.cat([part.reshape(1, -1) for part in parts], dim=1).double()
    return Gradients(values=row, weights=weights[None])


def vectorized(trainer: TorchTrainer, objective: Objective, batches: Sequence[Any]) -> Gradients:
    """Do the same as `single` for batches with one `layout`. This raises for code that vmap does not support."""
    # Stack the batches tensor by tensor, and put the results back into the nesting of the first.
    stacked_leaves = (torch.stack(tensors) for tensors in zip(*map(leaves, batches), strict=True))
    stacked = on_device(trainer.device, mapped(batches[0], lambda _: next(stacked_leaves)))
    module = _Loss(trainer, objective)
    parameters_by_id = {id(item): item.detach() for item in trainable(trainer)}
    # A tied parameter is listed in each of its layers. A layer with two names is listed under one, since
    # functional_call would not restore it otherwise.
    ids_by_name = {
        name: id(item)
        for path, layer in module.named_modules()
        for name, item in layer.named_parameters(path, recurse=False, remove_duplicate=False)
        if item.requires_grad
    }

    def loss_of(tensors: Mapping[int, Any], batch: Any) -> Any:
        parameters = {name: tensors[key] for name, key in ids_by_name.items()}
        return torch.func.functional_call(module, parameters, (batch,), tie_weights=False)

    gradient_and_loss = torch.func.grad_and_value(loss_of, has_aux=True)
    per_example = torch.func.vmap(gradient_and_loss, in_dims=(None, 0), randomness="different")
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "There is a performance drop")  # vmap loops over this operation
        gradients, (losses, weights) = per_example(parameters_by_id, stacked)
    if losses.requires_grad:  # our copies are detached, so an original parameter was used
        raise TrainerError("the loss uses a reference to a parameter that vmap cannot replace")
    parts = [gradients[key].reshape(len(batches), -1) for key in parameters_by_id]
    return Gradients(values=torch.cat(parts, dim=1).double(), weights=weights)


class _Loss(torch.nn.Module):  # type: ignore[misc, unused-ignore]
    """The model and its loss as one module, so that ``functional_call`` replaces the parameters in both."""

    def __init__(self, trainer: TorchTrainer, objective: Objective) -> None:
        super().__init__()
        self.model = trainer.model
        self.forward = lambda batch: objective.loss(trainer, batch)


def layout(batch: Any) -> str:
    """Return a text that is equal for batches whose tensors can be stacked."""
    return repr(mapped(batch, lambda item: (item.shape, item.dtype) if torch.is_tensor(item) else None))


def leaves(value: Any) -> Iterator[Any]:
    """Yield the values in nested tuples, lists and mappings."""
    if isinstance(value, Mapping | tuple | list):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from leaves(item)
    else:
        yield value


def mapped(value: Any, change: Callable[[Any], Any]) -> Any:
    """Return a copy with other `leaves`."""
    if isinstance(value, Mapping):
        return {name: mapped(item, change) for name, item in value.items()}
    if isinstance(value, tuple | list):
        rebuild = getattr(value, "_make", type(value))  # a named tuple has `_make`
        return rebuild([mapped(item, change) for item in value])
    return change(value)


def _doubled(value: Any) -> Any:
    return torch.cat([value, value]) if torch.is_tensor(value) and value.ndim else value
