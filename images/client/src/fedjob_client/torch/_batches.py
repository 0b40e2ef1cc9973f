"""Move a batch of any form to a device, without changing the loader's own, which it may yield again."""

import copy
import dataclasses
from collections import UserDict, deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import torch
from torch.nn.utils.rnn import PackedSequence


def on_device(device: Any, batch: Any) -> Any:
    """Move a batch to a device: a tensor, a container, an object with a method ``to``, or one that holds tensors."""
    if isinstance(batch, torch.Tensor | PackedSequence):  # the latter keeps its lengths on the CPU
        return batch.to(device)
    move = partial(on_device, device)
    is_special_mapping = not isinstance(batch, dict | UserDict) and _moves_itself(batch)
    if isinstance(batch, tuple | list | deque) or (isinstance(batch, Mapping) and not is_special_mapping):
        return rebuilt(batch, move)
    if torch.device(device).type == "cpu":
        return copy.copy(batch) if isinstance(batch, Mapping) else batch  # forward may pop from a mapping
    if _moves_itself(batch):
        twin = copy.copy(batch)  # its method may work in place
        moved = twin.to(device)
        return twin if moved is None else moved
    attributes = {name: move(value) for name, value in _attributes(batch).items() if _holds_tensors(value)}
    if not attributes:
        return batch
    twin = copy.copy(batch)
    for name, value in attributes.items():
        object.__setattr__(twin, name, value)  # a dataclass may be frozen
    return twin


def rebuilt(container: Any, change: Callable[[Any], Any]) -> Any:
    """Return a mapping or a sequence of the same class with changed items, or else a dict or a list.

    A plain tuple becomes a list, as it does in PyTorch's ``default_collate``.
    """
    if isinstance(container, Mapping):
        return _mapping_like(container, {name: change(item) for name, item in container.items()})
    items = [change(item) for item in container]
    if isinstance(container, tuple):
        return getattr(container, "_make", list)(items)  # a named tuple has `_make`
    if type(container) is list:
        return items
    twin = copy.copy(container)
    twin.clear()
    twin.extend(items)
    return twin


def _mapping_like(mapping: Any, items: dict[Any, Any]) -> Any:
    # The copy of another kind of mapping could share its items with the original.
    if isinstance(mapping, dict | UserDict):
        with suppress(TypeError, KeyError):  # it is read-only, or takes the attributes that copying asks for as keys
            twin = copy.copy(mapping)
            for name, item in items.items():
                twin[name] = item
            return twin
    return items


def _moves_itself(value: Any) -> bool:
    return callable(getattr(type(value), "to", None))


def _attributes(value: Any) -> dict[str, Any]:
    """Return the attributes of an object that may be a part of a batch, including its slots."""
    if callable(value) or isinstance(value, str | torch.utils.data.Dataset):
        return {}
    slots = [name for kind in type(value).__mro__ for name in vars(kind).get("__slots__", ())]
    filled = {name: getattr(value, name) for name in slots if not name.startswith("__") and hasattr(value, name)}
    return filled | dict(getattr(value, "__dict__", {}))


def _holds_tensors(value: Any) -> bool:
    """Look into containers and dataclasses. Other objects could lead to a whole data set, or back to the batch."""
    if isinstance(value, Mapping):
        return any(map(_holds_tensors, value.values()))
    if isinstance(value, tuple | list | deque):
        return any(map(_holds_tensors, value))
    if dataclasses.is_dataclass(value):
        return _holds_tensors(_attributes(value))
    return _moves_itself(value)
