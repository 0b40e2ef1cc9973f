"""Compute a `TorchTrainer`'s update, the trained tensors minus the round's model, with little memory.

The trainer creates a snapshot before its loop, and asks it for the changes afterwards. The downloaded model is usually
still in memory as read-only arrays, so the snapshot refers to these instead of copying the module.
"""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import torch

from fedjob_client.torch._tensors import _borrowed, stored_view, to_array
from fedjob_client.trainer import Array, Params, check_shapes
from fedjob_protocol._runtime.heap import make_room


class TensorSnapshot:
    """A module's tensors before a training, just after ``params`` were loaded into them.

    A tensor is copied unless a read-only array in ``params`` has the same values.
    """

    def __init__(self, tensors: Mapping[str, Any], params: Params) -> None:
        self._params = params
        self._shapes = _shapes(tensors)
        self._copies: Params = {}
        self._types: dict[str, Any] = {}
        """For each tensor that was not copied, the type to which loading has rounded its array."""
        for name, value in tensors.items():
            is_integral = not (value.is_floating_point() or value.is_complex())
            if name in params and is_integral:
                # Loading has rounded the job's value, say 2.5 to 2. Subtracting the unrounded one makes the next
                # model the mean of the clients' integers.
                self._copies[name] = params[name]
            elif name in params and _equals_read_only_array(value, params[name]):
                self._types[name] = value.dtype
            else:
                self._copies[name] = to_array(value)

    def changes(self, tensors: Mapping[str, Any]) -> tuple[Params, list[str]]:
        """Return the difference for each of ``params``, and the other tensors that have changed.

        Raises:
            TrainerError: A tensor has another shape now.
        """
        problem = "the training resized a tensor; give it its final shape in make_model"
        check_shapes(_shapes(tensors), self._shapes, problem)
        make_room(sum(array.nbytes for array in self._params.values()))  # releases freed memory before a large update
        others = (name for name in tensors if name not in self._params)
        changed_others = [name for name in others if (_values(tensors[name]) != self._copies[name]).any()]
        differences = {name: _values(tensors[name]) - self._before(name) for name in self._params}
        return differences, changed_others

    def _before(self, name: str) -> Array:
        if name in self._types:
            downloaded = _borrowed(self._params[name])  # as a tensor, without a copy
            return _values(downloaded.to(self._types[name]))
        return self._copies.pop(name)


def _shapes(tensors: Mapping[str, Any]) -> dict[str, SimpleNamespace]:
    return {name: SimpleNamespace(shape=tuple(stored_view(value).shape)) for name, value in tensors.items()}


def _equals_read_only_array(value: Any, array: Array) -> bool:
    """Return whether a tensor has the values of an array that cannot change.

    They have to be compared: a tied tensor is loaded under several names, and keeps the last array.
    """
    is_usual_float = value.is_floating_point() and value.element_size() > 1  # not float8
    if array.flags.writeable or not is_usual_float:
        return False
    return bool(torch.equal(value, _borrowed(array).to(value.dtype).to(value.device)))


def _values(value: Any) -> Array:
    """Return a tensor as `to_array` does, but without a copy if NumPy can read it."""
    if value.is_cpu and value.dtype in (torch.float32, torch.float64) and value.is_contiguous():
        array: Array = value.detach().numpy()
        return array
    return to_array(value)
