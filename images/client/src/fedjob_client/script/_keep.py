"""Take the state out of the objects in a script's ``keep``, and put it back into the same objects.

The script refers to them through its own variables, so they are changed in place and never replaced. An object that
still has the wanted state is left alone, so that an undisturbed job trains as the script does alone. A stored state is
a line with the model's device, followed by a pickle; a restart on another device moves its tensors. Under torchrun,
large tensors are in a file of their own, which that line names too.
"""

import math
import re
import sys
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
import xxhash

from fedjob_client._lifecycle.devices import Move
from fedjob_client._lifecycle.pickling import NotStorableError, dumps, loads
from fedjob_client._lifecycle.reseeding import generator_access
from fedjob_client._scripts.messages import CARRIED, UNLISTED, KeptStates, tensor_file
from fedjob_client.errors import ScriptFaultError, TrainerError, one_line
from fedjob_client.randomness import privacy_source
from fedjob_client.script._optimizers import load_in_place
from fedjob_client.script._watch.samples import distance, is_weight, memory_of, sample
from fedjob_client.trainer import Params

CHANGED_SETTING: Final = (
    "the script has another learning rate or schedule than its stored state, which would override it; undo the change, "
    "or start a new job from this one's model with spec.model.initFrom"
)
_RATE: Final = re.compile(r"(^|_)(lr|rate)($|_)", re.IGNORECASE)


class _Access(NamedTuple):
    """The way to one object's state."""

    read: Callable[[], Any]
    write: Callable[[Any], object]
    seed: Callable[[int | None], object] | None = None
    """For a random generator: seeds it, with ``None`` secretly."""
    release: Callable[[], object] = tuple
    """Frees the state that `write` will replace, since a GPU may have no room for two."""
    values: Callable[[], Iterable[Any]] = tuple
    """For plain data: returns all that is in it."""


class KeptObjects:
    """The objects of ``keep``. Raises `TrainerError` for one that cannot be kept.

    ``carried`` has the state that the model holds besides its weights. It is stored only if it is not empty.
    ``folder`` takes the large tensors.
    """

    def __init__(self, objects: Sequence[Any], device: str, carried: Any = None, folder: Path | None = None) -> None:
        self._files = None
        if folder:
            from fedjob_client.script._tensor_files import TensorFiles  # noqa: PLC0415 - needs PyTorch

            self._files = TensorFiles(folder)
        self.generators = list(filter(None, map(generator_access, objects)))
        self._device = device
        self._carried = carried
        self._accesses: dict[str, _Access] = {}
        for position, item in enumerate(objects):
            if item is not None:  # such as an optional schedule
                name = f"keep[{position}] ({type(item).__name__})"
                self._accesses[name] = _access(name, item)
        self.names = tuple(self._accesses)
        for position, item in enumerate(carried.unlisted if carried else ()):
            name = f"{UNLISTED}[{position}] ({type(item).__name__})"
            self._accesses[name] = _access(name, item)
        followed = [item.state_dict for item in carried.schedules.schedules] if carried else []  # they take changes
        self._rates = {
            name: {} if access.read in followed else _rates_in(access.read()) for name, access in self._accesses.items()
        }
        """For each object, the learning rates that the script has given it, which tell a change of the script."""
        self._first: KeptStates = {}
        self._digests: dict[str, bytes] = {}
        """Those of the last `capture`, until a step begins."""
        self._first = self.capture()

    def begin(self, round_number: int, tensor_files: Collection[str]) -> None:
        """Announce a training, and the files that its ranks start from."""
        if self._files:
            self._files.begin(round_number, tensor_files)

    def capture(self) -> KeptStates:
        """Return the current states, and store their large tensors."""
        states = {name: self._current(name, is_stored=True) for name in self._accesses}
        self._digests = {name: xxhash.xxh3_128_digest(data) for name, data in states.items()}
        if self._carried and (state := self._carried.state_dict()):
            states[CARRIED] = self._pickled(CARRIED, state, is_stored=True)
        # A script whose optimizer stays as it was created has no state.
        return {
            name: data
            for name, data in states.items()
            if not name.startswith(UNLISTED) or data != self._first.get(name)
        }

    def restore(self, states: KeptStates, weights: Iterable[Any] = ()) -> None:
        """Give the objects their states for a step; without any, those from before the first round.

        Plain data that share memory with the model's ``weights`` come back as copies, which outlast its loading.
        """
        states = states or self._first
        if unknown := states.keys() - {CARRIED, *self._accesses}:
            raise ScriptFaultError(CHANGED_SETTING, f"it lacks {min(unknown)}")
        if self._carried:
            data = states.get(CARRIED)  # it is also absent from the states of release 0.4
            self._carried.load_state_dict(self._unpickled(data, self._carried.state_dict) if data else {})
        digests = self._digests
        self._digests = {}
        of_model = {memory_of(value) for value in weights if is_weight(value)} if self._accesses else set()
        for name, access in self._accesses.items():
            stored = states.get(name) or self._first[name]
            shares_memory = any(is_weight(value) and memory_of(value) in of_model for value in access.values())
            if not shares_memory and not privacy_source():  # generators of noise get a secret state in each step
                digest = digests.get(name) or xxhash.xxh3_128_digest(self._current(name))
                if digest == xxhash.xxh3_128_digest(stored):
                    continue
            digests = {}  # this object may share its state with a later one
            access.release()
            state = self._unpickled(stored, access.read, self._rates[name])
            if access.seed and (state is None or privacy_source()):
                access.seed(None)
            else:
                access.write(state)
        if self._carried:
            self._carried.schedules.apply_settings()

    def with_weights(self, params: Params) -> list[str]:
        """Return the plain data that have changed, and hold what may be a copy or an average of a model's arrays."""
        arrays = {name: list(filter(is_weight, access.values())) for name, access in self._accesses.items()}
        if not any(arrays.values()):
            return []
        by_shape: dict[tuple[int, ...], list[Any]] = {}
        for array in filter(is_weight, params.values()):
            by_shape.setdefault(array.shape, []).append(sample(array))

        def is_alike(value: Any) -> bool:
            if tuple(value.shape) not in by_shape:
                return False
            kept = sample(value)
            return any(distance(kept, own) < distance(own, 0 * own) for own in by_shape[tuple(value.shape)])

        names = [name for name, values in arrays.items() if any(map(is_alike, values))]
        return [name for name in names if self._current(name) != self._first[name]]

    @contextmanager
    def as_at_first(self, names: Sequence[str]) -> Iterator[None]:
        """Let some plain data have their values from before the first round, for a block."""
        accesses = {name: self._accesses[name] for name in names}
        present = {name: access.read() for name, access in accesses.items()}
        present = {name: state.clone() if hasattr(state, "clone") else state for name, state in present.items()}
        try:
            for name, access in accesses.items():
                access.write(self._unpickled(self._first[name], access.read))
            yield
        finally:
            for name, access in accesses.items():
                access.write(present[name])

    def _current(self, name: str, *, is_stored: bool = False) -> bytes:
        """Return an object's state. That of a generator of noise must not reach the disk."""
        access = self._accesses[name]
        return self._pickled(name, None if access.seed and privacy_source() else access.read(), is_stored=is_stored)

    def _pickled(self, name: str, state: Any, *, is_stored: bool) -> bytes:
        content = {"state": state, "rates": self._rates.get(name, {})}
        try:
            digest, pickled = self._files.dumps(content, is_stored=is_stored) if self._files else ("", dumps(content))
        except NotStorableError as error:
            cause = one_line(error.__cause__ or error)
            raise TrainerError(f"{name} cannot be pickled ({cause}); keep only plain data in it") from error
        return f"{self._device} {digest}".rstrip().encode() + b"\n" + pickled

    def _unpickled(self, data: bytes, read: Callable[[], Any], rates: Mapping[str, float] | None = None) -> Any:
        line, _, pickled = data.partition(b"\n")
        source, *_ = line.decode().split()
        move = Move(source, self._device)
        digest = tensor_file(data)
        stored = self._files.loads(digest, pickled, move) if self._files and digest else loads(pickled, move)
        for key, old in stored.pop("rates", {}).items():
            if rates and rates.get(key, old) != old:
                raise ScriptFaultError(CHANGED_SETTING, f"{key} began at {old}, and is {rates[key]} in the script")
        if move.is_needed:
            stored = move.placed(stored, like={"state": read()})
        return stored["state"]


