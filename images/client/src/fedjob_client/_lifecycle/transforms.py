"""Give each client its own numbers in MONAI's random transforms, in whichever process it runs.

Transforms that a step creates follow from the job's seed, the client and the step. Older ones continue their numbers.
Those in a trainer's attributes are part of its inferred state. That leaves the transforms in the user's globals, and
those of a `Stateful` trainer. They are handled like global generators: numbered in the order in which they were first
seeded, set before each step, and stored if they have changed.
"""

import pickle
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from fedjob_client._reproducibility.library_seeds import Seeding, make_secret, using
from fedjob_client.randomness import _once_private

Reference: TypeAlias = Callable[[], Any]
"""A weak reference to a transform."""

MONAI: Final = "monai"
"""The key of their states among those of a client's generators."""


@dataclass(frozen=True, slots=True)
class _Start:
    """A transform's generator and its state at one moment."""

    transform: Reference
    generator: Any
    state: bytes


class Transforms:
    """Some transforms by number, with the generators that they have when this object is created."""

    def __init__(self, references: Sequence[Reference] = ()) -> None:
        self.references = references
        self._starts: dict[int, _Start] = {}
        for number, reference in enumerate(references):
            if (transform := reference()) is not None:
                self._starts[number] = _Start(reference, transform.R, _state_of(transform.R))

    def reset(self, states: Mapping[int, bytes]) -> None:
        """Return the generators to their start, or give them the stored ``states``."""
        for _, transform, start in self._alive():
            transform.R = start.generator
            transform.R.set_state(pickle.loads(start.state))  # noqa: S301 - our own
        for number, transform, _ in self._alive():
            if number in states:
                transform.R.set_state(pickle.loads(states[number]))  # noqa: S301 - written by this client

    def changed(self) -> dict[int, bytes]:
        """Return the states that differ from those at the start."""
        states = {number: _state_of(transform.R) for number, transform, _ in self._alive()}
        return {number: state for number, state in states.items() if state != self._starts[number].state}

    def have_continued(self) -> bool:
        """Return whether a generator of the start was drawn from. Seeding a transform replaces its generator."""
        return any(_state_of(start.generator) != start.state for start in self._starts.values())

    def _alive(self) -> Iterator[tuple[int, Any, _Start]]:
        for number, start in self._starts.items():
            if (transform := start.transform()) is not None:
                yield number, transform, start


@contextmanager
def seeding_transforms(
    seeding: Seeding, known: Transforms, states: Mapping[int, bytes], *, is_secret: bool
) -> Iterator[Transforms]:
    """Run a trainer's code with stored states of the ``known`` transforms; yield them as the code finds them.

    They are put back afterwards, since the clients of a process share some.
    """
    outer = Transforms(known.references)
    known.reset(states)
    try:
        with using(seeding), _once_private(make_secret):
            if is_secret:
                make_secret()
            yield Transforms(known.references)
    finally:
        outer.reset({})


def _state_of(generator: Any) -> bytes:
    return pickle.dumps(generator.get_state(legacy=False))
