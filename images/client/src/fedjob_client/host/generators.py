"""The global random number generators of Python, NumPy and PyTorch, which each client has for itself."""

import hashlib
import importlib
import random
import secrets
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, TypeAlias

import numpy as np

from fedjob_client.data.dataset import seed_torch

States: TypeAlias = dict[str, Any]
"""States of generators by library, as plain values that can be compared."""

CHOSEN_SEEDS: Final = 2**32
"""Seeds below this count as chosen by a person. PyTorch's own has 53 random bits."""


def current_states() -> States:
    """Return the states of all generators."""
    numpy: Any = np.random.get_state()  # noqa: NPY002 - trainers use the global generator
    states: States = {"python": random.getstate(), "numpy": (numpy[0], numpy[1].tobytes(), *numpy[2:])}
    if torch := sys.modules.get("torch"):
        states["torch"] = torch.get_rng_state().numpy().tobytes()
        if torch.cuda.is_initialized():
            states["cuda"] = [state.numpy().tobytes() for state in torch.cuda.get_rng_state_all()]
    return states


def set_states(states: States) -> None:
    """Set the states of some generators."""
    if "python" in states:
        random.setstate(states["python"])
    if "numpy" in states:
        kind, key, *others = states["numpy"]
        np.random.set_state((kind, np.frombuffer(key, np.uint32), *others))  # noqa: NPY002
    if "torch" in states:
        importlib.import_module("torch").set_rng_state(_tensor(states["torch"]))
    if "cuda" in states:
        importlib.import_module("torch").cuda.set_rng_state_all(map(_tensor, states["cuda"]))


def _tensor(state: bytes) -> Any:
    return sys.modules["torch"].from_numpy(np.frombuffer(state, np.uint8).copy())


class FirstStates:
    """The generators as a client's own process would have them after the import of its trainer.

    One that the import did not seed starts from a secret of this process and the client's index. So clients draw
    different numbers, and a constructor draws the same ones each time.
    """

    def __init__(self, secret: bytes | None = None) -> None:
        self._secret = secret or secrets.token_bytes(32)
        self._seeded: States = {}
        self._torch_seed: int | None = None

    @contextmanager
    def importing(self) -> Iterator[None]:
        """Note which generators the block seeds. A changed state would not tell, since drawing changes it too."""
        names: set[str] = set()
        self.reset(-1)
        with _watching_seed(random, lambda: names.add("python")), _watching_seed(np.random, lambda: names.add("numpy")):
            yield
        if (torch := sys.modules.get("torch")) and torch.initial_seed() < CHOSEN_SEEDS:
            self._torch_seed = torch.initial_seed()
            names |= {"torch", "cuda"}
        self._seeded = {name: state for name, state in current_states().items() if name in names}

    def reset(self, index: int) -> None:
        """Give all generators the first state of a client."""
        key = hashlib.blake2b(str(index).encode(), key=self._secret).digest()
        random.seed(int.from_bytes(key[:24]))
        np.random.seed(np.frombuffer(key[24:56], np.uint32))  # noqa: NPY002
        seed_torch(int.from_bytes(key[56:]) | CHOSEN_SEEDS if self._torch_seed is None else self._torch_seed)
        set_states(self._seeded)


@contextmanager
def _watching_seed(module: Any, note: Callable[[], None]) -> Iterator[None]:
    original = module.seed

    def seed(*arguments: Any, **named: Any) -> None:
        if any(value is not None for value in (*arguments, *named.values())):
            note()
        original(*arguments, **named)

    module.seed = seed
    try:
        yield
    finally:
        module.seed = original
