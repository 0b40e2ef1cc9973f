"""The rounded step from one model of a job to the next, which is all that a client downloads.

With an integer ``updateType``, the aggregator adds the strategy's change to the *rest* that it has held back, rounds
the sum to the nearest level of a grid, commits the model plus that step, and holds back the new rest. For example, with
the unit 0.5, the changes 0.2 and 0.2 give the steps 0 and 0.5, and leave the rest -0.1.

Each `GROUP` of values has a unit of its own. A half, which clients hold in 16 bits, is rounded to its type after each
step, and the rest takes that error too. So `stepped` gives aggregator and clients the same bits.

The file is safetensors. It has the next values of the tensors that are not rounded, `UNITS` and `LEVELS` for the others
in the order of their names, and `StepHeader` in its metadata.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import numpy as np
from pydantic import Field

from fedjob_protocol._numerics.array_types import AnyArray, Values
from fedjob_protocol._numerics.bit_planes import packed, packed_bytes, unpacked
from fedjob_protocol._numerics.grid import top_level
from fedjob_protocol._numerics.halves import halve, widened
from fedjob_protocol._numerics.rounded_update import LEVELS, UNITS
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
from fedjob_protocol.wire import Message, RoundNumber, Sha256Digest, Xxh3Digest

STEP_KEY: Final = "fedjob.step"
BLOCK: Final = 1 << 17
"""Values that are packed at a time."""
GROUP: Final = 1 << 12
REACH: Final[Mapping[int, float]] = {2: 0.8, 4: 2.5, 8: 16.0}
"""By bits: a grid ends at this multiple of sqrt(sum of x^4 / sum of x^2). Larger values take several steps."""
_SMALLEST_UNIT: Final = np.float32(2.0**-100)
"""With at least this unit, no step is a subnormal float, which some processes would flush to zero."""


class StepHeader(Message):
    """The two ends of a step."""

    base_round: RoundNumber
    base: Sha256Digest
    digest: Sha256Digest
    checksum: Xxh3Digest | None
    """Of the next checkpoint's file, if that is large."""
    metadata: dict[str, str]
    """Of the next checkpoint. They have its `Grids`, which name the rounded tensors."""
    halves: str = Field(pattern=r"^[-BF]*$")
    """A letter for each tensor of the model by name: B for ``BF16``, F for ``F16``, or a dash."""


_LETTERS: Final = {DType.BF16.value: "B", DType.F16.value: "F"}


def halves_as_letters(model: TensorSchema, halves: Mapping[str, str]) -> str:
    """Write `StepHeader.halves`."""
    return "".join(_LETTERS[halves[spec.name]] if spec.name in halves else "-" for spec in model.tensors)


def halves_in(model: TensorSchema, letters: str) -> dict[str, str]:
    """Read `StepHeader.halves`. Raises `ValueError` if it is of another model."""
    types = {letter: dtype for dtype, letter in _LETTERS.items()}
    return {spec.name: types[letter] for spec, letter in zip(model.tensors, letters, strict=True) if letter in types}


@dataclass(frozen=True, slots=True)
class StepBlock:
    """The step of up to `BLOCK` consecutive values of a tensor."""

    units: Values
    levels: memoryview


def rounded_block(change: Values, bits: int) -> StepBlock:
    """Round finite values to the nearest levels."""
    top = top_level(bits)
    groups = _grouped(change)
    largest = np.maximum(np.maximum(groups.max(axis=1), -groups.min(axis=1)), _SMALLEST_UNIT)
    scaled = groups * (1 / largest)[:, None]  # at most 1, so that float32 holds their powers
    powers = np.square(scaled)
    squares = np.maximum(np.einsum("ij->i", powers), 1)
    fourths = np.maximum(np.einsum("ij,ij->i", powers, powers), 1)
    ratios = fourths / squares  # 1 if all values that are not zero have one size, which the grid then meets exactly
    ends = np.clip(np.float32(REACH[bits]) * np.sqrt(ratios), ratios, 1)
    scaled *= (top / ends)[:, None]
    np.clip(np.rint(scaled, out=scaled), -top, top, out=scaled)
    codes = scaled.reshape(-1)[: change.size].astype(np.int8).view(np.uint8)
    codes += top
    return StepBlock(units=largest * ends / np.float32(top), levels=packed(codes, bits).data)


def stepped(base: AnyArray, block: StepBlock, bits: int, half: DType | None) -> Values:
    """Return the next values in float32. ``half`` is the tensor's type in 16 bits, which ``base`` may have too."""
    codes = unpacked(block.levels, base.size, bits)
    codes -= top_level(bits)
    steps = _grouped(codes.view(np.int8).astype(np.float32))
    steps *= block.units[:, None]
    values = steps.reshape(-1)[: base.size]
    if half is None:
        values += base
        return values
    values += widened(base if base.dtype == half.numpy else _in_type(base, half))
    return widened(_in_type(values, half))


def _in_type(values: Values, half: DType) -> AnyArray:
    rounded = np.empty(values.size, half.numpy)
    halve(values, rounded)
    return rounded


def _grouped(values: Values) -> Values:
    """Return values as the rows of their groups; the last is filled with zeros."""
    padding = -values.size % GROUP
    return (np.pad(values, (0, padding)) if padding else values).reshape(-1, GROUP)


def block_sizes(spec: TensorSpec) -> Iterator[int]:
    """Yield the number of values in each block of a tensor."""
    return (min(BLOCK, spec.elements - begin) for begin in range(0, spec.elements, BLOCK))


def step_schema(model: TensorSchema, rounded: Mapping[str, object], bits: int) -> TensorSchema:
    """Return the tensors of the file of a step."""
    specs = [spec for spec in model.tensors if spec.name in rounded]
    units = TensorSpec(name=UNITS, dtype=DType.F32, shape=(sum(-(-spec.elements // GROUP) for spec in specs),))
    levels = TensorSpec(name=LEVELS, dtype=DType.I8, shape=(sum(packed_bytes(spec.elements, bits) for spec in specs),))
    return TensorSchema.of([units, levels, *(spec for spec in model.tensors if spec.name not in rounded)])


class StepReader:
    """Hands out the blocks of a file's `UNITS` and `LEVELS` in their order."""

    def __init__(self, tensors: Mapping[str, AnyArray], bits: int) -> None:
        self._units = tensors[UNITS]
        self._levels = tensors[LEVELS].view(np.uint8).data
        self._bits = bits

    def take(self, count: int) -> StepBlock:
        """Return the next block, which has so many values."""
        groups = -(-count // GROUP)
        size = packed_bytes(count, self._bits)
        block = StepBlock(units=self._units[:groups], levels=self._levels[:size])
        self._units = self._units[groups:]
        self._levels = self._levels[size:]
        return block
