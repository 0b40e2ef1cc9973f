"""The data loaders of a library's trainer: their size, and an order that does not depend on the process."""

from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch.utils.data import DistributedSampler, IterableDataset, SequentialSampler, SubsetRandomSampler

from fedjob_client.errors import _MisuseError


def count_examples(loader: Any, purpose: str) -> int:
    """Return the number of examples that a loader draws from, in all processes of the client together."""
    examples = getattr(loader, "dataset", None)
    for part in _parts(loader):
        if isinstance(part, SubsetRandomSampler):
            examples = part.indices
        elif isinstance(part, DistributedSampler):
            examples = part.dataset
    return length_of(examples, purpose)


def length_of(dataset: Any, purpose: str) -> int:
    """Return the length of a dataset; raise `TrainerError` if it has none."""
    try:
        return len(dataset)
    except (TypeError, NotImplementedError):
        raise _MisuseError(
            f"the {purpose} data have no dataset with a length, but the job weights clients by their number of "
            "examples; use a dataset with __len__, or write the loop with script.rounds"
        ) from None


def has_fixed_order(loader: Any) -> bool:
    """Return whether every epoch may begin with the same examples."""
    if isinstance(getattr(loader, "dataset", None), IterableDataset):
        return True
    return any(
        isinstance(part, SequentialSampler) or getattr(part, "shuffle", None) is False for part in _parts(loader)
    )


def order_epoch(loader: Any, epoch: int, seed: int) -> None:
    """Make the order of a loader's next pass follow from the number of the epoch and a seed."""
    parts = list(_parts(loader))
    for part in parts:
        if hasattr(part, "set_epoch"):
            part.set_epoch(epoch)
    for part in parts:
        generator = getattr(part, "generator", None)
        if isinstance(generator, torch.Generator) and generator is not torch.default_generator:
            generator.manual_seed(seed)


def pin_epoch(loader: Any, epoch: Callable[[], int]) -> None:
    """Make a loader and its samplers take their epoch from a function, whichever number they are given."""
    for part in _parts(loader):
        if hasattr(part, "set_epoch"):
            part.set_epoch = lambda _, set_epoch=part.set_epoch: set_epoch(epoch())


def _parts(loader: Any) -> Iterator[Any]:
    """Yield a loader and the samplers that it uses, from the outside in."""
    part = loader
    while part is not None:
        yield part
        # A loader with a batch sampler also has a sequential sampler, which it ignores.
        batch_sampler = getattr(part, "batch_sampler", None)
        part = getattr(part, "sampler", None) if batch_sampler is None else batch_sampler
