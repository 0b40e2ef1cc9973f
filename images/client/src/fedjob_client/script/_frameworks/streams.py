"""Let each round continue a stream: a loader over an ``IterableDataset``, which cannot jump to a batch.

The library gets an endless sequence of batches, in which one pass over the data follows the other. It reads ahead, so
batches stay in a queue until a step has used them. Any other place in the stream, as after a restart, is reached by
reading the pass again from its start. The stream has random numbers of its own, so that this gives the same batches.
"""

import copy
import random
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import count, islice
from typing import Any, NamedTuple

from torch.utils.data import DataLoader, IterableDataset

from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client.errors import _MisuseError
from fedjob_client.randomness import seed_training
from fedjob_client.script._frameworks.loaders import base_of, seed_generators


class Place(NamedTuple):
    """A place between two batches of a stream."""

    passes: int = 0
    """Finished passes."""
    batches: int = 0
    examples: int = 0
    """These two count within the current pass."""
    size: int = 0
    """The examples of the pass before; 0 in the first."""


def is_stream(loader: Any) -> bool:
    """Return whether a loader is one of PyTorch's over an ``IterableDataset``."""
    base = base_of(loader)
    return isinstance(base, DataLoader) and isinstance(base.dataset, IterableDataset)


def count_stream(loader: Any, batches: float) -> int:
    """Return the examples in the first batches of a stream, by reading them."""
    limit = None if batches == float("inf") else int(batches)
    return sum(size for size, _ in islice(_with_sizes(loader), limit))


class Stream:
    """Takes over the iteration of a loader.

    Args:
        loader: The library's loader.
        processes: The client's number of processes.
    """

    def __init__(self, loader: Any, processes: int) -> None:
        base = base_of(loader)
        self._loader = _with_sizes(base)
        # accelerate's dispatcher reads the batches of all processes in the first, and the others read none.
        is_dispatched = type(loader).__name__ == "DataLoaderDispatcher"
        self._reads_per_batch = processes if is_dispatched and not loader.split_batches else 1
        self._readers = 1 if is_dispatched else processes
        self._seed: int | None = None
        self.place = Place()
        """The place after the last batch that a step has used."""
        self._queue: deque[tuple[Place, int, Any]] = deque()
        self._source: Iterator[tuple[Place, int, Any]] = iter(())
        self._states: States = {}
        base.__class__ = type(type(base).__name__, (type(base),), {"__iter__": lambda _: self._batches()})
        if hasattr(loader, "set_epoch"):  # the library's epochs are not the stream's passes
            loader.set_epoch = lambda _: None

    def move_to(self, place: Place, seed: int) -> None:
        """Make the next iteration begin at a place."""
        if (place, seed) == (self.place, self._seed):
            return
        self.place = place
        self._seed = seed
        self._queue.clear()
        self._source = self._read(place, seed)

    def use(self, batches: int) -> int:
        """Move past the batches of a step, and return their examples in all processes together."""
        examples = 0
        for _ in range(min(batches * self._reads_per_batch, len(self._queue))):
            self.place, size, _ = self._queue.popleft()
            examples += size
        return examples * self._readers

    def distinct(self, examples: int) -> int:
        """Return how many of some consecutive examples are different ones."""
        return min(examples, self.place.size * self._readers or examples)

    def _batches(self) -> Iterator[Any]:
        yield from [batch for _, _, batch in self._queue]
        while True:
            outer_states = current_states()
            set_states(self._states)
            try:
                entry = next(self._source)
            finally:
                self._states = current_states()
                set_states(outer_states)
            self._queue.append(entry)
            yield entry[-1]

    def _read(self, start: Place, seed: int) -> Iterator[tuple[Place, int, Any]]:
        """Yield each batch from a place on, after the place that follows it and its number of examples."""
        size = start.size
        for number in count(start.passes):
            seed_training(seed + number)
            seed_generators(self._loader, random.getrandbits(63))
            if hasattr(self._loader.dataset, "set_epoch"):
                self._loader.dataset.set_epoch(number)
            examples = 0
            for batches, (batch_size, batch) in enumerate(self._loader, start=1):
                examples += batch_size
                if number > start.passes or batches > start.batches:
                    yield Place(number, batches, examples, size), batch_size, batch
            if not examples:
                raise _MisuseError("the training data give no batch; check that the stream can be read more than once")
            size = examples


def _with_sizes(loader: Any) -> Any:
    """Return a copy of a loader that yields each batch after its number of examples."""
    counting = copy.copy(loader)
    collate = partial(_counted, loader.collate_fn, _rows if loader.batch_size is None else len)
    # Workers that outlast a pass would keep their random numbers. A loader refuses these assignments.
    vars(counting).update(collate_fn=collate, persistent_workers=False, _iterator=None)
    return counting


def _counted(collate: Callable[[Any], Any], size: Callable[[Any], int], examples: Any) -> tuple[int, Any]:
    """Not a closure, so that it can be pickled for a loader's workers."""
    return size(examples), collate(examples)


def _rows(batch: Any) -> int:
    """Return the length of the first array in a batch that the dataset has made itself."""
    while isinstance(batch, Mapping | list | tuple) and batch:
        batch = next(iter(batch.values() if isinstance(batch, Mapping) else batch))
    return len(batch) if getattr(batch, "ndim", 0) else 1
