"""The three kinds of verified uploads, and reading an update as one flat array.

An upload is a client's update, the partial sum of several clients, or the masked input of a secure sum. It waits in
memory or on disk until it is folded. The round's sums index the elements of all tensors in the order of their names,
whatever order the uploaded file has. In each class, ``staged`` holds the upload's bytes.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import groupby

import numpy as np

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._storage.staging import Sink
from fedjob_protocol._messages.partial_sums import SumEntry
from fedjob_protocol._numerics.array_types import AnyArray, Values
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._numerics.quantization import in_pieces, is_narrow, weighted_pieces
from fedjob_protocol._numerics.rounded_update import Rounding
from fedjob_protocol._numerics.tensors import DType, Header
from fedjob_protocol._privacy.masked_arrays import MaskedForm
from fedjob_protocol._steps.lazy_arrays import Tensors


@dataclass(frozen=True, slots=True, kw_only=True)
class Base:
    """The model that a round starts from, for uploads that have weights in 16 bits instead of their change."""

    digest: str
    model: Tensors
    halves: Halves
    """The tensors that may come in 16 bits."""
    largest_half: float
    kernels: KernelChoice

    def subtract(self, tensor: str, begin: int, weights: AnyArray) -> Values:
        """Return the update for some consecutive weights of a tensor. Raises `OSError`."""
        values = self.model.read(tensor, begin, weights.size).astype(np.float32, copy=False)
        steps: Values = self.kernels.current.difference(weights, values)
        return steps


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifiedUpload:
    """An upload that may be folded."""

    header: Header
    staged: Sink
    limit: float = math.inf
    """Largest absolute value that fits into the sums; infinity if all values do."""
    base: Base | None = None
    """The model to subtract, if the upload has weights in 16 bits."""
    rounding: Rounding | None = None
    """The form of the upload, if it is rounded to grids."""

    def read_data(self, begin: int, end: int) -> Iterator[memoryview]:
        """Yield the bytes between two offsets in the data section. Raises `OSError`."""
        return self.staged.blocks(self.header.data_begin + begin, self.header.data_begin + end)


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifiedSum:
    """A partial sum that may be added."""

    entries: tuple[SumEntry, ...]
    staged: Sink


@dataclass(frozen=True, slots=True, kw_only=True)
class MaskedUpload:
    """A masked input with the right length and checksums. Nothing else can be verified."""

    staged: Sink
    form: MaskedForm


def pieces(upload: VerifiedUpload, begins: Mapping[str, int]) -> Iterator[tuple[int, Values]]:
    """Yield the float32 values of an update piece by piece, each with the index of its first element.

    Args:
        upload: An update with exactly the tensors of the model, in float32 and in any order, or a *narrow* one, whose
            values have fewer bits.
        begins: The index of each tensor's first element in the flat array, by name.

    Raises:
        OSError: The upload cannot be read again.
    """
    if rounding := upload.rounding:  # its grids are not shared, so it has no weight
        yield from in_pieces(rounding.values(upload.read_data, 1), rounding.answer.elements)
        return
    if any(map(is_narrow, upload.header.schema.runs)):
        yield from weighted_pieces(upload.header, upload.staged.blocks, upload.base.subtract if upload.base else None)
        return
    for begin, first_byte, end_byte in _float32_ranges(upload.header, begins):
        position = begin
        for block in upload.read_data(first_byte, end_byte):
            values = np.frombuffer(block, dtype="<f4")
            yield position, values
            position += values.size


def _float32_ranges(header: Header, begins: Mapping[str, int]) -> Iterator[tuple[int, int, int]]:
    """Yield neighbours in both the file and the model as one: their flat index, and their offsets in the data."""
    if header.is_canonical:
        float64_bytes = sum(run.nbytes for run in header.schema.runs if run.dtype is DType.F64)
        if float64_bytes < header.schema.total_bytes:
            yield 0, float64_bytes, header.schema.total_bytes
        return
    # Neighbours have the same difference between their place in the model and that in the file, at 4 bytes a value.
    float32_tensors = (item for item in header.placements if item.spec.dtype is DType.F32)
    for _, run in groupby(float32_tensors, lambda item: begins[item.spec.name] - item.begin // 4):
        placements = list(run)
        yield begins[placements[0].spec.name], placements[0].begin, placements[-1].end
