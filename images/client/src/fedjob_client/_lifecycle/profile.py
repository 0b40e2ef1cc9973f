"""Tell the objects that belong to a process from those of a client's trainer."""

import functools
import gc
import logging
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from types import FrameType, FunctionType, ModuleType
from typing import Any, Final

from fedjob_client._lifecycle.attributes import attributes_of
from fedjob_client._lifecycle.fingerprints import ATOMS, Snapshot, is_array
from fedjob_client._lifecycle.generators import FirstStates
from fedjob_client._lifecycle.pickling import LARGE_BYTES

MAX_GARBAGE_BYTES: Final = 32 << 20
"""Arrays of dropped trainers that may wait for Python's next search for reference cycles."""
CACHED_FUNCTION: Final = type(functools.cache(len))
WITHOUT_DATA: Final = (ModuleType, type, FunctionType, FrameType, logging.Logger)
"""Objects through which nearly everything in a process can be reached."""


class TrainerProfile:
    """Facts about the trainer's class that a process learns once, for all its clients.

    Args:
        secret: See `FirstStates`.
        modules: Returns the user's modules besides those that define the class.
    """

    def __init__(self, secret: bytes | None = None, modules: Callable[[], Iterable[ModuleType]] = tuple) -> None:
        self.first_states = FirstStates(secret)
        self.keeps_nothing = False
        self.unstable: frozenset[str] | None = None
        """Attributes that the constructor creates differently each time. Only a host finds them out."""
        self.has_tried_group = False
        """True once a group of ``training.vectorize`` has trained in this process."""
        self.unchanged: Snapshot | None = None
        """The fingerprints of the trainer that a host has cached, which spare its next client from taking them."""
        self._modules = modules
        self._globals: dict[int, Any] = {}
        self._earlier: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._dropped: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._warned: set[str] = set()

    def is_shared(self, item: Any) -> bool:
        """Return whether an object belongs to the process: it is a global, or has outlived another trainer."""
        return id(item) in self._globals or self._earlier.get(id(item)) is item

    def remember(self, objects: Iterable[Any]) -> None:
        """Note objects of a trainer that is about to be dropped."""
        for item in objects:
            with suppress(TypeError):  # lists and dicts have no weak references
                self._earlier[id(item)] = item

    def find_globals(self, trainer: Any) -> None:
        """Note the globals, class attributes and cached results of a trainer's code, and the arrays within them."""
        classes = type(trainer).__mro__
        owners = (*self._modules(), *(sys.modules.get(kind.__module__) for kind in classes))
        values = [item for owner in owners for name, item in _namespace(owner) if not name.startswith("__")]
        values += [result for item in values if type(item) is CACHED_FUNCTION for result in _cached_results(item)]
        values += [item for kind in classes for _, item in _namespace(kind)]
        self._globals |= {id(item): item for item in values if type(item) not in ATOMS}
        self.remember(_arrays_within(values, (*WITHOUT_DATA, CACHED_FUNCTION, type(trainer))))

    def snapshot(self, trainer: Any) -> Snapshot:
        """Return the fingerprints of a trainer's attributes."""
        return Snapshot(attributes_of(trainer), lambda _name, _position, item: self.is_shared(item))

    def study(self, trainer: Any) -> Snapshot:
        """Note the objects of a trainer that is about to be dropped, and return its fingerprints without them."""
        self.find_globals(trainer)
        snapshot = self.snapshot(trainer)
        self.watch(snapshot)
        for each in snapshot.prints.values():
            self.remember(each.objects)
            each.objects.clear()
        snapshot.attributes = replace(snapshot.attributes, values=dict.fromkeys(snapshot.attributes.values), named={})
        return snapshot

    def watch(self, snapshot: Snapshot) -> None:
        """Note the large arrays of a trainer, for `free_memory`."""
        own = (item for each in snapshot.prints.values() for item in each.objects)
        for item in (*snapshot.attributes.named.values(), *own):
            if is_array(item) and item.nbytes >= LARGE_BYTES and not self.is_shared(item):
                self._dropped[id(item)] = item

    def free_memory(self) -> None:
        """Free dropped trainers that reference cycles hold. The search takes too long to do it for small ones."""
        if self._dropped and sum(item.nbytes for item in self._dropped.values()) >= MAX_GARBAGE_BYTES:
            gc.collect()
            self._dropped.clear()

    def is_first_warning(self, topic: str) -> bool:
        """Return true once for a topic. The clients of a host would all log the same."""
        is_first = topic not in self._warned
        self._warned.add(topic)
        return is_first


def _namespace(owner: Any) -> list[tuple[str, Any]]:
    return list(getattr(owner, "__dict__", {}).items())


def _cached_results(function: Any) -> Iterator[Any]:
    """Yield the results that `functools.cache` holds. Only the garbage collector shows them."""
    for item in gc.get_referents(function):
        for result in item.values() if type(item) is dict else (item,):
            yield from result if type(result) is tuple else (result,)


def _arrays_within(objects: list[Any], skipped: tuple[type, ...]) -> Iterator[Any]:
    seen, stack = set(), list(objects)
    while stack:
        item = stack.pop()
        if type(item) in ATOMS or id(item) in seen or issubclass(type(item), skipped):
            continue
        seen.add(id(item))
        if is_array(item):
            yield item
        else:
            stack += gc.get_referents(item)
