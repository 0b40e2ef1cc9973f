"""Helpers with which a `TorchTrainer` notes and restores the state that its constructor left.

`write_marks` shows whether a subclass's constructor has loaded weights, which then become the job's initial model.
Otherwise ``make_model`` runs again with a new seed, inside `attributes_restored`. `drop_gradients` makes each round
start as it would after a restart.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import torch

from fedjob_client._keras_names import numbered_anew
from fedjob_client.torch._tensors import fingerprint, tensors_of


def write_marks(model: Any) -> dict[str, object]:
    """Return a value for each tensor that changes with a write, also with one that loads equal weights."""
    return {
        name: (fingerprint(value), None if value.is_inference() else value._version)  # noqa: SLF001 - has no public name
        for name, value in tensors_of(model).items()
        if not torch.nn.parameter.is_lazy(value)
    }


@contextmanager
def attributes_restored(trainer: object) -> Iterator[None]:
    """Run ``make_model`` again as if for the first time, and undo its assignments to the trainer.

    It may keep layers or an optimizer of the module that it creates.
    """
    attributes = vars(trainer)
    before = dict(attributes)
    attributes.update({name: value.copy() for name, value in before.items() if type(value) in (dict, list, set)})
    try:
        with numbered_anew():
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
