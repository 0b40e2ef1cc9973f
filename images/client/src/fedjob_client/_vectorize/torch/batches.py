"""Read, copy and describe the batches of a PyTorch loader, for ``training.vectorize``.

An *indexed* loader is a plain ``DataLoader`` over tensors. Its batches are cut directly, which is faster, and uses the
same random numbers. Any other loader is iterated as usual, but must not call the module. `described` gives the key
under which the recorded step for a batch is cached: shapes, types, and all that is no tensor.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import torch
from torch.nn.modules.module import register_module_forward_pre_hook

from fedjob_client._vectorize.torch.refusals import refusal
from fedjob_client.torch._shortcuts import in_whole_batches

GATHERED_BYTES: Final = 1 << 20
"""Rows are taken from a ``TensorDataset`` in pieces of about this size."""
_WORKERS_SEED: Final = torch.empty((), dtype=torch.int64, device="cpu")
"""A ``DataLoader`` draws it in each epoch, also without workers."""


def is_indexed(loader: Any) -> bool:
    """Return whether a loader only takes rows of tensors, and draws their order at its start."""
    if in_whole_batches(loader) is loader:
        return False
    return torch.default_generator not in (loader.generator, getattr(loader.sampler, "generator", None))


def indexed_epoch(loader: Any) -> Iterator[Any]:
    """Yield the batches of such a loader, with the same use of random numbers. Nothing else holds their memory."""
    _WORKERS_SEED.random_(generator=loader.generator)
    order = _order(loader.sampler)
    size = loader.batch_size
    tensors = loader.dataset.tensors
    if loader.drop_last:
        order = order[: len(order) - len(order) % size]
    total = order.shape[0]
    row_bytes = sum(item.nbytes // (item.shape[0] or 1) for item in tensors)
    batch_bytes = max(1, size * row_bytes)
    batches_per_piece = max(1, GATHERED_BYTES // batch_bytes)
    rows = size * batches_per_piece
    for first in range(0, total, rows):
        piece = order if rows >= total else order[first : first + rows]
        sizes = [min(size, total - at) for at in range(first, min(total, first + rows), size)]
        parts = [item.index_select(0, piece).split_with_sizes(sizes) for item in tensors]
        yield from map(list, zip(*parts, strict=True))


def _order(sampler: Any) -> Any:
    """Return the rows of an epoch, for the usual shuffle without a list in between."""
    rows = len(sampler.data_source)
    generator = getattr(sampler, "generator", None)
    if generator is None or sampler.replacement or sampler.num_samples != rows:
        return torch.tensor(list(sampler), dtype=torch.int64, device="cpu")
    order = torch.randperm(rows, generator=generator, device="cpu")
    torch.randperm(rows, generator=generator, device="cpu")  # the sampler draws a second one, and uses none of it
    return order


def watched_epoch(loader: Iterable[Any], model: Any) -> Iterator[Any]:
    """Yield the batches of any loader; raise `SettingsError` if it calls the module, which is not being trained."""
    layers = set(model.modules())
    end = object()
    with _without(layers):
        batches = iter(loader)
    while True:
        with _without(layers):
            batch = next(batches, end)
        if batch is end:
            return
        yield batch


@contextmanager
def _without(layers: set[Any]) -> Iterator[None]:
    def refuse(layer: Any, _: Any) -> None:
        if layer in layers:
            raise refusal("the loader calls the module while it is being trained")

    with register_module_forward_pre_hook(refuse):
        yield


def described(batch: Any, tensors: list[Any]) -> Any:
    """Return a value that is equal for batches which differ only in the values of their tensors; collect these."""
    if isinstance(batch, torch.Tensor):
        if batch.layout != torch.strided or batch.is_nested:
            raise refusal("a batch has a sparse or nested tensor")
        tensors.append(batch)
        return batch.shape, batch.stride(), batch.dtype, batch.requires_grad
    if isinstance(batch, list):
        return tuple([described(item, tensors) for item in batch])
    if isinstance(batch, Mapping):
        return dict, tuple([(name, described(item, tensors)) for name, item in batch.items()])
    if batch is None or isinstance(batch, str | int | float):
        return repr(batch)
    raise refusal(f"a batch holds a {type(batch).__name__}", "return tensors in tuples, lists or dicts")


def copied(batch: Any) -> Any:
    """Return a batch whose tensors share no memory. A loader may fill its own again."""
    if isinstance(batch, torch.Tensor):
        return batch.detach().clone().requires_grad_(batch.requires_grad)
    if isinstance(batch, list):
        return [copied(item) for item in batch]
    return {name: copied(item) for name, item in batch.items()} if isinstance(batch, Mapping) else batch
