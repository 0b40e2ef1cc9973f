"""Take the state out of a trainer after a step, and put it back into a new or used one.

There is a class for each way to know the state: `TrainerState` for our trainers, which have none; `ExplicitState` for a
trainer with a ``state_dict``; and `InferredState`, which compares all attributes with their *fresh* values, those after
the constructor. The client's `StateKeeper` chooses one, and writes the captured `Kept` to a file.

A `Snapshot` has a hash of each attribute. The `TrainerProfile` knows which objects are shared, and which attributes are
unstable.
"""

import logging
from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

import xxhash
from typing_extensions import override

from fedjob_client._lifecycle.attributes import attributes_of, put_back
from fedjob_client._lifecycle.devices import Move, device_of
from fedjob_client._lifecycle.fingerprints import Snapshot
from fedjob_client._lifecycle.loop_traces import LoopTraces
from fedjob_client._lifecycle.pickling import NotStorableError, dumps, loads, pickled, unpickled
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.state_files import NOTHING, Kept
from fedjob_client._lifecycle.stored_names import renamed_since, with_current_names
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import TrainerError, one_line
from fedjob_client.trainer import Stateful
from fedjob_protocol._codes.errors import shortened

MAX_VERIFIED_BYTES: Final = 64 << 20
"""A larger state is not read back as a test, since there may be no memory for a second copy."""
NOTABLE_BYTES: Final = 64 << 20
"""The log names an inferred state of this size, since its user may not know of it."""

_log = logging.getLogger(__name__)


class TrainerState:
    """The state of a trainer that has none."""

    device: str | None = None
    """The trainer's device after its constructor."""
    is_dispensable = False
    """True if the next training does not depend on the values of the last capture."""

    def restore(self, kept: Kept) -> None:
        """Give a new trainer a stored state. Raises any exception if that does not fit."""

    def capture(self, *, if_changed: bool) -> Kept | None:  # noqa: ARG002 - for subclasses
        """Return the state; with ``if_changed``, ``None`` if it is known to be that of the last capture.

        Raises:
            NotStorableError: A new trainer would not get it back.
        """
        return NOTHING

    def rewind(self, kept: Kept, *, is_last_capture: bool) -> bool:  # noqa: ARG002 - for subclasses
        """Return a used trainer to a stored state; return false if that takes a new trainer.

        ``is_last_capture`` says that ``kept`` is the result of the latest `capture`.
        """
        return True


class ExplicitState(TrainerState):
    """The ``state_dict`` of a `Stateful` trainer. Its attributes are never stored."""

    def __init__(self, trainer: Stateful, profile: TrainerProfile) -> None:
        self._trainer = trainer
        self._profile = profile
        self.device = device_of(trainer)
        self._digest: bytes | None = None
        self._traces = LoopTraces(trainer)

    @override
    def restore(self, kept: Kept) -> None:
        self._digest = None
        if kept.is_explicit:
            move = Move(kept.device, self.device)
            state = loads(kept.values, move)
            if move.is_needed:
                state = move.placed(state, like=self._own_values())
            self._trainer.load_state_dict(state)
        elif kept.has_values:  # the class became Stateful while its job was stopped
            InferredState(self._trainer, self._profile, is_dropped=False).restore(kept)

    @override
    def capture(self, *, if_changed: bool) -> Kept | None:
        self._traces.remove()
        state: object = self._trainer.state_dict()
        if not isinstance(state, Mapping):
            raise TrainerError(f"state_dict returned {type(state).__name__}, expected a dict")
        values = dumps(dict(state)) if state else b""
        before = self._digest
        self._digest = xxhash.xxh3_128_digest(values)
        if if_changed and before == self._digest:
            return None
        if not state:
            return NOTHING
        return Kept(changed=[str(key) for key in state], values=values, is_explicit=True)

    @override
    def rewind(self, kept: Kept, *, is_last_capture: bool) -> bool:
        self._traces.remove()  # of a training that was cancelled
        if kept.is_explicit:
            self.restore(kept)
            return True
        # `load_state_dict` is never given an empty state, so only a trainer that still has none can stay.
        return not kept.has_values and not self._trainer.state_dict()

    def _own_values(self) -> Mapping[str, Any]:
        try:
            return self._trainer.state_dict()
        except Exception:  # noqa: BLE001 - it may need what only a training or `load_state_dict` creates
            return {}


