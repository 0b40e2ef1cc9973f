"""Carry what a trainer keeps from one call to the next, although each call has a new trainer."""

import gc
import sys
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import one_line
from fedjob_client.host.attributes import attributes_of, keeps_nothing, put_back, seeds_each_training, unwrapped
from fedjob_client.host.fingerprints import ATOMS, Snapshot, is_array
from fedjob_client.host.generators import FirstStates, States, current_states, set_states
from fedjob_client.host.pickling import LARGE_BYTES, NotStorableError, pickled, unpickled
from fedjob_client.host.state_files import NOTHING, Kept, StateFiles, Step
from fedjob_client.randomness import privacy_source
from fedjob_client.trainer import Trainer

MAX_GARBAGE_BYTES: Final = 32 << 20
"""Arrays of dropped trainers that may wait for Python's next search for reference cycles."""


class Observations:
    """Facts about the trainer's class that a host learns once, for all its clients."""

    def __init__(self, secret: bytes | None = None) -> None:
        self.first_states = FirstStates(secret)
        self.keeps_nothing = False
        self.unstable: frozenset[str] | None = None
        """Attributes that the constructor creates differently each time; ``None`` until that is known."""
        self._globals: dict[int, Any] = {}
        self._earlier: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._dropped: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()

    def is_shared(self, item: Any) -> bool:
        """Return whether an object belongs to the process: it is a global, or has outlived another trainer."""
        return id(item) in self._globals or self._earlier.get(id(item)) is item

    def remember(self, objects: Iterable[Any]) -> None:
        """Note objects of a trainer that is about to be dropped."""
        for item in objects:
            with suppress(TypeError):  # lists and dicts have no weak references
                self._earlier[id(item)] = item

    def study(self, trainer: Any) -> Snapshot:
        """Note the objects of a trainer that is about to be dropped, and return its fingerprints without them."""
        for owner in (*(sys.modules.get(kind.__module__) for kind in type(trainer).__mro__), *type(trainer).__mro__):
            found = getattr(owner, "__dict__", {}).values()
            self._globals |= {id(item): item for item in found if type(item) not in ATOMS}
        snapshot = Snapshot(attributes_of(trainer), lambda _name, _position, item: self.is_shared(item))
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


class Keeper:
    """Creates one client's trainer with its stored state, and stores the state after a call.

    Args:
        index: The client.
        folder: Its folder; ``None`` if there is none.
        observations: Those of the host.
    """

    def __init__(self, index: int, folder: Path | None, observations: Observations) -> None:
        self._index, self._folder, self._observations = index, folder, observations
        self.step: Step | None = None
        """The step of the current call; ``None`` if it only reads."""
        self._trainer: Any = None
        self._fresh: Snapshot | None = None
        self._files: StateFiles | None = None
        self._generators: States = {}
        self.has_no_state = False
        """True once `store` has found that the call has neither started from a state nor left one."""

    def create(self, make: Callable[[], Trainer]) -> Trainer:
        """Create the trainer, and give it the state that the step starts from.

        Raises:
            ClientError: The constructor failed, or the state is damaged or does not fit.
        """
        known = self._observations
        self._trainer = self._fresh = self._files = None
        if known.keeps_nothing:
            return make()
        trainer = self._new(make)
        known.keeps_nothing = keeps_nothing(unwrapped(trainer))
        if known.keeps_nothing or self.step is None or self._folder is None:
            return trainer
        if known.unstable is None:
            # The second trainer shows which objects are shared, the third which attributes differ each time.
            known.study(unwrapped(trainer))
            del trainer
            second = known.study(unwrapped(self._new(make)))
            trainer = self._new(make)
            third = Snapshot(attributes_of(unwrapped(trainer)), lambda _name, _position, item: known.is_shared(item))
            known.unstable = frozenset(third.differences(second))
        self._restore(unwrapped(trainer), StateFiles(self._folder, self.step))
        return trainer

    def store(self) -> None:
        """Store what the call has changed.

        Raises:
            NotStorableError: A new trainer would not get the same state back.
            DataError: The file cannot be written.
        """
        fresh, known = self._fresh, self._observations
        if fresh is None or self._files is None:
            return
        shared = {id(each.objects[position]) for each in fresh.prints.values() for position in each.shared}
        now = Snapshot(attributes_of(self._trainer), lambda _name, _position, item: id(item) in shared, fresh)
        changed = self._changed(fresh, now)
        kept = NOTHING
        if changed:
            known.watch(now)
            values, arrays = pickled(fresh, now, changed, known.unstable or (), known.is_shared)
            known.remember(arrays)
            positions = {name: each.shared for name, each in fresh.prints.items()}
            kept = Kept(changed=changed, values=values, shared=positions)
        removed = [name for name in fresh.attributes.values if name not in now.attributes.values]
        kept = replace(kept, removed=removed, generators=self._changed_generators())
        self._files.write(kept)
        self.has_no_state = kept == self._files.kept == NOTHING

    def _new(self, make: Callable[[], Trainer]) -> Trainer:
        self._observations.free_memory()
        self._observations.first_states.reset(self._index)
        return make()

    def _restore(self, trainer: Any, files: StateFiles) -> None:
        known, kept = self._observations, files.kept

        def is_shared(name: str, position: int, item: Any) -> bool:
            is_fixed = name in kept.shared and name not in (known.unstable or ())
            return position in kept.shared[name] if is_fixed else known.is_shared(item)

        fresh = Snapshot(attributes_of(trainer), is_shared)
        known.watch(fresh)
        self._generators = {} if seeds_each_training(trainer) else current_states()
        if kept is not NOTHING:
            try:
                put_back(trainer, fresh.attributes, unpickled(kept.values, kept.changed, fresh), kept.removed)
                set_states(kept.generators)
            except MemoryError:
                raise
            except Exception as error:
                raise files.unfit(one_line(error)) from error
        self._trainer, self._fresh, self._files = trainer, fresh, files

    def _changed(self, fresh: Snapshot, now: Snapshot) -> list[str]:
        if now.attributes.structure != fresh.attributes.structure:
            raise NotStorableError("model has other layers, hooks or types than make_model gave it")
        for name, each in now.prints.items():
            if each.unreadable:
                raise NotStorableError(f"{name} holds an object of the type {each.unreadable}, which cannot be pickled")
        names = {*now.differences(fresh), *(self._observations.unstable or ())}
        return [name for name in now.attributes.values if name in names and not self._is_cached_data(name, fresh, now)]

    def _is_cached_data(self, name: str, fresh: Snapshot, now: Snapshot) -> bool:
        """Return whether an attribute is a data set that the next trainer reads again at its first use."""
        is_new_data = name not in fresh.attributes.values and isinstance(now.attributes.values[name], Dataset)
        return is_new_data and isinstance(getattr(type(self._trainer), name, None), cached_property)

    def _changed_generators(self) -> States:
        if not self._generators or privacy_source() is not None:  # secret states must not reach the disk
            return {}
        return {name: state for name, state in current_states().items() if state != self._generators.get(name)}