def _access(name: str, item: Any) -> _Access:
    if generator := generator_access(item):
        return _Access(*generator)
    if type(item).__module__.startswith("torch.optim.") and hasattr(item, "param_groups"):
        # The script may replace the attribute, so it is looked up each time.
        return _Access(item.state_dict, partial(load_in_place, item), release=lambda: item.state.clear())  # noqa: PLW0108
    if _has_state_dict(item):
        return _Access(item.state_dict, partial(load_in_place, item))
    if isinstance(item, MutableMapping | list | deque | set):
        return _Access(partial(_content, name, item), partial(_refill, item), values=partial(_nested, item))
    if isinstance(item, np.ndarray):
        return _Access(item.copy, partial(np.copyto, item), values=lambda: [item])
    torch = sys.modules.get("torch")
    if torch and torch.is_tensor(item):
        return _Access(item.detach, lambda values: item.detach().copy_(values), values=lambda: [item])
    raise TrainerError(
        f"{name} cannot be restored in place; put a number into a dict and keep that, or give an object the methods "
        "state_dict and load_state_dict"
    )


def _rates_in(state: Any) -> dict[str, float]:
    """Return the numbers with names such as ``lr``. The loop may have changed them in any way."""
    items = state.items() if isinstance(state, Mapping) else ()
    numbers = {key: value for key, value in items if isinstance(value, int | float) and math.isfinite(value)}
    return {key: value for key, value in numbers.items() if isinstance(key, str) and _RATE.search(key)}


def _has_state_dict(item: Any) -> bool:
    return all(callable(getattr(item, name, None)) for name in ("state_dict", "load_state_dict"))


def _content(name: str, container: Any) -> Any:
    """Return a container's items. They come back as copies, so it may hold nothing that others have to refer to."""
    torch = sys.modules.get("torch")
    for item in _nested(container):
        is_learned = torch and torch.is_tensor(item) and item.requires_grad and item.is_leaf
        if is_learned or _has_state_dict(item) or generator_access(item):
            raise TrainerError(f"{name} holds a {type(item).__name__}; list that in keep itself, not within another")
    return dict(container) if isinstance(container, MutableMapping) else list(container)


def _nested(container: Any) -> Iterator[Any]:
    """Yield a container and all that is in it, except numbers and texts."""
    seen = set()
    pending = [container]
    while pending:
        item = pending.pop()
        if isinstance(item, int | float | str) or id(item) in seen:
            continue
        seen.add(id(item))
        yield item
        if isinstance(item, Mapping):
            pending += item.values()
        elif isinstance(item, list | tuple | deque | set):
            pending += item


def _refill(container: Any, content: Any) -> None:
    container.clear()
    if isinstance(container, list | deque):
        container.extend(content)
    else:
        container.update(content)