class InferredState(TrainerState):
    """The attributes that differ from those after the constructor. ``is_dropped``: the trainer serves one call."""

    _fresh: Snapshot

    def __init__(self, trainer: Any, profile: TrainerProfile, *, is_dropped: bool) -> None:
        self._trainer = trainer
        self._profile = profile
        self.device = device_of(trainer)
        self._is_dropped = is_dropped
        self._digests: dict[str, object] | None = None
        """The digests of the attributes at the last capture."""
        self._is_verified = False
        self._traces = LoopTraces(trainer)

    @override
    def restore(self, kept: Kept) -> None:
        profile = self._profile
        if kept.is_explicit:
            raise TypeError("it was stored by a Stateful trainer")
        if not self._is_dropped:
            profile.find_globals(self._trainer)
        renamed = renamed_since(kept, self._trainer)  # an earlier release may have stored other names
        kept = with_current_names(kept, renamed)

        def is_shared(name: str, position: int, item: Any) -> bool:
            # Stored references count positions, so the walk has to skip the same objects as when they were stored.
            if name in kept.shared and name not in (profile.unstable or ()):
                return position in kept.shared[name]
            return profile.is_shared(item)

        fresh = Snapshot(attributes_of(self._trainer), is_shared, with_parts=True)
        self._fresh = fresh
        profile.watch(fresh)  # so that its large arrays are freed in time
        if kept.has_values:
            move = Move(kept.device, self.device)
            values = unpickled(kept.values, kept.changed, fresh, renamed, move)
            if move.is_needed:
                existing = [*fresh.attributes.named.values(), *fresh.objects()]
                values = move.placed(values, like=fresh.attributes.values, existing=existing)
            put_back(self._trainer, fresh.attributes, values, kept.removed)
            self._traces.remove()  # releases up to 0.3 have stored some
            self._is_verified = True

    @override
    def capture(self, *, if_changed: bool) -> Kept | None:
        fresh = self._fresh
        profile = self._profile
        self._traces.remove()
        now = self._snapshot()
        kept = self._differences(now)
        changed = {name: now.attributes.values[name] for name in kept.changed}
        self.is_dispensable = not kept.removed and self._traces.are_settings(changed)
        before = self._digests
        self._digests = None if self._is_dropped else now.digests()
        if if_changed and before is not None and before == self._digests:
            return None
        if not kept.changed:
            return kept
        profile.watch(now)
        values, arrays = pickled(fresh, now, kept.changed, profile.unstable or (), profile.is_shared)
        if self._is_dropped:
            profile.remember(arrays)  # if one turns up in a later trainer, it is shared
        self._verify(values, kept.changed)
        if len(values) >= NOTABLE_BYTES and profile.is_first_warning("size"):
            remedy = "fill caches in the constructor, or inherit from Stateful to name what the trainer keeps"
            _log.warning(
                "storing %d MiB for %s; if that is not needed, %s",
                len(values) >> 20,
                shortened(kept.changed, 5),
                remedy,
            )
        shared = {name: fingerprint.shared for name, fingerprint in fresh.prints.items()}
        return replace(kept, values=values, shared=shared)

    @override
    def rewind(self, kept: Kept, *, is_last_capture: bool) -> bool:
        now = self._snapshot()
        try:
            is_fresh = not self._differences(now).has_values
        except NotStorableError:
            return False
        if not kept.has_values:
            return is_fresh
        return is_last_capture and now.digests() == self._digests

    def _snapshot(self) -> Snapshot:
        shared = {id(item) for item in self._fresh.shared_objects()}
        return Snapshot(attributes_of(self._trainer), lambda _name, _position, item: id(item) in shared, self._fresh)

    def _differences(self, now: Snapshot) -> Kept:
        """Name the attributes to store or delete; raise `NotStorableError` if a change cannot be seen or stored."""
        fresh = self._fresh
        if now.attributes.structure != fresh.attributes.structure:
            remedy = "change them in make_model, or inherit from Stateful"
            raise NotStorableError("model has other layers, hooks or types than make_model gave it", remedy)
        for name, fingerprint in now.prints.items():
            if fingerprint.unreadable:
                raise NotStorableError(
                    f"{name} holds an object of the type {fingerprint.unreadable}, which cannot be pickled"
                )
        names = {*now.differences(fresh), *(self._profile.unstable or ())}
        return Kept(
            changed=[name for name in now.attributes.values if name in names and not self._is_cached_data(name, now)],
            removed=[name for name in fresh.attributes.values if name not in now.attributes.values],
        )

    def _is_cached_data(self, name: str, now: Snapshot) -> bool:
        """Return whether an attribute is a data set that the next trainer reads again at its first use."""
        is_new_data = name not in self._fresh.attributes.values and isinstance(now.attributes.values[name], Dataset)
        return is_new_data and isinstance(getattr(type(self._trainer), name, None), cached_property)

    def _verify(self, values: bytes, names: list[str]) -> None:
        """Test that the first state can be read back."""
        if not self._is_verified and len(values) <= MAX_VERIFIED_BYTES:
            try:
                unpickled(values, names, self._fresh)
            except MemoryError:
                raise
            except Exception as error:
                raise NotStorableError(f"{' or '.join(names[:5])} cannot be unpickled ({one_line(error)})") from error
        self._is_verified = True
