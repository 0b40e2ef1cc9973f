"""Give the layers of Keras the same names wherever and whenever a trainer creates them.

Keras names layers ``dense``, ``dense_1`` and so on, from counters that each thread has, and the names of tensors follow
from these. So each constructor, and each call of a trainer, counts on from where the trainer's import has stopped.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from copy import copy
from typing import Final, TypeAlias

Numbers: TypeAlias = dict[str, int] | None
"""Keras's counter for each kind of layer; ``None`` without Keras, or before its first layer."""

KERAS_GLOBALS: Final = "keras.src.backend.common.global_state"
"""The private module with the counters. The public ``clear_session`` resets them too, but would also drop settings
that the trainer's import has made, such as mixed precision."""
_COUNTERS: Final = "object_name_uids"

_after_import: Numbers = None
"""The counters as the trainer's import has left them. One value is enough: a process has one trainer's code."""


def layer_numbers() -> Numbers:
    """Return a copy of this thread's counters."""
    keras = sys.modules.get(KERAS_GLOBALS)
    return copy(keras.get_global_attribute(_COUNTERS)) if keras else None


def start_numbering(after_import: Numbers) -> None:
    """Set the counters from which this and each later call starts."""
    global _after_import  # noqa: PLW0603 - as global as Keras's own
    _after_import = after_import
    restart_numbering()


def restart_numbering() -> None:
    """Reset the counters to their values after the import, at the start of a call of the trainer."""
    _set_counters(_after_import)


@contextmanager
def numbered_anew() -> Iterator[None]:
    """Run a block as a call of its own, of which the surrounding one notices nothing."""
    before = layer_numbers()
    restart_numbering()
    try:
        yield
    finally:
        _set_counters(before)


def _set_counters(numbers: Numbers) -> None:
    if keras := sys.modules.get(KERAS_GLOBALS):
        keras.set_global_attribute(_COUNTERS, copy(numbers))
