"""Compare weights by a few of their values, so that a large model is neither copied nor read."""

import math
import sys
from collections.abc import Mapping
from functools import cached_property
from typing import Any, Final

import numpy as np

from fedjob_client._shards import shard_of
from fedjob_client.trainer import Array
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol._numerics.tensors import half_type

SIZE: Final = 256
FEW: Final = 16
"""With fewer values, two tensors may be near each other by chance."""
REFERENCE: Final = "_fedjob_is_reference"
"""An attribute that is true while a tensor has the job's initial values, as the reference of DPO does."""


def is_weight(value: Any) -> bool:
    """Return whether a value is an array or a dense tensor of real numbers, of which this rank holds some."""
    value = shard_of(value)
    torch = sys.modules.get("torch")
    if torch and type(value) in (torch.Tensor, torch.nn.Parameter):  # not a lazy or quantised one
        is_dense = value.layout == torch.strided and not (value.is_meta or value.is_nested)
        return bool(is_dense and value.is_floating_point() and value.numel())
    if isinstance(value, np.ndarray) and half_type(value):
        return bool(value.size)
    is_array = isinstance(value, np.ndarray | np.generic) or hasattr(type(value), "__array_namespace__")  # as JAX's
    return is_array and getattr(value.dtype, "kind", None) == "f" and bool(value.size)


def sample(value: Any, like: Any = None) -> Array:
    """Return about `SIZE` evenly spaced values in float64. A tensor is first rounded to the type of ``like``."""
    value = shard_of(value)
    per_axis = math.ceil(SIZE ** (1 / max(sum(size > 1 for size in value.shape), 1)))
    grid = tuple(slice(None, None, math.ceil(size / per_axis)) for size in value.shape)
    if not hasattr(value, "detach"):
        return np.array(widened(np.asarray(value[(*grid, ...)])), np.float64).reshape(-1)
    part = value.detach()[grid].cpu()
    rounded = part if like is None else part.to(like.dtype)
    return np.array(rounded.double().numpy()).reshape(-1)


def samples_of(tensors: Mapping[str, Any]) -> dict[str, Array]:
    """Return a `sample` of each weight."""
    return {name: sample(value) for name, value in tensors.items() if is_weight(value)}


def memory_of(value: Any) -> int:
    """Identify the memory of an array or a tensor, which its views have too."""
    if hasattr(value, "untyped_storage"):
        return int(shard_of(value).untyped_storage().data_ptr())
    while isinstance(getattr(value, "base", None), np.ndarray):
        value = value.base
    return id(value)


def distance(first: Array, second: Array) -> float:
    """Return the Euclidean distance of two samples."""
    if first.shape != second.shape:  # of a shard and of a whole tensor
        return math.inf
    with np.errstate(all="ignore"):
        return float(np.linalg.norm(first - second))


def is_near(copy: Array, weights: Array) -> bool:
    """Return whether a sample looks like that of a copy of some weights, which may lag behind them."""
    return distance(copy, weights) < (0.5 if weights.size >= FEW else 0.01) * distance(weights, 0 * weights)


class Lookup:
    """Finds the tensor of a model that has the values of another one. It samples each only once."""

    def __init__(self, tensors: Mapping[str, Any]) -> None:
        self._tensors = tensors
        self._samples: dict[str, Any] = {}

    @cached_property  # most passes look nothing up
    def _by_shape(self) -> dict[Any, dict[str, Any]]:
        by_shape: dict[Any, dict[str, Any]] = {}
        for name, value in self._tensors.items():
            if is_weight(value):
                by_shape.setdefault(value.shape, {})[name] = value
        return by_shape

    def name_of(self, value: Any) -> str | None:
        """Return the name of a tensor that equals a value, in the coarser of their types."""
        values = None
        for name, own in self._by_shape.get(value.shape, {}).items():
            if name not in self._samples:
                self._samples[name] = sample(own)
            if own.dtype == value.dtype:
                values = sample(value) if values is None else values
                is_equal = np.array_equal(values, self._samples[name])
            else:
                is_equal = np.array_equal(sample(value, like=own), sample(own, like=value))
            if is_equal:
                return name
        return None
