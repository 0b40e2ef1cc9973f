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


def rate_origins(
    trainer: Any, first: Mapping[str, float], known: Mapping[str, str], code: str, job_rate: float | None
) -> dict[str, str]:
    """Return the attributes with rates that the constructor has not set, each with the code that has created it.

    That is empty for one with the ``job_rate``, which follows the manifest. Those that are ``known`` stay as they are.
    """
    created: dict[str, set[float]] = {}
    for path, rate in rates_in(trainer).items():
        if path not in first:
            created.setdefault(path.split(".")[1], set()).add(rate)
    return {name: known.get(name, "" if job_rate in rates else code) for name, rates in created.items()}


def check_origins(origins: Mapping[str, str], code: str, trainer: Any) -> None:
    """Raise `ValueError` if other code has created a stored rate. Only a new training could tell its present value."""
    stale = [name for name, origin in origins.items() if origin not in ("", code)]
    if stale and not getattr(type(trainer), "keeps_stored_rates", False):
        raise ValueError(
            f"the code has changed, and the stored self.{stale[0]} would override an edit of its learning rate. If "
            "that rate is unchanged, or train sets it in each round, declare keeps_stored_rates = True in the class"
        )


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
