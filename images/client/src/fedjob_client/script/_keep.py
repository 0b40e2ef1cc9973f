"""Take the state out of the objects in a script's ``keep``, and put it back into the same objects.

The script refers to them through its own variables, so they are changed in place and never replaced. A stored
state is a line with the model's device, followed by a pickle; a restart on another device moves its tensors.
"""

import random
import sys
from collections import deque
from collections.abc import Callable, MutableMapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from fedjob_client._lifecycle.devices import Move
from fedjob_client._lifecycle.pickling import dumps, loads
from fedjob_client._scripts.messages import KeptStates
from fedjob_client.errors import TrainerError, one_line
from fedjob_client.randomness import _scrambled, privacy_source


class _Access(NamedTuple):
    """The way to one object's state."""

    read: Callable[[], Any]
    write: Callable[[Any], object]
    scramble: Callable[[], object] | None = None
    """For a random generator: gives it a secret state."""
    release: Callable[[], object] = tuple
    """Frees the state that `write` will replace, since a GPU may have no room for two."""


class KeptObjects:
    """The objects of ``keep``. Raises `TrainerError` for one that cannot be kept."""

    def __init__(self, objects: Sequence[Any], device: str) -> None:
        self._device = device
        self._accesses: dict[str, _Access] = {}
        for position, item in enumerate(objects):
            if item is not None:  # such as an optional schedule
                name = f"keep[{position}] ({type(item).__name__})"
                self._accesses[name] = _generator_access(item) or _access(name, item)
        self.names = tuple(self._accesses)
        self._first = self.capture()

    def capture(self) -> KeptStates:
        """Return the current states. That of a generator of noise must not reach the disk."""
        states = {}
        for name, access in self._accesses.items():
            state = None if access.scramble and privacy_source() else access.read()
            try:
                states[name] = f"{self._device}\n".encode() + dumps({"state": state}, None)
            except TrainerError as error:
                cause = one_line(error.__cause__ or error)
                raise TrainerError(f"{name} cannot be pickled ({cause}); keep only plain data in it") from error
        return states

    def restore(self, states: KeptStates) -> None:
        """Give the objects their states; without any, those from before the first round."""
        for name, data in (states or self._first).items():
            access = self._accesses[name]
            source, _, pickled = data.partition(b"\n")
            move = Move(source.decode(), self._device)
            access.release()
            stored = loads(pickled, move)
            if move.is_needed:
                stored = move.placed(stored, like={"state": access.read()})
            state = stored["state"]
            if access.scramble and (state is None or privacy_source()):
                access.scramble()
            else:
                access.write(state)


def _access(name: str, item: Any) -> _Access:
    if type(item).__module__.startswith("torch.optim.") and hasattr(item, "param_groups"):
        # Loading replaces the attribute, so it is looked up each time.
        return _Access(item.state_dict, item.load_state_dict, release=lambda: item.state.clear())  # noqa: PLW0108
    if _has_state_dict(item):
        return _Access(item.state_dict, item.load_state_dict)
    if isinstance(item, MutableMapping | list | deque | set):
        return _Access(partial(_content, name, item), partial(_refill, item))
    if isinstance(item, np.ndarray):
        return _Access(item.copy, partial(np.copyto, item))
    torch = sys.modules.get("torch")
    if torch and torch.is_tensor(item):
        return _Access(item.detach, lambda values: item.detach().copy_(values))
    raise TrainerError(
        f"{name} cannot be restored in place; put a number into a dict and keep that, or give an object the methods "
        "state_dict and load_state_dict"
    )


def _generator_access(item: Any) -> _Access | None:
    if isinstance(item, random.Random):
        return _Access(item.getstate, item.setstate, item.seed)
    if isinstance(item, np.random.RandomState):
        return _Access(item.get_state, item.set_state, item.seed)
    if isinstance(item, np.random.Generator):
        bits = item.bit_generator
        write = partial(setattr, bits, "state")
        return _Access(lambda: bits.state, write, lambda: write(type(bits)().state))
    torch = sys.modules.get("torch")
    if torch and isinstance(item, torch.Generator):
        return _Access(lambda: item, lambda stored: item.set_state(stored.get_state()), partial(_scrambled, item))
    return None


def _has_state_dict(item: Any) -> bool:
    return all(callable(getattr(item, name, None)) for name in ("state_dict", "load_state_dict"))


def _content(name: str, container: Any) -> Any:
    """Return a container's items. They come back as copies, so it may hold nothing that others have to refer to."""
    torch = sys.modules.get("torch")
    seen = set()
    pending = [container]
    while pending:
        item = pending.pop()
        if isinstance(item, int | float | str) or id(item) in seen:
            continue
        seen.add(id(item))
        is_learned = torch and torch.is_tensor(item) and item.requires_grad and item.is_leaf
        if is_learned or _has_state_dict(item) or _generator_access(item):
            raise TrainerError(f"{name} holds a {type(item).__name__}; list that in keep itself, not within another")
        if isinstance(item, MutableMapping):
            pending += item.values()
        elif isinstance(item, list | tuple | deque | set):
            pending += item
    return dict(container) if isinstance(container, MutableMapping) else list(container)


def _refill(container: Any, content: Any) -> None:
    container.clear()
    if isinstance(container, list | deque):
        container.extend(content)
    else:
        container.update(content)
