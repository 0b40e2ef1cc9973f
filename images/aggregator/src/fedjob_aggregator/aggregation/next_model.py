"""Check a strategy's result, and turn it into the data of the next checkpoint."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, Any

import numpy as np
import numpy.typing as npt

from fedjob_aggregator.aggregation.elements import Elements, VerifiedUpload, flat_begins
from fedjob_aggregator.storage.checkpoints import CheckpointStore
from fedjob_aggregator.storage.disk import read_blocks
from fedjob_protocol.aggregator_api import CheckpointInfo, checkpoint_name
from fedjob_protocol.description import VARIANCES
from fedjob_protocol.errors import FedJobError
from fedjob_protocol.stored import file_header
from fedjob_protocol.strategies.strategy import Floats
from fedjob_protocol.tensors import TensorSpec


class UnusableModelError(FedJobError):
    """The strategy cannot make a model of these updates, now or later."""


@contextmanager
def named(strategy: object) -> Iterator[None]:
    """Convert exceptions of a strategy to `UnusableModelError`, except those about files and memory."""
    try:
        yield
    except (OSError, MemoryError, FedJobError):
        raise
    except Exception as error:
        name = type(strategy).__name__
        raise UnusableModelError(f"strategy {name} raised {type(error).__name__}: {str(error)[:500]}") from error


def checked(result: Any, count: int, strategy: object) -> Floats:
    """Return the result of a strategy if it is an array of ``count`` float64 values.

    Raises:
        UnusableModelError: It is something else.
    """
    if not isinstance(result, np.ndarray) or result.shape != (count,) or result.dtype != np.float64:
        seen = f"{result.dtype} of shape {result.shape}" if isinstance(result, np.ndarray) else type(result).__name__
        raise UnusableModelError(f"{type(strategy).__name__} returned {seen}, not {count} float64 values")
    return result


def initial_data(upload: VerifiedUpload) -> Iterator[memoryview]:
    """Yield the data of an uploaded model in the order of `TensorSchema.placements`.

    Raises:
        OSError: The upload cannot be read again.
    """
    header = upload.header
    placements = {placement.spec.name: placement for placement in header.placements}
    for target in header.schema.placements:
        placement = placements[target.spec.name]
        if placement.begin < placement.end:
            yield from upload.staged.blocks(header.data_begin + placement.begin, header.data_begin + placement.end)


def next_data(
    store: CheckpointStore, base: CheckpointInfo, change: Elements, block_elements: int, mean: Elements | None = None
) -> Iterator[memoryview]:
    """Yield the data of base + change, in the order of `TensorSchema.placements`.

    Statistics change by ``mean`` instead: momentum would carry a variance below zero.

    Raises:
        OSError: A file cannot be read.
        UnusableModelError: The strategy failed, or a value is not finite in the model's type.
    """
    with store.open(checkpoint_name(base.round)) as model:
        header = file_header(model, base.bytes)
        begins, statistics = flat_begins(header.schema), store.statistics()
        for placement in header.schema.placements:
            begin, end = header.data_begin + placement.begin, header.data_begin + placement.end
            name = placement.spec.name
            element, step = begins[name], mean if mean and name in statistics else change
            for block in read_blocks(model, begin, end, block_elements * placement.spec.dtype.bytes):
                values = np.frombuffer(block, dtype=placement.spec.dtype.numpy)
                moved = step(element, values.size) + values
                if name in statistics and name.endswith(VARIANCES):
                    moved[moved < 0] = 0  # the rounding of an update can exceed a tiny variance
                yield narrowed(placement.spec, moved).view(np.uint8).data
                element += values.size


def narrowed(spec: TensorSpec, wide: Floats) -> npt.NDArray[Any]:
    """Round values to the type of their tensor.

    Raises:
        UnusableModelError: A value is not finite in that type.
    """
    with np.errstate(over="ignore"):  # checked below
        result = wide.astype(spec.dtype.numpy)
    if not np.isfinite(result).all():
        raise UnusableModelError(f"the next value of {spec.name!r} is not finite in {spec.dtype}")
    return result


class StateFile:
    """A strategy's state, opened for reading."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.header = file_header(file, os.fstat(file.fileno()).st_size)

    def read(self, name: str, begin: int, count: int) -> Floats:
        """Return some consecutive elements of an array.

        Raises:
            OSError: The file cannot be read.
        """
        placement = next(placement for placement in self.header.placements if placement.spec.name == name)
        size = placement.spec.dtype.bytes
        first = self.header.data_begin + placement.begin + size * begin
        (block,) = read_blocks(self._file, first, first + size * count, size * count)
        return np.frombuffer(block, dtype=placement.spec.dtype.numpy).astype(np.float64)
