"""Load a stored state into a script's optimizer, so that it goes on as if it had never stopped.

PyTorch's ``load_state_dict`` replaces ``param_groups`` and ``state``, to which a wrapper or the script may refer. It
also rounds the state to the type of the parameters. `load_in_place` undoes both.
"""

import sys
from types import MethodType, ModuleType
from typing import Any, Final

MAX_DEPTH: Final = 3
"""The most levels of wrappers that are searched."""


def parts_of(item: Any) -> list[Any]:
    """Return an object and those among its attributes, from the outside in. A module of PyTorch is not entered."""
    torch = sys.modules.get("torch")
    opaque = (type, ModuleType, torch.nn.Module, torch.Tensor) if torch else (type, ModuleType)
    parts = {id(item): item}
    level = [item]
    for _ in range(MAX_DEPTH):
        members = [member for part in level if not issubclass(type(part), opaque) for member in _members(part)]
        level = [member for member in members if id(member) not in parts]
        parts.update((id(member), member) for member in level)
    return list(parts.values())


def optimizers_in(item: Any) -> list[Any]:
    """Return the parts of an object that have ``param_groups`` of their own: optimizers, and some of their wrappers."""
    return [part for part in parts_of(item) if _are_groups(attributes_of(part).get("param_groups"))]


def parameters_of(optimizer: Any) -> list[Any]:
    """Return the parameters of all groups."""
    return [parameter for group in optimizer.param_groups for parameter in group["params"]]


def attributes_of(item: Any) -> dict[str, Any]:
    """Return an object's own attributes, without running its ``__getattr__``."""
    try:
        attributes = object.__getattribute__(item, "__dict__")
    except (AttributeError, TypeError):
        return {}
    return attributes if isinstance(attributes, dict) else {}


def load_in_place(item: Any, state: Any) -> None:
    """Call ``load_state_dict``, and let the optimizers in the object keep their lists and dicts."""
    optimizers = optimizers_in(item)
    before = [(dict(vars(optimizer)), list(optimizer.param_groups)) for optimizer in optimizers]
    item.load_state_dict(state)
    for optimizer, (attributes, groups) in zip(optimizers, before, strict=True):
        if len(groups) != len(optimizer.param_groups):  # its own method has rebuilt them
            continue
        for group, loaded in zip(groups, optimizer.param_groups, strict=True):
            _move_into(group, loaded)
        optimizer.param_groups = attributes["param_groups"]
        if isinstance(attributes.get("state"), dict):
            _move_into(attributes["state"], optimizer.state)
            optimizer.state = attributes["state"]
            _undo_rounding(optimizer, state)


def _are_groups(value: Any) -> bool:
    return isinstance(value, list) and all(
        isinstance(group, dict) and type(group.get("params")) is list for group in value
    )


def _members(item: Any) -> list[Any]:
    members = []
    for value in attributes_of(item).values():
        is_short_list = type(value) in (list, tuple) and len(value) <= 16  # as of schedules, and not of examples
        for member in value if is_short_list else [value]:
            members.append(member.__self__ if type(member) is MethodType else member)  # noqa: PERF401 - two ideas
    return [member for member in members if attributes_of(member)]


def _move_into(old: dict[Any, Any], new: dict[Any, Any]) -> None:
    if old is not new:
        old.clear()
        old.update(new)


def _undo_rounding(optimizer: Any, stored: Any) -> None:
    """Give back their type to tensors such as the float32 master copy of a weight in bfloat16."""
    if not isinstance(stored, dict) or not stored.keys() >= {"state", "param_groups"}:
        return
    numbers = [number for group in stored["param_groups"] for number in group["params"]]
    for number, parameter in zip(numbers, parameters_of(optimizer), strict=False):
        values = stored["state"].get(number)
        loaded = optimizer.state.get(parameter)
        if not isinstance(values, dict) or not isinstance(loaded, dict):
            continue
        for key in values.keys() & loaded.keys():
            if hasattr(loaded[key], "to") and getattr(values[key], "dtype", loaded[key].dtype) != loaded[key].dtype:
                loaded[key] = values[key].to(loaded[key].device)
