"""Give the random generators of a job with ``initFrom`` other numbers than the job that has made its initial model.

The manifest's seed stays, and with it the partition and the held-out rows. Only the rounds get a seed of their own,
which is mixed into each generator. Generators that are equal at two clients stay so.
"""

import copy
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xxhash

from fedjob_client._lifecycle.attributes import attributes_of
from fedjob_client._lifecycle.pickling import dumps
from fedjob_client.randomness import _scrambled


class GeneratorAccess(NamedTuple):
    """The way to the state of a random generator."""

    read: Callable[[], Any]
    write: Callable[[Any], object]
    seed: Callable[[int | None], object]
    """With ``None``, it seeds secretly."""

    def digest(self, seed: int = 0) -> int:
        """Return a hash of the state and a seed."""
        state = self.read()
        own = state.get_state().tolist() if hasattr(state, "get_state") else state  # PyTorch's pickles differ
        return xxhash.xxh32_intdigest(dumps({"state": own, "seed": seed}))


def generator_access(item: Any) -> GeneratorAccess | None:
    """Return the way to an object's state if it is a random generator that has one."""
    if isinstance(item, random.Random) and not isinstance(item, random.SystemRandom):
        return GeneratorAccess(item.getstate, item.setstate, item.seed)
    if isinstance(item, np.random.RandomState):
        return GeneratorAccess(item.get_state, item.set_state, item.seed)
    if isinstance(item, np.random.Generator):
        bits = item.bit_generator
        write = partial(setattr, bits, "state")
        return GeneratorAccess(lambda: bits.state, write, lambda seed: write(type(bits)(seed).state))
    torch = sys.modules.get("torch")
    if torch and isinstance(item, torch.Generator):
        return GeneratorAccess(lambda: item, lambda kept: item.set_state(kept.get_state()), partial(_seed_torch, item))
    return None


@contextmanager
def reseeded(trainer: Any, job_seed: int) -> Iterator[None]:
    """Mix a seed into the global generators and a trainer's own. Those that the block leaves alone are set back."""
    torch = sys.modules.get("torch")
    of_process = [random._inst, np.random.mtrand._rand, torch and torch.default_generator]  # noqa: SLF001 - no other names
    own = list(attributes_of(trainer).values.values())
    of_loaders = [item.generator for item in own if torch and isinstance(item, torch.utils.data.DataLoader)]
    accesses = list(filter(None, map(generator_access, [*of_process, *own, *of_loaders])))
    states = [copy.deepcopy(access.read()) for access in accesses]
    for access in accesses:
        access.seed(access.digest(job_seed))
    digests = [access.digest() for access in accesses]
    yield
    for access, state, digest in zip(accesses, states, digests, strict=True):
        if access.digest() == digest:
            access.write(state)


def _seed_torch(generator: Any, seed: int | None) -> object:
    if seed is None:
        return _scrambled(generator)
    torch = sys.modules["torch"]
    before = generator.get_state()
    generator.manual_seed(seed)
    if generator is torch.default_generator:  # it keeps its `initial_seed`, which tells that a trainer has seeded it
        generator.set_state(torch.cat([before[:8], generator.get_state()[8:]]))
    return generator
