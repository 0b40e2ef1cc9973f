"""Divide a batch by rows among the ranks of one client.

For example, 10 rows on 3 ranks give parts of 4, 3 and 3 rows. Each part keeps the nesting of the batch, and is copied
to the CPU, since it is pickled for another process.
"""

import pickle
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from itertools import accumulate, pairwise
from typing import Any, Final

import numpy as np
import torch

from fedjob_client.errors import TrainerError
from fedjob_client.torch._batches import rebuilt

_REMEDY: Final = "give each tensor of a batch one row for each example, or remove splits_batches"


def parts_of(batch: Any, ranks: int, count: Callable[[Any], int], *, min_rows: int) -> list[Any]:
    """Return up to ``ranks`` parts that hold each row once, the largest first.

    Args:
        batch: Tensors, arrays and lists of texts, in tuples, lists or dicts. Single values go to every part.
        ranks: Number of ranks.
        count: Returns the number of examples in a batch or a part.
        min_rows: Fewest rows of a part, if there are several.

    Raises:
        TrainerError: The batch cannot be divided by rows.
    """
    rows = rows_of(batch)
    part_count = max(min(ranks, rows // min_rows), 1)
    size, remainder = divmod(rows, part_count)
    sizes = [size + 1 if rank < remainder else size for rank in range(part_count)]
    parts = [_cut(batch, slice(start, end)) for start, end in pairwise(accumulate(sizes, initial=0))]
    if (total := sum(map(count, parts))) != count(batch):
        raise TrainerError(f"a batch cannot be split: count gives {count(batch)}, but {total} for its parts; {_REMEDY}")
    return parts


def rows_of(batch: Any) -> int:
    """Return the length that all tensors of a batch have; raise `TrainerError` if there is none."""
    lengths = set(_lengths(batch))
    if len(lengths) != 1:
        raise TrainerError(f"a batch cannot be split: its tensors have the lengths {sorted(lengths)}; {_REMEDY}")
    return lengths.pop()


def _has_rows(item: Any) -> bool:
    """Return whether an item has an entry for each example: a tensor, an array, or a list of texts."""
    if isinstance(item, torch.Tensor | np.ndarray):
        return bool(item.ndim)
    return isinstance(item, tuple | list) and bool(item) and all(isinstance(entry, str) for entry in item)


def _lengths(item: Any) -> Iterator[int]:
    if _has_rows(item):
        yield len(item)
    elif isinstance(item, Mapping):
        for inner in item.values():
            yield from _lengths(inner)
    elif isinstance(item, tuple | list):
        if item and all(isinstance(inner, int | float) for inner in item):
            raise TrainerError("a batch cannot be split: it has a list of numbers; make that a tensor")
        for inner in item:
            yield from _lengths(inner)
    elif not isinstance(item, torch.Tensor | np.ndarray | np.generic | str | int | float | None):
        raise TrainerError(f"a batch cannot be split: it has a {type(item).__name__}; {_REMEDY}")


def _cut(item: Any, rows: slice) -> Any:
    if isinstance(item, torch.Tensor):
        return (item[rows] if item.ndim else item).to("cpu", copy=True)  # a view would be pickled with all rows
    if _has_rows(item):
        return item[rows]
    if not isinstance(item, Mapping | tuple | list):
        return item
    part = rebuilt(item, lambda inner: _cut(inner, rows))
    if _has_picklable_class(part):
        return part
    return dict(part) if isinstance(part, Mapping) else list(part)


def _has_picklable_class(container: Any) -> bool:
    """Return whether another process can create such a container, which it cannot with a class from a function."""
    try:
        pickle.dumps((type(container), container.default_factory if isinstance(container, defaultdict) else None))
    except (AttributeError, pickle.PicklingError):
        return False
    return True
