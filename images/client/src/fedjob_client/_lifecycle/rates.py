"""Find the learning rates and schedules in a trainer's attributes, so that a stored state overrides no edit of them."""

import math
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

_RATE: Final = re.compile(r"(^|_)(lr|learning_rate)($|_)", re.IGNORECASE)
_DEPTH: Final = 5
"""Enough for ``optimizers[0].param_groups[0]["lr"]``."""
_MAX_ITEMS: Final = 32
"""A longer list or dict holds data."""


def rates_in(trainer: Any) -> dict[str, float]:
    """Return the numbers with names such as ``lr``, and all those of PyTorch's schedules, by their paths."""
    return dict(_rates("self", _fields(trainer), _DEPTH))


def check_rates(first: Mapping[str, float], present: Mapping[str, float], restored: Any) -> None:
    """Raise `ValueError` if the constructor sets other rates than at first, and the restored trainer lacks them."""
    edited = [path for path, rate in first.items() if present.get(path, rate) != rate]
    if edited and rates_in(restored) != present:
        path = edited[0]
        raise ValueError(f"it would override {path}, which began at {first[path]}, and is {present[path]} in the code")


def _rates(path: str, fields: Mapping[Any, Any], depth: int) -> Iterator[tuple[str, float]]:
    for key, value in list(fields.items()):
        if isinstance(value, int | float):
            if ("last_epoch" in fields or _RATE.search(str(key))) and math.isfinite(value):
                yield f"{path}.{key}", value
        elif depth > 1 and not callable(value):  # models, classes and functions
            items = value if type(value) in (dict, list, tuple) else _fields(value)
            if len(items) <= _MAX_ITEMS:
                inner = items if isinstance(items, dict) else dict(enumerate(items))
                yield from _rates(f"{path}.{key}", inner, depth - 1)


def _fields(item: Any) -> dict[str, Any]:
    return vars(item) if type(item).__dictoffset__ else {}  # asking the object could run its `__getattr__`
