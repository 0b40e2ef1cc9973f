"""Pickle changed attributes, with references to the objects that a new trainer has again."""

import importlib
import io
import pickle
import random
import secrets
import sys
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import pairwise
from types import MappingProxyType
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.lib.array_utils import byte_bounds
from typing_extensions import override

from fedjob_client._compat.trainer_attributes import upgrade_objects
from fedjob_client._lifecycle.fingerprints import Snapshot, is_array, without_callbacks
from fedjob_client.errors import TrainerError, one_line
from fedjob_client.randomness import _scrambled, privacy_source
from fedjob_client.trainer import TrainConfig

LARGE_BYTES: Final = 1 << 16
"""Size from which an array is worth not being copied or held."""

Reference: TypeAlias = str | tuple[str, int, str]
"""The name of an object; or an attribute, a position among its objects, and the type there."""


class NotStorableError(Exception):
    """An attribute cannot be stored. The message names it and says why."""


class TooLargeError(NotStorableError):
    """A state needs a folder."""


def dumps(state: dict[str, Any], max_bytes: int | None) -> bytes:
    """Pickle the result of ``state_dict``; raise `TrainerError` or `TooLargeError`."""
    stream = _Stream(max_bytes)
    try:
        _Pickler(stream, {}).dump(state)
    except (TooLargeError, MemoryError):
        raise
    except Exception as error:
        remedy = "return only numbers, arrays, tensors and other plain data"
        raise TrainerError(f"the result of state_dict cannot be pickled ({one_line(error)}); {remedy}") from error
    return stream.getvalue()


def loads(data: bytes) -> Any:
    """Undo `dumps`."""
    unpickler = pickle.Unpickler(io.BytesIO(data))  # noqa: S301 - written by this client, never received
    state = unpickler.load()
    upgrade_objects(_created_by(unpickler))
    return state


def pickled(
    fresh: Snapshot,
    now: Snapshot,
    changed: list[str],
    unstable: Collection[str],
    is_shared: Callable[[Any], bool],
    max_bytes: int | None = None,
) -> tuple[bytes, list[Any]]:
    """Return some attributes as one stream, so that they keep their common objects, and the arrays that it contains.

    Args:
        fresh: The trainer after its constructor.
        now: The trainer after a call.
        changed: The attributes to store.
        unstable: Attributes that the constructor creates differently each time.
        is_shared: Tells the arrays that belong to the process.
        max_bytes: Limit of the stream.

    Raises:
        NotStorableError: A new trainer would not get the same attributes back.
    """
    stream = _Stream(max_bytes)
    pickler = _Pickler(stream, _references(fresh, now, changed, unstable))
    arrays: list[tuple[str, Any]] = []
    for name in changed:
        try:
            pickler.dump(now.attributes.values[name])
        except TooLargeError:
            raise
        except Exception as error:
            raise NotStorableError(f"{name} cannot be pickled ({one_line(error)})") from error
        if any(item.nbytes >= LARGE_BYTES and is_shared(item) for item in pickler.arrays.values()):
            raise NotStorableError(f"{name} has data of all clients, which each would store; set it in the constructor")
        if any(getattr(item, "requires_grad", False) and is_shared(item) for item in pickler.arrays.values()):
            raise NotStorableError(f"{name} refers to parameters of a global module; create that in the trainer")
        arrays += [(name, item) for item in pickler.arrays.values()]
        pickler.arrays.clear()
    _check_separate(arrays, now.attributes.named)
    return stream.getvalue(), [item for _, item in arrays]


def unpickled(
    data: bytes, names: Iterable[str], fresh: Snapshot, renamed: Mapping[str, str] = MappingProxyType({})
) -> dict[str, Any]:
    """Undo `pickled` for a new trainer. Raises any exception if the data do not fit it.

    ``renamed`` has the current names of attributes to which the data refer by those of an earlier release.
    """
    unpickler = _Unpickler(io.BytesIO(data), fresh, renamed)
    values = {name: unpickler.load() for name in names}
    upgrade_objects(_created_by(unpickler))
    return values


def _created_by(unpickler: pickle.Unpickler) -> Iterable[Any]:
    return unpickler.memo.copy().values()


def _references(fresh: Snapshot, now: Snapshot, changed: list[str], unstable: Collection[str]) -> dict[int, Reference]:
    """Name the objects of unchanged attributes, and the unchanged leaves of the others, such as a loader's data."""
    found: dict[int, Reference] = {}
    for name, before in fresh.prints.items():
        is_same = name in now.prints and name not in changed
        for position, item in enumerate(now.prints[name].objects if is_same else before.objects):
            is_same_leaf = id(item) in fresh.leaves and fresh.leaves[id(item)] == now.leaves.get(id(item))
            if is_same or (is_same_leaf and name not in unstable):
                found.setdefault(id(item), (name, position, type(item).__qualname__))
    return found | {id(item): name for name, item in now.attributes.named.items() if name in fresh.attributes.named}


def _check_separate(arrays: list[tuple[str, Any]], named: dict[str, Any]) -> None:
    """Refuse arrays that are views of each other or of the module's tensors, since copies would not change together."""
    own = {id(item): (name, item) for name, item in arrays}
    others = {id(item): (name, item) for name, item in named.items() if is_array(item)} if own else {}
    spans = sorted((*_span(item), key in own, name) for key, (name, item) in (others | own).items() if item.nbytes)
    for (_, end, is_own, name), (begin, _, is_next_own, next_name) in pairwise(spans):
        if begin < end and (is_own or is_next_own):
            first, second = (name, next_name) if is_own else (next_name, name)
            raise NotStorableError(f"{first} has an array that shares memory with one of {second}; keep a copy")


