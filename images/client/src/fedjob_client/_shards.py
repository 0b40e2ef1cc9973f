"""Reach the values of a ``DTensor``, the form in which FSDP2 holds a parameter. This module imports no library.

Nearly every operation on a ``DTensor`` may involve all ranks. So code that only inspects a tensor looks at its *shard*,
the part that this rank holds. Any other tensor is its own shard.
"""

import sys
from typing import Any


def is_dtensor(value: Any) -> bool:
    """Return whether a value is spread over the ranks."""
    return isinstance(value, getattr(sys.modules.get("torch.distributed.tensor"), "DTensor", ()))


def shard_of(value: Any) -> Any:
    """Return this rank's part of a tensor, which shares its memory."""
    if not is_dtensor(value):
        return value
    with sys.modules["torch"].no_grad():
        return value.to_local()


def gathered(value: Any) -> Any:
    """Return a whole tensor. For a ``DTensor``, all ranks have to call this together."""
    if not is_dtensor(value):
        return value
    return value.detach().to(value.device_mesh.device_type).full_tensor()  # NCCL cannot read an offloaded shard
