"""Leave out a last batch of one row if BatchNorm cannot train on it. With several pixels or time steps, it can.

For example, 33 examples in batches of 32 would otherwise end a `TorchTrainer`'s epoch with an error. The default loop
tries such a batch with `unless_refused`. For a user's own loop, the default loader asks `is_refused` beforehand, and
sets ``drop_last``.
"""

import copy
from collections.abc import Callable
from typing import Any, Final, TypeVar

import torch

from fedjob_client.torch._internals import BatchNorm

SINGLE_VALUE: Final = "Expected more than 1 value per channel"
"""Start of PyTorch's error."""

Result = TypeVar("Result")


def unless_refused(model: Any, forward: Callable[[], Result]) -> Result | None:
    """Return the result of a forward pass. If BatchNorm refuses it, restore the statistics and return ``None``."""
    statistics = [(buffer, buffer.clone()) for layer in batch_norms(model) for buffer in layer.buffers()]
    try:
        return forward()
    except (ValueError, torch.jit.Error) as error:
        if SINGLE_VALUE not in str(error):
            raise
    for buffer, saved in statistics:  # layers before the refusing one have already updated theirs
        buffer.copy_(saved)
    return None


def is_refused(model: Any, row: Any) -> bool:
    """Return whether BatchNorm refuses a batch of one row, by trying it on a copy of the module."""
    if not batch_norms(model):
        return False
    try:
        with torch.no_grad(), torch.random.fork_rng([row.device] if row.is_cuda else []):
            trial_model = copy.deepcopy(model).train()
            trial_model(row)
    except Exception as error:  # noqa: BLE001 - the user's loop may call the module in another way
        return SINGLE_VALUE in str(error)
    return False


def batch_norms(model: Any) -> list[Any]:
    """Return the layers of a module that normalise over a batch."""
    return [layer for layer in model.modules() if isinstance(layer, BatchNorm)]
