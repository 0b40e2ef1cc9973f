"""The data loaders of a library's trainer: their size, and an order that does not depend on the process."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

import torch
from torch.utils.data import DataLoader, DistributedSampler, SubsetRandomSampler

from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_client.errors import _MisuseError
from fedjob_client.randomness import seed_training
from fedjob_client.script._context import launch


def count_examples(loader: Any, purpose: str) -> int:
    """Return the number of examples that a loader draws from, in all processes of the client together."""
    examples: Any = getattr(loader, "dataset", None)
    for part in _parts(loader):
        if isinstance(part, SubsetRandomSampler):
            examples = part.indices
        elif isinstance(part, DistributedSampler):
            examples = part.dataset
    try:
        return len(examples)
    except (TypeError, NotImplementedError):
        raise _MisuseError(
            f"the {purpose} data have no dataset with a length, but the job weights clients by their number of "
            "examples; use a DataLoader over a dataset with __len__ or over an IterableDataset"
        ) from None


def has_length(data: Any) -> bool:
    """Return whether a loader or a dataset knows its length."""
    try:
        len(data)
    except (TypeError, NotImplementedError):
        return False
    return True


def base_of(loader: Any) -> Any:
    """Return PyTorch's loader within one of accelerate, or any other loader itself."""
    return getattr(loader, "base_dataloader", loader)


def order_epoch(loader: Any, epoch: int, seed: int) -> None:
    """Make the order of a loader's next pass follow from the number of the epoch and a seed."""
    for part in _parts(loader):
        if hasattr(part, "set_epoch"):
            part.set_epoch(epoch)
    seed_generators(loader, seed)


def replace_own_seeds(loader: Any, seed: int) -> None:
    """Seed the samplers whose order follows only from the script's seed and the epoch."""
    for part in _parts(loader):
        if isinstance(part, DistributedSampler):
            part.seed = seed % 2**32
        elif type(part).__name__ == "SeedableRandomSampler":  # this class belongs to accelerate
            part.initial_seed = seed % 2**32


def continue_epoch(loader: Any, seed: int, done: int) -> None:
    """Make a loader's next pass leave out the first batches of the order that follows from a seed."""
    base = base_of(loader)
    if not isinstance(base, DataLoader) or len(base) != len(loader):
        raise _MisuseError(
            "training.localSteps ends a round within an epoch, but the loader cannot continue there, so rounds would "
            "repeat examples; use a DataLoader of PyTorch, or training.epochs"
        )
    name = "sampler" if base.batch_sampler is None else "batch_sampler"
    if not isinstance(getattr(base, name), _Rest):
        vars(base)[name] = _Rest(getattr(base, name))  # a loader refuses the assignment
    getattr(base, name).plan = seed, done


class _Rest:
    """A sampler that skips the indices of finished batches, so that their examples are not even loaded."""

    def __init__(self, sampler: Any) -> None:
        self.sampler = sampler
        self.plan = 0, 0
        """The seed of the order, and the number of finished batches."""

    def __getattr__(self, name: str) -> Any:
        if name in ("sampler", "batch_sampler"):  # `_parts` has to reach the sampler itself
            raise AttributeError(name)
        return getattr(self.sampler, name)

    def __len__(self) -> int:
        return len(self.sampler)

    def __iter__(self) -> Iterator[Any]:
        seed, done = self.plan
        cycle, start = divmod(done, len(self))  # Lightning repeats the shorter of several loaders
        self.plan = seed, (cycle + 1) * len(self)
        states = current_states()
        seed_training(seed + cycle + launch().rank)
        seed_generators(self, seed + cycle)
        batches = list(islice(self.sampler, start, None))
        set_states(states)
        yield from batches


def pin_epoch(loader: Any, epoch: Callable[[], int]) -> None:
    """Make a loader and its samplers take their epoch from a function, whichever number they are given."""
    for part in _parts(loader):
        if hasattr(part, "set_epoch"):
            part.set_epoch = lambda _, set_epoch=part.set_epoch: set_epoch(epoch())


def seed_generators(loader: Any, seed: int) -> None:
    """Seed the generators that a loader and its samplers have of their own."""
    for part in _parts(loader):
        generator = getattr(part, "generator", None)
        if isinstance(generator, torch.Generator) and generator is not torch.default_generator:
            generator.manual_seed(seed)


def _parts(loader: Any) -> Iterator[Any]:
    """Yield a loader and the samplers that it uses, from the outside in."""
    part = loader
    while part is not None:
        yield part
        # A loader with a batch sampler also has a sequential sampler, which it ignores.
        batch_sampler = getattr(part, "batch_sampler", None)
        part = getattr(part, "sampler", None) if batch_sampler is None else batch_sampler
