"""The file of an update that is rounded to `grid`s, and its terms in the sums of a round.

The file is safetensors. Tensors that are not rounded are in it as they are. The others are in three tensors, in the
order of their names:

- `UNITS` has the unit of each.
- `SPREADS` has a row with each one's `Spread`, if the grids are shared.
- `LEVELS` has each level plus the top level, so that none is negative, in `bit_planes` of `BLOCK` values.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np
import numpy.typing as npt

from fedjob_protocol._numerics.accumulator import Accumulator, Kernels
from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._numerics.bit_planes import packed_bytes, unpacked
from fedjob_protocol._numerics.fixed_point import quantized
from fedjob_protocol._numerics.grid import Grids, Spread, top_level
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec

UNITS: Final = "__units__"
SPREADS: Final = "__spreads__"
LEVELS: Final = "__levels__"
BLOCK: Final = 1 << 16
"""Values that are rounded and packed at a time, so that NumPy's temporaries stay in the cache."""

ReadData = Callable[[int, int], Iterable[memoryview]]
"""Yields the bytes of a file between two offsets in its data section."""


def spreads_spec(grids: Grids | None) -> tuple[TensorSpec, ...]:
    """Return the tensor that rounding adds to the exact sums of a round, if any."""
    if grids is None or not grids.is_shared or not grids.units:
        return ()
    return (TensorSpec(name=SPREADS, dtype=DType.F64, shape=(len(grids.units), len(Spread._fields))),)


@dataclass(frozen=True, slots=True, kw_only=True)
class Block:
    """Consecutive values of one float32 tensor of the answer, as they are in the file."""

    begin: int
    """The index of the first, counted over all float32 tensors in the order of their names."""
    values: Values | npt.NDArray[np.int8]
    unit: float | None
    """Set if the values are levels."""


@dataclass(frozen=True, kw_only=True)
class Rounding:
    """The form of the uploads of one round."""

    grids: Grids
    answer: TensorSchema
    """The tensors that an upload stands for, with `spreads_spec`."""
    has_channels: bool = False
    """True if the model's tensors are called ``CHANNEL/TENSOR`` in the answer."""

    @cached_property
    def rounded(self) -> dict[TensorSpec, float]:
        """The tensors of the answer that are rounded, each with its unit in `grids`."""
        units = {}
        for spec in self.answer.tensors:
            name = spec.name.partition("/")[2] if self.has_channels else spec.name
            if spec.dtype is DType.F32 and name in self.grids.units:
                units[spec] = self.grids.units[name]
        return units

    @cached_property
    def upload(self) -> TensorSchema:
        """The tensors of the file."""
        whole = (spec for spec in self.answer.tensors if spec not in self.rounded)
        units = TensorSpec(name=UNITS, dtype=DType.F64, shape=(len(self.rounded),))
        size = sum(packed_bytes(spec.elements, self.grids.bits) for spec in self.rounded)
        return TensorSchema.of([*whole, units, TensorSpec(name=LEVELS, dtype=DType.I8, shape=(size,))])

    @cached_property
    def offsets(self) -> dict[str, int]:
        """The offset of each tensor of the file in its data section."""
        return {place.spec.name: place.begin for place in self.upload.placements}

    def units_in(self, read: ReadData) -> Floats:
        """Return the units that a file states."""
        return np.frombuffer(_bytes(read, self.offsets[UNITS], 8 * len(self.rounded)), "<f8")

    def blocks(self, read: ReadData) -> Iterator[Block]:
        """Yield all float32 tensors of the answer from a valid file."""
        bits = self.grids.bits
        units = iter(self.units_in(read).tolist())
        position = self.offsets[LEVELS]
        begin = 0
        for spec in self.answer.tensors:
            if spec.dtype is not DType.F32:
                continue
            unit = next(units) if spec in self.rounded else None
            for element in range(0, spec.elements, BLOCK):
                count = min(BLOCK, spec.elements - element)
                if unit is None:
                    data = _bytes(read, self.offsets[spec.name] + 4 * element, 4 * count)
                    yield Block(begin=begin, values=np.frombuffer(data, "<f4"), unit=None)
                else:
                    size = packed_bytes(count, bits)
                    codes = unpacked(_bytes(read, position, size), count, bits)
                    codes -= top_level(bits)
                    yield Block(begin=begin, values=codes.view(np.int8), unit=unit)
                    position += size
                begin += count

    def values(self, read: ReadData, weight: int) -> Iterator[Values]:
        """Yield the update that a file stands for. ``weight`` is its client's."""
        divisor = max(weight, 1) if self.grids.is_shared else 1
        for block in self.blocks(read):
            values = block.values.astype(np.float32, copy=False)
            yield values if block.unit is None else values * np.float32(block.unit / divisor)

    def fold(
        self, sums: Accumulator, kernels: Kernels, read: ReadData, *, weight: int, scale_bits: int, limit: float
    ) -> None:
        """Add a file with shared grids to the sums. Its levels include the weight already."""
        assert self.grids.is_shared
        for block in self.blocks(read) if weight else ():
            values = block.values.astype(np.float32, copy=False)
            if block.unit is None:
                sums.fold(kernels, block.begin, values, scale_bits=scale_bits, weight=weight, limit=limit)
            else:
                sums.fold(kernels, block.begin, values, scale_bits=0, weight=quantized(block.unit, scale_bits))


def _bytes(read: ReadData, begin: int, size: int) -> bytes:
    return b"".join(map(bytes, read(begin, begin + size)))
