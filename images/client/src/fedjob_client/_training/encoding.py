"""Encode an update for its upload, and read it again without copying it.

An update is a safetensors file. It is held as a list of memory blocks, the header and then views of the arrays, so a
large model is not in memory twice. A process that adds updates up before sending them reads them back from there.

Float64 tensors are exact sums, and come first in the file. All others are *weighted* by their client in the total. They
are float32, or narrow. A model that came in 16 bits returns as *weights*, from which the base is subtracted when they
are read (`fedjob_protocol._numerics.halves`). The blocks of a sharded model are on disk, and a reader fetches them.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import accumulate
from typing import TypeVar

import numpy as np

from fedjob_client._remote.pieces import Spool, fetched_block, fetched_blocks, zeros
from fedjob_client._remote.shared_memory import fetched, private_room
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.errors import NonFiniteError
from fedjob_client.trainer import Params
from fedjob_protocol._numerics.array_types import AnyArray, Values
from fedjob_protocol._numerics.halves import difference, steps_of
from fedjob_protocol._numerics.packed_arrays import as_packed
from fedjob_protocol._numerics.quantization import PIECE, Read, in_pieces, weighted_pieces, wide_schema
from fedjob_protocol._numerics.rounded_update import ReadData, Rounding
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import (
    BLOCK_BYTES,
    HALVES_KEY,
    DType,
    Header,
    Placement,
    TensorSchema,
    encode_chunks,
    half_type,
    parse_header,
    xxh3_of,
)
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import TrainingReport


@dataclass(frozen=True, slots=True, kw_only=True)
class EncodedUpdate:
    """An update with its metadata, ready to be sent."""

    blocks: tuple[memoryview, ...]
    """A safetensors file as blocks of memory, without copies of the arrays."""
    size: int
    """Length in bytes."""
    digest: str
    """``xxh3-128:<hex>``."""
    examples: int
    report: TrainingReport
    base: Params | None = None
    """The model that the training started from, if the file has weights."""
    rounding: Rounding | None = None
    """The form of the file, if it is rounded to grids."""
    weight: int = 1
    """The factor by which the update was multiplied before that."""


def encode_update(
    arrays: Params,
    examples: int,
    report: TrainingReport,
    preparation: Preparation | None = None,
    description: ModelDescription | None = None,
) -> EncodedUpdate:
    """Encode arrays, which must not change as long as the update is used.

    An initial model also carries the encoding of a table's rows (``preparation``) and a ``description`` of its tensors.
    """
    metadata: dict[str, str] = {}
    if preparation:
        metadata.update(preparation.metadata)
    if description:
        metadata.update(description.metadata)
    if not metadata and (packed := as_packed(arrays)):
        return from_blocks(packed.encode_chunks(), examples, report)
    return from_blocks(encode_chunks(arrays, metadata), examples, report)


def from_blocks(blocks: Iterable[memoryview], examples: int, report: TrainingReport) -> EncodedUpdate:
    """Return the update that consists of some blocks of memory."""
    blocks = tuple(blocks)
    size = sum(map(len, blocks))
    return EncodedUpdate(blocks=blocks, size=size, digest=checksum_of(blocks), examples=examples, report=report)


def checksum_of(blocks: Iterable[memoryview]) -> str:
    """Return the `EncodedUpdate.digest` of some blocks."""
    return xxh3_of(fetched_blocks(blocks))


def no_change(base: Params) -> Params:
    """Return the update of a model that is all zeros."""
    room = private_room(DType.F32.bytes * sum(array.size for array in base.values()), len(base))
    return {name: zeros(array.shape, room) for name, array in base.items()}


def encode_weights(arrays: Params, base: LoadedModel, examples: int, report: TrainingReport) -> EncodedUpdate:
    """Encode an update in which tensors of 16 bits are the trained weights."""
    if not any(map(half_type, arrays.values())):
        return encode_update(arrays, examples, report)
    update = from_blocks(encode_chunks(arrays, {HALVES_KEY: base.digest}), examples, report)
    return replace(update, base=base.params)


def without_weights(update: EncodedUpdate) -> EncodedUpdate:
    """Return an update with differences only; raise `NonFiniteError` if one exceeds float32."""
    if update.base is None:
        return update
    header = header_of(update)
    read = data_reader(update)
    spool = Spool(header.schema.as_delta().total_bytes)
    places = {place.spec.name: place for place in header.placements}
    blocks = [memoryview(header.schema.as_delta().plain_header)]
    for spec in header.schema.tensors:
        base = update.base[spec.name].reshape(-1)
        for values in tensor_pieces(read, places[spec.name], PIECE):
            steps = steps_of(values, fetched(base[: values.size]))
            base = base[values.size :]
            if not np.isfinite(steps).all():
                problem = f"train moved {spec.name!r} by more than a float32 can hold"
                raise NonFiniteError(f"{problem}; lower the learningRate")
            blocks.append(spool.kept(steps.copy().view(np.uint8).data))
    return from_blocks(blocks, update.examples, update.report)


def encoded_bytes(*parts: memoryview) -> EncodedUpdate:
    """Wrap plain bytes, such as a partial sum, for an upload without examples or report."""
    blocks = (part[start : start + BLOCK_BYTES] for part in parts for start in range(0, len(part), BLOCK_BYTES))
    return from_blocks(blocks, examples=0, report=TrainingReport())


def header_of(update: EncodedUpdate) -> Header:
    """Return the header of an update, as it is sent."""
    header, _schema = _header_and_schema(update)
    return header


def schema_of(update: EncodedUpdate) -> TensorSchema:
    """Return the names, shapes and types of an update's tensors, with the narrow ones as float32."""
    _header, schema = _header_and_schema(update)
    return schema


