"""Helpers with which a `TorchTrainer` notes and restores the state that its constructor left.

`write_marks` shows whether a subclass's constructor has loaded weights, which then become the job's initial model.
Otherwise ``make_model`` runs again with a new seed, inside `attributes_restored`. `drop_gradients` makes each round
start as it would after a restart.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import torch

from fedjob_client._reproducibility.keras_names import numbered_anew
from fedjob_client.torch._tensors import fingerprint, tensors_of


def write_marks(model: Any) -> dict[str, object]:
    """Return a value for each tensor that changes with a write, also with one that loads equal weights."""
    tensors = {name: value for name, value in tensors_of(model).items() if not torch.nn.parameter.is_lazy(value)}
    return {name: (fingerprint(tensors[name]), count) for name, count in write_counts(tensors).items()}


def write_counts(tensors: Mapping[str, Any]) -> dict[str, int | None]:
    """Return the writes to each tensor. PyTorch counts them, unless it was created in inference mode."""
    return {name: None if value.is_inference() else value._version for name, value in tensors.items()}  # noqa: SLF001


@contextmanager
def attributes_restored(trainer: object) -> Iterator[None]:
    """Let a block call ``make_model`` as if for the first time, and then undo its assignments to the trainer.

    Otherwise, attributes that ``make_model`` sets, such as a layer or an optimizer, would refer to the second module.
    """
    attributes = vars(trainer)
    before = dict(attributes)
    # The block gets copies of the containers, since it may add to them.
    attributes.update({name: value.copy() for name, value in before.items() if type(value) in (dict, list, set)})
    try:
        with numbered_anew():  # Keras would otherwise continue the numbers in the names of its layers
            yield
    finally:
        attributes.clear()
        attributes.update(before)


def drop_gradients(trainer: object) -> None:
    """Drop the gradients of a trainer's modules, parameters and optimizers, which a new process would not have."""
    for value in vars(trainer).values():
        if isinstance(value, torch.nn.Module):
            parameters = list(value.parameters())
        elif isinstance(value, torch.optim.Optimizer):
            parameters = [item for group in value.param_groups for item in group["params"]]
        else:
            parameters = [value] if isinstance(value, torch.nn.Parameter) else []
        for item in parameters:
            item.grad = None
