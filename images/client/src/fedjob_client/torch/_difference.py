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

    A tensor is copied only if no read-only array tells its values.
    """

    def __init__(self, tensors: Mapping[str, Any], params: Params) -> None:
        self._params = params
        self._shapes = _shapes(tensors)
        self._copies: Params = {}
        self._types: dict[str, Any] = {}
        for name, value in tensors.items():
            if name in params and not (value.is_floating_point() or value.is_complex()):
                self._copies[name] = params[name]  # not the rounded mean, so that the next model is a mean of integers
            elif name in params and _is_loaded(value, params[name]):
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
        make_room(sum(array.nbytes for array in self._params.values()))
        others = (name for name in tensors if name not in self._params)
        lost = [name for name in others if (_values(tensors[name]) != self._copies[name]).any()]
        return {name: _values(tensors[name]) - self._before(name) for name in self._params}, lost

    def _before(self, name: str) -> Array:
        if name in self._types:
            return _values(_borrowed(self._params[name]).to(self._types[name]))
        return self._copies.pop(name)


def _shapes(tensors: Mapping[str, Any]) -> dict[str, SimpleNamespace]:
    return {name: SimpleNamespace(shape=tuple(stored_view(value).shape)) for name, value in tensors.items()}


def _is_loaded(value: Any, array: Array) -> bool:
    """Return whether a tensor has the values of an array that cannot change. Tied tensors may have those of another."""
    if array.flags.writeable or not value.is_floating_point() or value.element_size() == 1:
        return False
    return bool(torch.equal(value, _borrowed(array).to(value.dtype).to(value.device)))


def _values(value: Any) -> Array:
    """Return a tensor as `to_array` does, but without a copy if NumPy can read it."""
    if value.is_cpu and value.dtype in (torch.float32, torch.float64) and value.is_contiguous():
        array: Array = value.detach().numpy()
        return array
    return to_array(value)
