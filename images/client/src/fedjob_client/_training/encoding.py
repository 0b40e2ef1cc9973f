"""Encode an update for its upload, and read it again without copying it.

An update is a safetensors file. It is held as a list of memory blocks, the header and then views of the arrays, so a
large model is not in memory twice. A process that adds updates up before sending them reads them back from there.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate
from typing import TypeVar

import numpy as np

from fedjob_client.trainer import Params
from fedjob_protocol._numerics.accumulator import Values
from fedjob_protocol._numerics.quantization import DTYPES, PIECE, Read, weighted_pieces, wide_schema
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import (
    BLOCK_BYTES,
    DType,
    Header,
    TensorSchema,
    encode_chunks,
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


def encode_update(
    arrays: Params,
    examples: int,
    report: TrainingReport,
    preparation: Preparation | None = None,
    description: ModelDescription | None = None,
) -> EncodedUpdate:
    """Encode arrays, which must not change as long as the update is used."""
    metadata = {key: text for part in (preparation, description) if part for key, text in part.metadata.items()}
    blocks = tuple(encode_chunks(arrays, metadata))
    size = sum(len(block) for block in blocks)
    return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=examples, report=report)


def encoded_bytes(*parts: memoryview) -> EncodedUpdate:
    """Return the body of an upload that describes itself, such as a partial sum."""
    blocks = tuple(part[at : at + BLOCK_BYTES] for part in parts for at in range(0, len(part), BLOCK_BYTES))
    size = sum(map(len, parts))
    return EncodedUpdate(blocks=blocks, size=size, digest=xxh3_of(blocks), examples=0, report=TrainingReport())


def header_of(update: EncodedUpdate) -> Header:
    """Return the header of an update, as it is sent."""
    return _parsed(bytes(update.blocks[0]), update.size)[0]


def schema_of(update: EncodedUpdate) -> TensorSchema:
    """Return the float32 and float64 tensors that an update stands for."""
    return _parsed(bytes(update.blocks[0]), update.size)[1]


@lru_cache(maxsize=4)  # a host reads thousands of updates of one model
def _parsed(head: bytes, size: int) -> tuple[Header, TensorSchema]:
    header = parse_header(head, size, narrow=DTYPES.values())
    return header, wide_schema(header.schema)


def read_range(update: EncodedUpdate) -> Read:
    """Return a function that yields the bytes of an update between two offsets."""
    begins = [0, *accumulate(map(len, update.blocks))]

    def read(begin: int, end: int) -> Iterator[memoryview]:
        for number in range(bisect_right(begins, begin) - 1, len(update.blocks)):
            if max(begin, begins[number]) >= end:
                return
            yield update.blocks[number][max(begin - begins[number], 0) : end - begins[number]]

    return read


def weighted_values(update: EncodedUpdate) -> Iterator[tuple[int, Values]]:
    """Yield the values that the aggregator would fold, as `_numerics.quantization.weighted_pieces` does."""
    header, schema = _parsed(bytes(update.blocks[0]), update.size)
    is_plain = schema is header.schema and header.placements[0].spec.dtype is DType.F32
    if is_plain and schema.elements <= PIECE:
        return iter([(0, np.frombuffer(b"".join(update.blocks[1:]), dtype="<f4"))])
    return weighted_pieces(header, read_range(update))


def arrays_of(update: EncodedUpdate, dtype: DType) -> Params:
    """Return a copy of an update's float32 or float64 tensors."""
    specs = [spec for spec in schema_of(update).tensors if spec.dtype is dtype]
    if dtype is DType.F32:
        rest = np.concatenate([np.zeros(0, np.float32), *(values.copy() for _, values in weighted_values(update))])
    else:  # they come first
        begin = len(update.blocks[0])
        rest = np.frombuffer(b"".join(read_range(update)(begin, begin + sum(at.nbytes for at in specs))), dtype.numpy)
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
    return tuple(items[last - round(step * last / max(count - 1, 1))] for step in reversed(range(count)))