def _header_and_schema(update: EncodedUpdate) -> tuple[Header, TensorSchema]:
    if rounding := update.rounding:
        upload = rounding.upload
        header = Header(schema=upload, placements=upload.placements, metadata={}, data_begin=len(update.blocks[0]))
        return header, rounding.answer
    header_block = update.blocks[0]
    return _parsed(bytes(header_block), update.size)


@lru_cache(maxsize=4)  # a process with many clients reads thousands of equal headers
def _parsed(head: bytes, size: int) -> tuple[Header, TensorSchema]:
    header = parse_header(head, size, narrow=[DType.F16], halves=True)
    return header, header.schema.as_delta() if HALVES_KEY in header.metadata else wide_schema(header.schema)


def read_range(update: EncodedUpdate) -> Read:
    """Return a function that yields the bytes of an update between two offsets."""
    return range_reader(update.blocks)


def range_reader(blocks: Sequence[memoryview]) -> Read:
    """Return a function that yields the bytes of some blocks between two offsets."""
    block_offsets = [0, *accumulate(map(len, blocks))]

    def read(begin: int, end: int) -> Iterator[memoryview]:
        first_block = bisect_right(block_offsets, begin) - 1
        for number in range(first_block, len(blocks)):
            offset = block_offsets[number]
            start = max(begin, offset)
            if start >= end:
                return
            yield fetched_block(blocks[number][start - offset : end - offset])

    return read


def data_reader(update: EncodedUpdate) -> ReadData:
    """Return a function like `read_range`'s, with offsets in the data section."""
    read = read_range(update)
    offset = len(update.blocks[0])
    return lambda begin, end: read(offset + begin, offset + end)


def tensor_pieces(read: ReadData, place: Placement, elements: int) -> Iterator[AnyArray]:
    """Yield a tensor of an update, so many values at a time. The update's own blocks may begin anywhere."""
    dtype = place.spec.dtype
    for begin in range(place.begin, place.end, elements * dtype.bytes):
        parts = list(read(begin, min(begin + elements * dtype.bytes, place.end)))
        yield np.frombuffer(parts[0] if len(parts) == 1 else b"".join(parts), dtype.numpy)


def weighted_values(update: EncodedUpdate) -> Iterator[tuple[int, Values]]:
    """Yield the weighted values as float32, in the aggregator's pieces, each with the index of its first value.

    A piece is valid only until the next one is read.
    """
    header, schema = _header_and_schema(update)
    if update.rounding is not None:
        return in_pieces(update.rounding.values(data_reader(update), update.weight), schema.elements)
    if (base := update.base) is not None:

        def subtract(name: str, begin: int, weights: AnyArray) -> Values:
            return difference(weights, fetched(base[name].reshape(-1)[begin : begin + weights.size]))

        return weighted_pieces(header, read_range(update), subtract)
    has_narrow_tensors = schema is not header.schema  # otherwise `wide_schema` returns its argument
    is_all_float32 = not has_narrow_tensors and header.placements[0].spec.dtype is DType.F32  # float64 would be first
    if is_all_float32 and schema.elements <= PIECE:
        _header_block, *data_blocks = update.blocks
        values = np.frombuffer(b"".join(data_blocks), dtype="<f4")
        return iter([(0, values)])
    return weighted_pieces(header, read_range(update))


def arrays_of(update: EncodedUpdate, dtype: DType) -> Params:
    """Return a copy of an update's float32 or float64 tensors."""
    specs = [spec for spec in schema_of(update).tensors if spec.dtype is dtype]
    if dtype is DType.F32:
        empty = np.zeros(0, np.float32)  # there may be no piece
        rest = np.concatenate([empty, *(values.copy() for _, values in weighted_values(update))])
    else:
        read = data_reader(update)
        places = (place for place in header_of(update).placements if place.spec in specs)
        rest = np.frombuffer(b"".join(part for place in places for part in read(place.begin, place.end)), dtype.numpy)
    arrays = {}
    for spec in specs:
        arrays[spec.name] = rest[: spec.elements].reshape(spec.shape)
        rest = rest[spec.elements :]
    return arrays


Item = TypeVar("Item")


def evenly_spaced(items: Sequence[Item], most: int) -> tuple[Item, ...]:
    """Return at most ``most`` items, evenly spaced: always the last one and, if there are several, the first."""
    count = min(most, len(items))
    last = len(items) - 1
    intervals = max(count - 1, 1)
    distances_from_end = (round(step * last / intervals) for step in reversed(range(count)))
    return tuple(items[last - distance] for distance in distances_from_end)
