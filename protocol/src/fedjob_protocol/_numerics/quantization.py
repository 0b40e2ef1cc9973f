"""Updates in ``Float16``: rounding, the file, and reading it as float32.

The file is safetensors. A *narrow* tensor is ``F16`` instead of ``F32``. The ``F32`` tensor `SCALES` has one *scale*, a
power of two, for each `BLOCK` values of each narrow tensor, in the order of their names. A value stands for its product
with its scale in float32. Only the client rounds, and every program that adds updates adds these products. So single
uploads, partial sums and masked sums give the same model.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.tensors import DType, Header, TensorSchema, TensorSpec

SCALES: Final = "__scales__"
BLOCK: Final = 512
"""Values that share a factor."""
PIECE: Final = 1 << 18
"""Values that are converted at a time. It is a multiple of the pieces in which `_numerics.clipping` sums."""
_SMALLEST_SCALE: Final = np.float32(2.0**-100)
"""With at least this factor, no product is a subnormal float, which some processes would flush to zero."""

Read: TypeAlias = Callable[[int, int], Iterable[memoryview]]
"""Yields the bytes of a file between two offsets, in blocks of whole values."""
Subtract: TypeAlias = Callable[[str, int, npt.NDArray[Any]], Values]
"""Returns the update that some weights in 16 bits stand for, given their tensor and the index of the first."""


def is_narrow(spec: TensorSpec) -> bool:
    """Return whether a tensor needs factors."""
    return spec.dtype.bytes < DType.F32.bytes


def scales_spec(specs: Iterable[TensorSpec]) -> TensorSpec:
    """Return the tensor with the factors of some tensors."""
    num_factors = sum(num_scales(spec.elements) for spec in specs if is_narrow(spec))
    return TensorSpec(name=SCALES, dtype=DType.F32, shape=(num_factors,))


def num_scales(count: int) -> int:
    """Return the number of scales for so many values."""
    return -(-count // BLOCK)  # rounded up


def rounded(values: Values) -> tuple[npt.NDArray[np.float16], Values]:
    """Return the narrow values, and the factor of each block. A block with NaN or infinity gets such a factor."""
    padding = -values.size % BLOCK
    padded = np.pad(values, (0, padding)) if padding else values
    blocks = padded.reshape(-1, BLOCK)
    largest = np.maximum(blocks.max(axis=1), -blocks.min(axis=1))
    with np.errstate(all="ignore"):
        # Dividing by a power of two loses no bit. This one takes the largest value just below 2^15, which fits F16.
        _, exponents = np.frexp(largest)
        powers_of_two = np.ldexp(np.ones_like(largest), exponents - 15)
        scales = np.maximum(np.where(np.isfinite(largest), powers_of_two, largest), _SMALLEST_SCALE)
        scaled = blocks / scales[:, None]
        return scaled.reshape(-1)[: values.size].astype("<f2"), scales


def wide_schema(schema: TensorSchema) -> TensorSchema:
    """Return the tensors that an upload stands for; refuse one without the right number of factors."""
    if not any(map(is_narrow, schema.tensors)):
        return schema
    scales = scales_spec(schema.tensors)
    if scales not in schema.tensors:
        detail = f"F16 tensors need the F32 tensor {SCALES}, here of shape {list(scales.shape)}"
        raise Refusal(ErrorCode.MALFORMED_WEIGHTS, detail)
    specs = (spec for spec in schema.tensors if spec != scales)
    return TensorSchema.of(replace(spec, dtype=DType.F32) if is_narrow(spec) else spec for spec in specs)


def scales_by_tensor(schema: TensorSchema, data: bytes | bytearray) -> dict[str, Values]:
    """Divide the data of `SCALES` among the narrow tensors."""
    factors = np.frombuffer(data, dtype="<f4")
    scales = {}
    begin = 0
    for spec in filter(is_narrow, schema.tensors):
        end = begin + num_scales(spec.elements)
        scales[spec.name] = factors[begin:end]
        begin = end
    return scales


def widened(data: memoryview, dtype: DType, scales: Values, begin: int) -> Values:
    """Return consecutive values of a narrow tensor, from its element ``begin`` on. They may not be finite."""
    narrow = np.frombuffer(data, dtype=dtype.numpy)
    first_block, offset = divmod(begin, BLOCK)
    num_blocks = num_scales(offset + narrow.size)
    blocks = np.zeros((num_blocks, BLOCK), np.float32)
    values = blocks.reshape(-1)[offset : offset + narrow.size]  # a view, so scaling the blocks scales the values
    with np.errstate(all="ignore"):
        values[:] = narrow
        blocks *= scales[first_block : first_block + num_blocks, None]
    return values


def weighted_pieces(header: Header, read: Read, subtract: Subtract | None = None) -> Iterator[tuple[int, Values]]:
    """Yield the values of a valid upload that get the client's weight: all tensors but the float64 ones, by name.

    An upload of weights, as in `_numerics.halves`, needs ``subtract``.
    """
    return in_pieces(_weighted_values(header, read, subtract), header.schema.elements)


def in_pieces(parts: Iterable[Values], most: int) -> Iterator[tuple[int, Values]]:
    """Yield at most so many values in pieces, each with the index of its first element, and valid until the next one.

    All but the last have `PIECE` values whatever the tensors are, so that an update's norm has the same bits wherever
    it is computed.
    """
    piece = np.empty(min(PIECE, most), np.float32)
    begin = 0
    filled = 0
    for values in parts:
        rest = values
        while rest.size:
            count = min(rest.size, piece.size - filled)
            piece[filled : filled + count] = rest[:count]
            rest = rest[count:]
            filled += count
            if filled == piece.size:
                yield begin, piece
                begin += filled
                filled = 0
    if filled:
        yield begin, piece[:filled]


def _weighted_values(header: Header, read: Read, subtract: Subtract | None) -> Iterator[Values]:
    """Yield the values of all tensors but the float64 ones and `SCALES`, as float32, in pieces of any length."""
    data_begin = header.data_begin
    places = {place.spec.name: (data_begin + place.begin, data_begin + place.end) for place in header.placements}
    scales = {}
    if subtract is None and any(map(is_narrow, header.schema.tensors)):
        scale_blocks = read(*places.pop(SCALES))
        scales = scales_by_tensor(header.schema, b"".join(map(bytes, scale_blocks)))
    for spec in header.schema.tensors:
        if spec.dtype is DType.F64 or spec.name not in places:
            continue
        begin = 0
        piece_bytes = PIECE * spec.dtype.bytes
        for block in read(*places[spec.name]):
            for offset in range(0, len(block), piece_bytes):
                data = block[offset : offset + piece_bytes]
                if spec.dtype is DType.F32:
                    yield np.frombuffer(data, "<f4")
                elif subtract is not None:
                    yield subtract(spec.name, begin, np.frombuffer(data, spec.dtype.numpy))
                else:
                    yield widened(data, spec.dtype, scales[spec.name], begin)
                begin += len(data) // spec.dtype.bytes
