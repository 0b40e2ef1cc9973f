"""Compute the update of a module, the trained tensors minus the round's model, with little memory.

The caller creates a snapshot before its loop, and asks it for the changes afterwards. The downloaded model is usually
still in memory as read-only arrays, so the snapshot refers to these instead of copying the module. For a tensor that
was downloaded in 16 bits, the trained weights stand for the update (`fedjob_protocol._numerics.halves`).
"""

from collections import Counter
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any, TypeAlias

import numpy as np
import torch

from fedjob_client.torch import _blocks as blocks
from fedjob_client.torch._tensors import HALF_TYPES, _borrowed, as_array, is_plain, stored_view, to_array
from fedjob_client.trainer import Array, Params, check_shapes
from fedjob_protocol._numerics.packed_arrays import PackedArrays, as_packed
from fedjob_protocol._numerics.tensors import half_type
from fedjob_protocol._runtime.heap import make_room

NewArray: TypeAlias = Callable[[tuple[int, ...], np.dtype[Any]], Array]


class TensorSnapshot:
    """A module's tensors before a training, just after ``params`` were loaded into them.

    A tensor is copied unless a read-only array in ``params`` has the same values. ``is_only_copied`` says that loading
    has run no code of the user's, which saves comparing most of them. ``packed`` is the result of `packed_for`,
    if loading has used it.
    """

    def __init__(
        self,
        tensors: Mapping[str, Any],
        params: Params,
        *,
        is_only_copied: bool = False,
        packed: PackedArrays | None = None,
    ) -> None:
        self._params = params
        self._packed = packed
        self._shapes: Mapping[str, Any] = packed or _shapes(tensors)
        self._copies: Params = {}
        self._types: dict[str, Any] = {}
        """For each tensor that was not copied, the type to which loading has rounded its array."""
        if packed:
            self._types = dict.fromkeys(packed, torch.float32)
            return
        certain = _with_own_memory(tensors) if is_only_copied else set()
        for name, value in tensors.items():
            is_integral = not (value.is_floating_point() or value.is_complex())
            if name in params and is_integral:
                # Loading has rounded the job's value, say 2.5 to 2. Subtracting the unrounded one makes the next
                # model the mean of the clients' integers.
                self._copies[name] = params[name]
            elif name in params and _stands_for(params[name], value, is_certain=name in certain):
                self._types[name] = value.dtype
            else:
                self._copies[name] = to_array(value)

    def changes(self, tensors: Mapping[str, Any], new_array: NewArray = np.empty) -> tuple[Params, list[str]]:
        """Return the update for each of ``params``, and the other tensors that have changed.

        Raises:
            TrainerError: A tensor has another shape now.
        """
        make_room(sum(array.nbytes for array in self._params.values()))  # releases freed memory before a large update
        if (packed := self._packed) and blocks.fits(tensors, packed):
            vector = new_array(packed.vector.shape, packed.vector.dtype)
            blocks.subtract(tensors, packed, vector)
            return PackedArrays(packed.schema, vector), []
        problem = "the training resized a tensor; give it its final shape in make_model"
        check_shapes(_shapes(tensors), self._shapes, problem)
        others = (name for name in tensors if name not in self._params)
        changed_others = [name for name in others if (as_array(tensors[name]) != self._copies[name]).any()]
        return {name: self._update(name, tensors[name], new_array) for name in self._params}, changed_others

    def _update(self, name: str, value: Any, new_array: NewArray) -> Array:
        given = self._params[name]
        dtype = half_type(given)
        if dtype and HALF_TYPES[dtype] == value.dtype == self._types.get(name):
            weights = new_array(given.shape, given.dtype)
            torch.from_numpy(weights.view(np.int16)).view(value.dtype).copy_(value.detach())
            return weights
        after = as_array(value)
        before = as_array(_borrowed(given).to(self._types[name])) if name in self._types else self._copies.pop(name)
        steps: Array = np.subtract(after, before, out=new_array(after.shape, np.result_type(after, before)))
        return steps


def packed_for(tensors: Mapping[str, Any], params: Params) -> PackedArrays | None:
    """Return ``params`` if they can be loaded in blocks, and their vector then stands for the tensors."""
    packed = as_packed(params)
    if not packed or packed.vector.flags.writeable or not blocks.fits(tensors, packed):
        return None
    return packed if len(_with_own_memory(tensors)) == len(tensors) else None


def _shapes(tensors: Mapping[str, Any]) -> dict[str, SimpleNamespace]:
    return {name: SimpleNamespace(shape=tuple(stored_view(value).shape)) for name, value in tensors.items()}


def _with_own_memory(tensors: Mapping[str, Any]) -> set[str]:
    """Return the tensors that loading another one cannot have changed."""
    if any(name.endswith("_extra_state") for name in tensors) or not all(map(is_plain, tensors.values())):
        return set()
    storages = [value.untyped_storage().data_ptr() for value in tensors.values()]
    users = Counter(storages)
    return {name for name, storage in zip(tensors, storages, strict=True) if users[storage] == 1}


def _stands_for(array: Array, value: Any, *, is_certain: bool) -> bool:
    """Return whether a tensor has the values of an array that cannot change.

    Unless that ``is_certain``, they are compared: a tied tensor has several names, and keeps the last array.
    """
    is_usual_float = value.is_floating_point() and value.element_size() > 1  # not float8
    if array.flags.writeable or not is_usual_float:
        return False
    return is_certain or bool(torch.equal(value, _borrowed(array).to(value.dtype).to(value.device)))
