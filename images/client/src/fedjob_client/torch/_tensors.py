"""Helpers for a PyTorch module's tensors: list them, convert them to and from NumPy, and fingerprint them.

A job's checkpoints hold only float32 and float64. `to_array` converts any tensor to that form, and `from_array`
converts it back. A `Fingerprint` shows whether a tensor has changed, without a second copy of it.
"""

import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

import numpy as np
import torch

from fedjob_client._shards import gathered, shard_of
from fedjob_client.trainer import Array
from fedjob_protocol._numerics.state_dict import as_floats, as_type
from fedjob_protocol._numerics.tensors import DType, half_type

HALF_TYPES: Final = {DType.BF16: torch.bfloat16, DType.F16: torch.float16}
PLAIN_TYPES: Final = frozenset({torch.Tensor, torch.nn.Parameter})


def state_of(model: Any) -> dict[str, Any]:
    """Return the state dict of a module's class. A script may have replaced that method, to save only an adapter."""
    state: dict[str, Any] = type(model).state_dict(model, keep_vars=True)
    return state


def tensors_of(model: Any, state: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the tensors of a module's state dict, and its non-persistent buffers. ``state`` saves taking that dict."""
    state = state_of(model) if state is None else state
    in_state_dict = {name: value for name, value in state.items() if isinstance(value, torch.Tensor)}
    buffers = list(model.named_buffers())
    saved = set(map(id, in_state_dict.values())) if buffers else set()
    return {name: value for name, value in buffers if id(value) not in saved} | in_state_dict


def parameters_in(model: Any) -> list[Any]:
    """Return ``model.parameters()`` several times faster, but a tied parameter once for each of its names."""
    kind = type(model)
    if (kind.parameters, kind.named_parameters) != (torch.nn.Module.parameters, torch.nn.Module.named_parameters):
        return list(model.parameters())
    return [item for layer in model.modules() for item in layer._parameters.values() if item is not None]  # noqa: SLF001 - probed


@contextmanager
def in_mode(model: Any, *, training: bool) -> Iterator[None]:
    """Set the mode of a module, and then restore that of each layer."""
    modes = {module: module.training for module in model.modules()}
    model.train(training)
    try:
        yield
    finally:
        _set_modes(model, modes)


def _set_modes(model: Any, modes: Mapping[Any, bool]) -> None:
    model.train(modes.get(model, True))  # a layer may do more than set its flag
    for module, mode in modes.items():
        module.training = mode


def is_dense(value: Any) -> bool:
    """Return whether a tensor has values that NumPy can hold."""
    return bool(value.layout == torch.strided and not value.is_quantized and not value.is_meta)


def is_finite(value: Any) -> bool:
    """Return whether a dense tensor has neither infinity nor NaN."""
    value = shard_of(value)
    if value.element_size() == 1:  # isfinite does not support all types of float8
        value = value.float()
    return bool(torch.isfinite(value).all())


def to_numpy(value: Any) -> Array:
    """Copy a tensor; floating-point types below float32 become float32."""
    if value.is_floating_point() and value.dtype != torch.float64:
        kind = torch.float32
    elif value.dtype == torch.complex32:
        kind = torch.complex64
    else:
        kind = value.dtype
    array: Array = gathered(value).detach().to("cpu", kind, copy=True).contiguous().numpy()
    return array


def to_array(value: Any) -> Array:
    """Copy a tensor as a checkpoint stores it."""
    return as_floats(to_numpy(value))


def as_array(value: Any) -> Array:
    """Return a tensor as `to_array` does, but without a copy if NumPy can read it."""
    if value.is_cpu and value.dtype in (torch.float32, torch.float64) and value.is_contiguous():
        array: Array = value.detach().numpy()
        return array
    return to_array(value)


def stored_bytes(value: Any) -> int:
    """Return the size of a tensor in a checkpoint."""
    return int(to_array(shard_of(value).new_empty(1)).nbytes * value.numel())


def is_plain(value: Any) -> bool:
    """Return whether a tensor is PyTorch's own. A subclass may keep other values than those that are copied into it."""
    return type(value) in PLAIN_TYPES


def halves_of(tensors: Mapping[str, Any]) -> dict[str, str]:
    """Return the tensors in bfloat16 or float16, each with the name of its type in a file."""
    names = {kind: dtype.value for dtype, kind in HALF_TYPES.items()}
    halves = {name: value for name, value in tensors.items() if value.dtype in names}
    return {name: names[value.dtype] for name, value in halves.items() if is_plain(shard_of(value))}


def type_name(value: Any) -> str | None:
    """Return NumPy's name for the type of a tensor; ``None`` for real numbers."""
    return None if value.is_floating_point() else to_numpy(shard_of(value).new_empty(0)).dtype.name


def stored_view(value: Any) -> Any:
    """Return a tensor in the shape that a checkpoint stores it in."""
    return torch.view_as_real(value) if value.is_complex() else value


def from_array(array: Array, like: Any) -> Any:
    """Undo `to_array`."""
    return torch.from_numpy(np.require(as_type(array, type_name(like)), requirements=["WRITEABLE"]))


def _borrowed(array: Array, like: Any = None) -> Any:
    """Convert like `from_array`, but without copying a read-only array. The caller must not write to the tensor."""
    if dtype := half_type(array):
        return _borrowed(array.view(np.int16)).view(HALF_TYPES[dtype])
    dtype_name = None if like is None else type_name(like)
    array = np.require(as_type(array, dtype_name), requirements=["ALIGNED"])
    if not array.flags.writeable:
        # PyTorch would warn of a read-only array. So it gets a view of the same memory that claims to be writable,
        # and whose owner keeps that memory alive.
        interface = array.__array_interface__
        address, _ = interface["data"]
        is_read_only = False
        alias = SimpleNamespace(__array_interface__=interface | {"data": (address, is_read_only)}, owner=array)
        array = np.asarray(alias)
    return torch.from_numpy(array)


class Fingerprint(NamedTuple):
    """Stands in for a tensor that is too large to keep twice."""

    dtype: Any
    shape: tuple[int, ...]
    checksum: int


def fingerprint(value: Any) -> Fingerprint:
    """Return a checksum of the values. PyTorch's own counter of writes would miss those through ``.data``."""
    plain = shard_of(value).detach()
    if plain.layout != torch.strided:
        plain = plain.to_sparse().coalesce().values()
    try:
        plain = plain.int_repr() if plain.is_quantized else plain
        checksum = zlib.crc32(plain.cpu().contiguous().reshape(-1).view(torch.uint8).numpy())
    except (RuntimeError, TypeError):  # offloaded, or a quantisation library's own kind of tensor
        checksum = 0
    return Fingerprint(value.dtype, tuple(value.shape), checksum)
