"""Facts about a job's trainer that a process learns once, and uses for all its clients.

If a trainer does not declare its state, its client stores the attributes that a step has changed. For that it must know
which objects are shared, and which attributes are unstable. A host, which drops each trainer after its call, learns
both by constructing its first trainer three times.
"""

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
from fedjob_client._lifecycle.parts import LARGE_BYTES

MAX_GARBAGE_BYTES: Final = 32 << 20
"""The bytes of dropped trainers' arrays that may wait for Python's next search for reference cycles."""
WATCHED_TRAININGS: Final = 2
CACHED_FUNCTION: Final = type(functools.cache(len))
"""The type of a function under `functools.cache`, which has no public name."""
WITHOUT_DATA: Final = (ModuleType, type, FunctionType, FrameType, logging.Logger)
"""Objects through which nearly everything in a process can be reached."""


class TrainerProfile:
    """Facts about the trainer's class that a process learns once, for all its clients.

    Args:
        first_states: Sets the global random generators before each constructor.
        modules: Returns the user's modules besides those that define the class.
    """

    def __init__(self, first_states: FirstStates, modules: Callable[[], Iterable[ModuleType]] = tuple) -> None:
        self.first_states = first_states
        self.keeps_nothing = False
        """True if the trainer is one of ours, whose attributes need no inspection."""
        self.code = ""
        """The fingerprint of the trainer's code."""
        self.job_rate: float | None = None
        """The manifest's learning rate, if the last training has read it."""
        self.unstable: frozenset[str] | None = None
        """Attributes that the constructor creates differently each time. Only a host finds them out."""
        self.has_failed_write = False
        """True from a failure to write a state until one is written."""
        self.watched_trainings: list[tuple[int, int]] = []
        """Round and client of this process's first two trainings."""
        self._modules = modules
        self._globals: dict[int, Any] = {}
        """The values of the user's globals and class attributes, by identity."""
        self._earlier: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        """The objects of earlier trainers that are still alive, by identity."""
        self._dropped: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        """The large arrays that should be freed with their trainers, by identity."""
        self._warned: set[str] = set()

    def watched_modules(self, round_number: int, index: int) -> Iterable[ModuleType]:
        """Return the modules whose globals to watch in a training. A process's first training may just fill caches.

        So the second is watched. The first is watched only in round 2, since a process may serve a single round.
        """
        trainings = self.watched_trainings
        training = (round_number, index)
        if len(trainings) < WATCHED_TRAININGS and training not in trainings:
            trainings.append(training)
        is_watched = training in trainings[1:] or (round_number == WATCHED_TRAININGS and training in trainings)
        return self._modules() if is_watched else ()

    def is_shared(self, item: Any) -> bool:
        """Return whether an object belongs to the process: it is a global, or has outlived another trainer."""
        return id(item) in self._globals or self._earlier.get(id(item)) is item

    def remember(self, objects: Iterable[Any]) -> None:
        """Note objects without keeping them alive. One that turns up in a later trainer `is_shared`."""
        for item in objects:
            with suppress(TypeError):  # lists and dicts have no weak references
                self._earlier[id(item)] = item

    def find_globals(self, trainer: Any) -> None:
        """Note the globals, class attributes and cached results of a trainer's code, and the arrays within them."""
        classes = type(trainer).__mro__
        class_modules = [sys.modules.get(kind.__module__) for kind in classes]
        values = []
        for module in (*self._modules(), *class_modules):
            values += [value for name, value in _namespace(module) if not name.startswith("__")]
        cached_functions = [value for value in values if type(value) is CACHED_FUNCTION]
        for function in cached_functions:
            values += _cached_results(function)
        for kind in classes:
            values += [value for _, value in _namespace(kind)]
        self._globals |= {id(value): value for value in values if type(value) not in ATOMS}
        self.remember(_arrays_within(values, skipped=(*WITHOUT_DATA, CACHED_FUNCTION, type(trainer))))

    def snapshot(self, trainer: Any) -> Snapshot:
        """Return the fingerprints of a trainer's attributes."""
        return Snapshot(attributes_of(trainer), lambda _name, _position, item: self.is_shared(item))

    def study(self, trainer: Any) -> Snapshot:
        """Note the objects of a trainer that is about to be dropped, and return the hashes of its attributes.

        The result refers to none of those objects, so it does not keep the trainer in memory.
        """
        self.find_globals(trainer)
        snapshot = self.snapshot(trainer)
        self.watch(snapshot)
        for fingerprint in snapshot.prints.values():
            self.remember(fingerprint.objects)
            fingerprint.objects.clear()
        names_only = dict.fromkeys(snapshot.attributes.values)
        snapshot.attributes = replace(snapshot.attributes, values=names_only, named={})
        return snapshot

    def watch(self, snapshot: Snapshot) -> None:
        """Note the large arrays of a trainer, for `free_memory`."""
        for item in (*snapshot.attributes.named.values(), *snapshot.objects()):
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
    for referent in gc.get_referents(function):
        results = referent.values() if type(referent) is dict else (referent,)
        for result in results:
            yield from result if type(result) is tuple else [result]


def _arrays_within(objects: list[Any], skipped: tuple[type, ...]) -> Iterator[Any]:
    """Yield the arrays that can be reached from some objects, without passing through the ``skipped`` types."""
    seen = set()
    stack = list(objects)
    while stack:
        item = stack.pop()
        if type(item) in ATOMS or id(item) in seen or issubclass(type(item), skipped):
            continue
        seen.add(id(item))
        if is_array(item):
            yield item
        else:
            stack += gc.get_referents(item)