def _span(item: Any) -> tuple[int, int]:
    if isinstance(item, np.ndarray):
        return byte_bounds(item)
    last = sum((size - 1) * stride for size, stride in zip(item.shape, item.stride(), strict=True))
    return item.data_ptr(), item.data_ptr() + (last + 1) * item.element_size()


def _config(values: dict[str, Any]) -> TrainConfig:
    return TrainConfig.model_construct(**values)


def _set_gradient(parameter: Any, gradient: Any) -> None:
    parameter.grad = gradient


def _is_plain(tensor: Any) -> bool:
    """Return whether a tensor is no more than an array. PyTorch's own pickling calls ``torch.save`` for each one."""
    is_bare = not (tensor.requires_grad or tensor.is_neg() or vars(tensor))
    return bool(is_bare and tensor.is_cpu and tensor.is_contiguous() and tensor.dtype is sys.modules["torch"].float32)


def _tensor(content: Any, strides: tuple[int, ...]) -> Any:
    torch = importlib.import_module("torch")
    tensor = torch.empty_strided(content.shape, strides, dtype=torch.float32, device="cpu")
    return tensor.copy_(torch.from_numpy(content))


def _secret_config(values: dict[str, Any]) -> TrainConfig:
    return _config(values | {"seed": secrets.randbits(63)})


def _secret_generator(device: Any) -> Any:
    return _scrambled(importlib.import_module("torch").Generator(device))


def _without_secret(item: Any) -> Any:
    """Return how to pickle a source of noise so that it starts anew: its state would reveal the noise so far."""
    if isinstance(item, TrainConfig):
        return _secret_config, (without_callbacks(item) | {"seed": 0},)
    if isinstance(item, random.Random | np.random.RandomState | np.random.BitGenerator | np.random.SeedSequence):
        return type(item), ()
    if isinstance(item, np.random.Generator):
        return type(item), (item.bit_generator,)
    if (torch := sys.modules.get("torch")) and isinstance(item, torch.Generator):
        return _secret_generator, (item.device,)
    return None


class _Stream(io.BytesIO):
    def __init__(self, max_bytes: int | None) -> None:
        super().__init__()
        self._max_bytes = max_bytes

    @override
    def write(self, data: Any, /) -> int:
        view = pickle.PickleBuffer(data).raw()  # a large array arrives as it is, perhaps in Fortran's order
        if self._max_bytes is not None and self.tell() + len(view) > self._max_bytes:
            raise TooLargeError(f"it has more than {self._max_bytes >> 20} MiB, and there is no lasting state folder")
        return super().write(view)


class _Pickler(pickle.Pickler):
    def __init__(self, stream: io.BytesIO, references: dict[int, Reference]) -> None:
        super().__init__(stream, pickle.HIGHEST_PROTOCOL)
        self._references = references
        self._adds_noise = privacy_source() is not None
        self.arrays: dict[int, Any] = {}
        self._contents: dict[int, Any] = {}
        """The tensors as which parameters are pickled. They share their memory, but are no second view of it."""

    @override
    def persistent_id(self, obj: Any) -> Reference | None:
        return self._references.get(id(obj))

    @override
    def reducer_override(self, obj: Any) -> Any:
        if self._adds_noise and (reduced := _without_secret(obj)):
            return reduced
        if isinstance(obj, TrainConfig):
            return _config, (without_callbacks(obj),)
        if is_array(obj):
            if id(obj) not in self._contents:
                self.arrays[id(obj)] = obj
            if isinstance(obj, np.ndarray):
                return NotImplemented
            if isinstance(obj, sys.modules["torch"].nn.Parameter):
                rebuild, arguments = obj.__reduce_ex__(pickle.HIGHEST_PROTOCOL)
                self._contents[id(arguments[0])] = arguments[0]
                return rebuild, arguments, obj.grad, None, None, _set_gradient  # PyTorch would drop the gradient
            if _is_plain(obj):
                content = obj.numpy()
                self._contents[id(content)] = content
                return _tensor, (content, obj.stride())
            is_slice = obj.untyped_storage().nbytes() > obj.nbytes
            if is_slice and not obj.requires_grad:  # PyTorch would store all that it is a slice of
                return obj.clone().__reduce_ex__(pickle.HIGHEST_PROTOCOL)
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    def __init__(self, stream: io.BytesIO, fresh: Snapshot, renamed: Mapping[str, str]) -> None:
        super().__init__(stream)
        self._fresh = fresh
        self._renamed = renamed

    @override
    def persistent_load(self, pid: Any) -> Any:
        if isinstance(pid, str):
            return self._fresh.attributes.named[pid]
        stored_name, position, kind = pid
        name = self._renamed.get(stored_name, stored_name)
        objects = self._fresh.prints[name].objects if name in self._fresh.prints else []
        if position >= len(objects) or type(objects[position]).__qualname__ != kind:
            raise pickle.UnpicklingError(f"the constructor no longer puts the same {kind} into {name}")
        return objects[position]
