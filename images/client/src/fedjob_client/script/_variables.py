"""Keep a script's plain variables, which ``keep`` lists by name, such as a learning rate or the best loss so far."""

import ctypes
import sys
from collections.abc import Callable, Sequence
from numbers import Number
from types import FrameType
from typing import Any

from fedjob_client.errors import _MisuseError


def with_variables(keep: Sequence[Any], frame: FrameType) -> list[Any]:
    """Replace each name by an object that reads and sets that variable in the script's frame."""
    return [Variable(item, frame) if isinstance(item, str) else item for item in keep]


def watch_names(item: Any, frame: FrameType) -> Callable[[], str | None]:
    """Return a function that gives a former name of an object, once none of its names in a frame is left."""

    def names() -> list[str]:
        return [name for name, value in {**frame.f_globals, **frame.f_locals}.items() if value is item]

    first = names()
    return lambda: first[0] if first and not names() else None


class Variable:
    """A local or global variable."""

    def __init__(self, name: str, frame: FrameType) -> None:
        self._name = name
        self._frame = frame
        self._is_local = name in frame.f_locals
        if not self._is_local and name not in frame.f_globals:
            raise _MisuseError(f"keep names {name!r}, but there is no such variable; set it before the loop")

    def state_dict(self) -> dict[str, Any]:
        """Return the value. A copy of a larger object would be cut off from those that refer to it."""
        value = self._scope()[self._name]
        is_scalar = getattr(value, "ndim", None) == 0 and not getattr(value, "requires_grad", False)
        if not (value is None or is_scalar or isinstance(value, Number | str)):
            problem = f"keep names {self._name!r}, which is a {type(value).__name__}, not a plain number or text"
            raise _MisuseError(f"{problem}; list the object itself, without quotes, or store a loss as loss.item()")
        return {self._name: value}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Set the variable."""
        self._scope()[self._name] = state[self._name]
        if self._is_local and sys.version_info < (3, 13):  # before PEP 667, f_locals is a copy
            ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(self._frame), ctypes.c_int(0))

    def _scope(self) -> dict[str, Any]:
        return self._frame.f_locals if self._is_local else self._frame.f_globals
