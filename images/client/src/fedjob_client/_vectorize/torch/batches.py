"""Read, copy and describe the batches of a PyTorch loader, for ``training.vectorize``.

An *indexed* loader is a plain ``DataLoader`` over tensors. Its batches are cut directly, which is faster, and uses the
same random numbers. Any other loader is iterated as usual, but must not call the module. `described` gives the key
under which the recorded step for a batch is cached: shapes, types, and all that is no tensor.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain
from typing import Any, Final

import torch
from torch.nn.modules.module import register_module_forward_pre_hook

from fedjob_client._vectorize.torch.refusals import refusal
from fedjob_client.torch._batches import rebuilt
from fedjob_client.torch._shortcuts import in_whole_batches

GATHERED_BYTES: Final = 1 << 20
"""Rows are taken from a ``TensorDataset`` in pieces of about this size."""
_WORKERS_SEED: Final = torch.empty((), dtype=torch.int64, device="cpu")
"""A ``DataLoader`` draws it in each epoch, also without workers."""


def is_indexed(loader: Any) -> bool:
    """Return whether a loader only takes rows of tensors, and draws their order at its start."""
    is_plain_loader = in_whole_batches(loader) is not loader  # it returns any other loader unchanged
    if not is_plain_loader:
        return False
    # The steps draw from the global generator too, so drawing the whole order ahead could change their numbers.
    sampler_generator = getattr(loader.sampler, "generator", None)
    return torch.default_generator not in (loader.generator, sampler_generator)


def indexed_epoch(loader: Any) -> Iterator[Any]:
    """Yield the batches of an indexed loader as copies, and draw the random numbers that iterating it would."""
    _WORKERS_SEED.random_(generator=loader.generator)
    rest = loader.batch_sampler  # it is a list if the round continues a pass
    order = torch.tensor([*chain(*rest)], device="cpu") if isinstance(rest, list) else _order(loader.sampler)
    size = loader.batch_size
    tensors = loader.dataset.tensors
    if loader.drop_last:
        order = order[: len(order) - len(order) % size]
    total = order.shape[0]
    row_bytes = sum(item.nbytes // (item.shape[0] or 1) for item in tensors)
    batch_bytes = max(1, size * row_bytes)
    batches_per_piece = max(1, GATHERED_BYTES // batch_bytes)
    rows_per_piece = size * batches_per_piece
    for first in range(0, total, rows_per_piece):
        end = min(total, first + rows_per_piece)
        piece = order if rows_per_piece >= total else order[first:end]
        sizes = [min(size, total - start) for start in range(first, end, size)]
        parts = [item.index_select(0, piece).split_with_sizes(sizes) for item in tensors]
        yield from map(list, zip(*parts, strict=True))


def _order(sampler: Any) -> Any:
    """Return the row numbers of an epoch in the sampler's order. A plain shuffle is drawn directly, which is faster."""
    rows = len(sampler.data_source)
    generator = getattr(sampler, "generator", None)
    if generator is None or sampler.replacement or sampler.num_samples != rows:
        return torch.tensor(list(sampler), dtype=torch.int64, device="cpu")
    order = torch.randperm(rows, generator=generator, device="cpu")
    torch.randperm(rows, generator=generator, device="cpu")  # the sampler draws a second one, and uses none of it
    return order


def watched_epoch(loader: Iterable[Any], model: Any) -> Iterator[Any]:
    """Yield the batches of any loader; raise `SettingsError` if it calls the module.

    Vectorizing trains copies of the weights, so such a loader would see those of the round's start in every step.
    """
    layers = set(model.modules())
    end = object()
    with _refusing_calls_of(layers):
        batches = iter(loader)
    while True:
        with _refusing_calls_of(layers):
            batch = next(batches, end)
        if batch is end:
            return
        yield batch


@contextmanager
def _refusing_calls_of(layers: set[Any]) -> Iterator[None]:
    def refuse(layer: Any, _: Any) -> None:
        if layer in layers:
            raise refusal("the loader calls the module while it is being trained")

    with register_module_forward_pre_hook(refuse):
        yield


def described(batch: Any, tensors: list[Any]) -> Any:
    """Return a key that is equal for batches which differ only in the values of their tensors.

    The batch's tensors are appended to ``tensors``.
    """
    if isinstance(batch, torch.Tensor):
        if batch.layout != torch.strided or batch.is_nested:
            raise refusal("a batch has a sparse or nested tensor")
        tensors.append(batch)
        return batch.shape, batch.stride(), batch.dtype, batch.requires_grad
    if isinstance(batch, list | tuple):
        return type(batch), tuple([described(item, tensors) for item in batch])
    if isinstance(batch, Mapping):
        return type(batch), tuple([(name, described(item, tensors)) for name, item in batch.items()])
    if batch is None or isinstance(batch, str | int | float):
        return repr(batch)
    raise refusal(f"a batch holds a {type(batch).__name__}", "return tensors in tuples, lists or dicts")


def copied(batch: Any) -> Any:
    """Return a batch with copies of its tensors, since a loader may reuse their memory for the next batch."""
    if isinstance(batch, torch.Tensor):
        return batch.detach().clone().requires_grad_(batch.requires_grad)
    return rebuilt(batch, copied) if isinstance(batch, list | tuple | Mapping) else batch
