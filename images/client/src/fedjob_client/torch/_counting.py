"""Count the examples in a batch of a `TorchTrainer`, and check that count against the loader.

The count weights a client's update and metrics. By default it is the length of the batch's first tensor, which is wrong
for a batch such as ``(time, examples, features)``. So the loader is wrapped in a check, which asks the user to write
``count`` if the default contradicts the sampler or the labels.
"""

from collections.abc import Iterable, Iterator, Mapping, Sized
from typing import Any, Final

import numpy as np
import torch
from torch.utils.data import DataLoader, TensorDataset, default_collate

from fedjob_client.errors import TrainerError

MAX_FIELDS: Final = 4
"""A list of up to so many tensors is taken for fields such as ``x, y, mask``; a longer one may have one per example."""
SEQUENCE_AXES: Final = 3
"""A tensor with up to so many axes may be ``(time, examples, features)``. With more, axis 1 is an image's channels."""
_REMEDY: Final = "write the method count(self, batch), which returns the number of examples in a batch"


def default_count(batch: Any) -> int:
    """Return the length of a batch's first tensor, or else the number of its texts."""
    for tensor in _tensors(batch):
        return len(tensor)
    for items in _lists(batch):
        if items and all(isinstance(item, str | bytes) for item in items):
            return len(items)
    raise TrainerError(f"a batch has no tensor whose rows could be counted; {_REMEDY}")


def with_checked_counts(loader: Iterable[Any], batch_size: int) -> Iterable[Any]:
    """Return a loader that raises `TrainerError` at a batch which the default ``count`` would get wrong."""
    return loader if _stacks_rows(loader) else _CheckedLoader(loader, batch_size)


class _CheckedLoader:
    def __init__(self, loader: Any, batch_size: int) -> None:
        self._loader = loader
        self._batch_size = batch_size

    def __iter__(self) -> Iterator[Any]:
        return self._compared_with_sampler() if _has_known_sizes(self._loader) else self._compared_with_labels()

    def _compared_with_sampler(self) -> Iterator[Any]:
        drawn_rows = self._loader.batch_sampler  # it is a list if the round continues a pass
        left = sum(map(len, drawn_rows)) if isinstance(drawn_rows, list) else len(self._loader.sampler)
        for batch in self._loader:
            drawn = min(left, self._loader.batch_size)
            left -= drawn
            if default_count(batch) != drawn and not _is_restacked(batch, drawn):
                raise _miscounted(batch, f"the loader has drawn {drawn} examples from its dataset")
            yield batch

    def _compared_with_labels(self) -> Iterator[Any]:
        """Compare the first batch of a loader that tells no sizes. Its last tensor usually has the labels."""
        for number, batch in enumerate(self._loader):
            if number == 0:
                self._check_against_labels(batch)
            yield batch

    def _check_against_labels(self, batch: Any) -> None:
        """Raise if the last tensor has the length of the batch size, and the first has one that no other has."""
        lengths = [len(tensor) for tensor in _tensors(batch)]
        if not lengths or lengths[-1] != self._batch_size:
            return
        first, *others = lengths
        if first != self._batch_size and first not in others:
            raise _miscounted(batch, f"its last one has that of the batch size, {self._batch_size}")


def _miscounted(batch: Any, evidence: str) -> TrainerError:
    return TrainerError(f"the first tensor of a batch has the length {default_count(batch)}, but {evidence}; {_REMEDY}")


def _stacks_rows(loader: Any) -> bool:
    """Return whether a loader only stacks the rows of tensors, so that the default count is certainly right."""
    if type(loader) is not DataLoader:
        return False
    return type(loader.dataset) is TensorDataset and loader.collate_fn is default_collate


def _has_known_sizes(loader: Any) -> bool:
    if not isinstance(loader, DataLoader) or type(loader).__iter__ is not DataLoader.__iter__:
        return False
    return bool(loader.batch_size) and isinstance(loader.sampler, Sized)


def _is_restacked(batch: Any, drawn: int) -> bool:
    """Return whether a batch has a row for each example, after its ``collate_fn`` has dropped some or cut them up.

    All tensors then have one length, and the drawn examples show neither on axis 1 nor as the items of a list.
    """
    tensors = list(_tensors(batch))
    if not tensors:  # texts, of which some may have been dropped
        return default_count(batch) < drawn
    if not all(isinstance(tensor, torch.Tensor | np.ndarray) for tensor in tensors):
        return False
    if len(set(map(len, tensors))) > 1:
        return False
    may_be_sequences = any(tensor.ndim <= SEQUENCE_AXES for tensor in tensors)
    if may_be_sequences and all(tensor.shape[1:2] == (drawn,) for tensor in tensors):
        return False
    # In a list with one item for each drawn example, the first tensor is a single example, not the batch.
    for items in _lists(batch):
        holds_first = next(_tensors(items), None) is tensors[0]
        are_fields = items is batch and len(items) <= MAX_FIELDS and any(item is tensors[0] for item in items)
        if holds_first and len(items) == drawn and not are_fields:
            return False
    return True


def _tensors(batch: Any) -> Iterator[Any]:
    """Yield the tensors and arrays that have rows, and other objects with a length, such as a batch of graphs."""
    if isinstance(batch, torch.Tensor):
        if batch.ndim:
            yield batch
    elif isinstance(batch, tuple | list | Mapping):
        for item in _items(batch):
            yield from _tensors(item)
    elif isinstance(batch, Sized) and not isinstance(batch, str | bytes) and getattr(batch, "ndim", None) != 0:
        yield batch


def _lists(batch: Any) -> Iterator[Any]:
    if isinstance(batch, tuple | list):
        yield batch
    if isinstance(batch, tuple | list | Mapping):
        for item in _items(batch):
            yield from _lists(item)


def _items(container: Any) -> Iterable[Any]:
    items: Iterable[Any] = container.values() if isinstance(container, Mapping) else container
    return items
