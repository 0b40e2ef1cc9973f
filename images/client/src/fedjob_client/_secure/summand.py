"""The weighted tensors of a party's input in their own type, and any range of the integers that they stand for.

A party keeps its client's update as it is: in float32, in 16 bits, or as levels. A host keeps its sums. A *run* says
where consecutive values are in these bytes, and the *plan* lists the runs of each part of
`fedjob_protocol._privacy.masked_arrays`. The integers are those that the aggregator would make of a plain upload.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from itertools import accumulate
from typing import Final, NamedTuple

import numpy as np
from pydantic import TypeAdapter

from fedjob_client._secure.large_data import LargeData
from fedjob_client._training.encoding import EncodedUpdate, data_reader, header_of, schema_of
from fedjob_client._training.folding import clipping_of
from fedjob_protocol._numerics import quantization
from fedjob_protocol._numerics.accumulator import NumpyKernels, Sums, largest_value
from fedjob_protocol._numerics.array_types import AnyArray, Values
from fedjob_protocol._numerics.bit_planes import packed_bytes, unpacked
from fedjob_protocol._numerics.clipping import fold_scaled
from fedjob_protocol._numerics.fixed_point import SUM_BYTES, SUM_TYPE, quantized
from fedjob_protocol._numerics.grid import top_level
from fedjob_protocol._numerics.halves import difference
from fedjob_protocol._numerics.rounded_update import BLOCK, LEVELS
from fedjob_protocol._numerics.tensors import DType, half_type
from fedjob_protocol.aggregator_api import SumRule

PLANES: Final = "planes"
"""The type of levels that are packed as in `fedjob_protocol._numerics.rounded_update`."""


class Run(NamedTuple):
    """Consecutive values of one type."""

    length: int
    kind: str
    """A `DType`, NumPy's name for an integer type, or `PLANES`."""
    offset: int
    unit: float = 0.0
    """Set for levels. For a host's levels of many tensors, it is the largest unit."""
    scales: int | None = None
    """For ``Float16``: the offset of the scales."""
    base: tuple[str, int] | None = None
    """For weights in 16 bits: the type and offset of the model to subtract."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """The meaning of a summand's bytes. It is stored and tagged with them."""

    sums: tuple[Run, ...]
    levels: tuple[Run, ...] = ()
    level_bits: int = 0
    has_weighted_levels: bool = True
    """False if the grids are not shared. Levels then stand for float32 values, which get clipping and weight."""
    weight: int = 1
    scale_bits: int = 0
    clip_factor: float = 1.0

    @classmethod
    def plain(cls, size: int) -> "Plan":
        """Return the plan for so many bytes of finished sums. Releases up to 0.5.0 stored nothing else."""
        return cls(sums=(Run(size // SUM_BYTES, SUM_TYPE, 0),))

    @property
    def num_sums(self) -> int:
        """The number of values in the ring of 64 bits."""
        return sum(run.length for run in self.sums)

    @property
    def num_levels(self) -> int:
        """The number of values in the narrow ring."""
        return sum(run.length for run in self.levels)


@dataclass(kw_only=True)
class Summand:
    """Bytes with their plan. All that reads them raises `InputLostError`."""

    plan: Plan
    data: LargeData
    memory: tuple[Sums, AnyArray] | None = field(default=None, repr=False)
    """The arrays behind a host's bytes, in which its sums and levels can go on growing."""

    @classmethod
    def restored(cls, data: LargeData, encoded_plan: bytes) -> "Summand":
        """Return the summand with these bytes and this `encoded_plan`."""
        return cls(plan=_plan_codec().validate_json(encoded_plan) if encoded_plan else Plan.plain(data.size), data=data)

    @cached_property
    def encoded_plan(self) -> bytes:
        """The plan as JSON; empty for `Plan.plain`, so that such an input has the file and the tag of any release."""
        return b"" if self.plan == Plan.plain(self.data.size) else _plan_codec().dump_json(self.plan)

    def add_sums(self, out: Sums, begin: int = 0) -> None:
        """Add the integers of 64 bits from an index on."""
        for run, numbers, target in self._pieces(self.plan.sums, self._sum_ends, out, begin):
            self._fold(run, numbers, target)

    def add_levels(self, out: AnyArray, begin: int = 0) -> None:
        """Add the levels from an index on. They wrap around in the type of ``out``."""
        for _run, numbers, target in self._pieces(self.plan.levels, self._level_ends, out, begin):
            np.add(target, numbers.astype(out.dtype), out=target)

    def largest_integer(self) -> int:
        """Return the largest absolute value that this adds to a sum of the round."""
        largest = 0
        for run in (*self.plan.sums, *self.plan.levels):
            for numbers in self._blocks(run, 0, run.length):
                extremes = np.array([numbers.min(), numbers.max()])
                integers = np.zeros(2, np.int64)
                self._fold(run, extremes, integers)
                largest = max(largest, *map(abs, integers.tolist()))
        return largest

    def largest_value(self, run: Run) -> float:
        """Return a bound for the change that a run of one client's update stands for, before clipping and weight."""
        plan = self.plan
        if run.kind == PLANES:
            return top_level(plan.level_bits) * run.unit / (max(plan.weight, 1) if plan.has_weighted_levels else 1)
        return max((largest_value(NumpyKernels(), each) for each in self._blocks(run, 0, run.length)), default=0.0)

    def free(self) -> None:
        """Give up large bytes in memory."""
        self.memory = None
        self.data.free()

    @cached_property
    def _sum_ends(self) -> list[int]:
        return list(accumulate(run.length for run in self.plan.sums))

    @cached_property
    def _level_ends(self) -> list[int]:
        return list(accumulate(run.length for run in self.plan.levels))

    def _pieces(
        self, runs: Sequence[Run], ends: Sequence[int], out: AnyArray, begin: int
    ) -> Iterator[tuple[Run, AnyArray, AnyArray]]:
        """Yield the numbers from an index on, each piece with its run and its part of ``out``."""
        filled = 0
        while filled < out.size:
            index = bisect_right(ends, begin + filled)
            run = runs[index]
            first = begin + filled - (ends[index] - run.length)
            for numbers in self._blocks(run, first, min(first + out.size - filled, run.length)):
                yield run, numbers, out[filled : filled + numbers.size]
                filled += numbers.size

    def _blocks(self, run: Run, begin: int, end: int) -> Iterator[AnyArray]:
        """Yield a range of a run, as integers or as float32 values."""
        for start in range(begin - begin % BLOCK, end, BLOCK):
            first = max(start, begin)
            count = min(start + BLOCK, end) - first
            if run.kind == PLANES:
                yield self._levels(run, start)[first - start :][:count]
                continue
            numbers = self._array(run.kind, run.offset, first, count)
            if run.base is not None:
                yield difference(numbers, self._array(*run.base, first, count))
            elif run.scales is not None:
                first_scale, skipped = divmod(first, quantization.BLOCK)
                scales = self._array(DType.F32, run.scales, first_scale, quantization.num_scales(skipped + count))
                yield quantization.widened(numbers.data, DType.F16, scales, skipped)
            else:
                yield numbers

    def _array(self, kind: str, offset: int, first: int, count: int) -> AnyArray:
        dtype = DType(kind).numpy if kind in DType.__members__ else np.dtype(kind)
        begin = offset + first * dtype.itemsize
        return np.frombuffer(self.data.read(begin, begin + count * dtype.itemsize), dtype)

    def _levels(self, run: Run, start: int) -> AnyArray:
        """Return the packed block that starts at an index."""
        bits = self.plan.level_bits
        count = min(BLOCK, run.length - start)
        begin = run.offset + packed_bytes(start, bits)
        codes = unpacked(self.data.read(begin, begin + packed_bytes(count, bits)), count, bits)
        codes -= top_level(bits)
        levels = codes.view(np.int8)
        return levels if self.plan.has_weighted_levels else levels.astype(np.float32) * np.float32(run.unit)

    def _fold(self, run: Run, numbers: AnyArray, sums: Sums) -> None:
        plan = self.plan
        if numbers.dtype.kind == "i":
            sums += numbers * np.int64(quantized(run.unit, plan.scale_bits)) if run.unit else numbers
        elif plan.clip_factor < 1:
            fold_scaled(partial(self._fold_values, sums), 0, numbers, plan.clip_factor)
        else:
            self._fold_values(sums, 0, numbers)

    def _fold_values(self, sums: Sums, begin: int, values: Values) -> None:
        NumpyKernels().fold(sums[begin : begin + values.size], values, self.plan.scale_bits, self.plan.weight)


@cache
def _plan_codec() -> TypeAdapter[Plan]:
    return TypeAdapter(Plan)


def summand_of(update: EncodedUpdate, rule: SumRule) -> tuple[Summand, dict[str, Run]]:
    """Return the weighted tensors of an update without a copy, and the run of each by its name."""
    runs, blocks = _tensor_runs(update)
    grids = update.rounding.grids if update.rounding else None
    is_shared = grids is not None and grids.is_shared
    has_ring = grids is not None and grids.has_units
    plan = Plan(
        sums=_joined([run for run in runs.values() if not (has_ring and run.kind == PLANES)]),
        levels=tuple(run for run in runs.values() if has_ring and run.kind == PLANES),
        level_bits=grids.bits if grids else 0,
        has_weighted_levels=is_shared,
        weight=rule.weight(update.examples),
        scale_bits=rule.scale_bits,
        clip_factor=1.0 if is_shared else clipping_of(update, rule)[0],
    )
    return Summand(plan=plan, data=LargeData.of(blocks)), runs


def _tensor_runs(update: EncodedUpdate) -> tuple[dict[str, Run], list[memoryview]]:
    """Return the run of each weighted tensor, and the bytes: the file's data, and then the base of its weights."""
    _header_block, *blocks = update.blocks
    end = sum(map(len, blocks))
    places = {place.spec.name: place for place in header_of(update).placements}
    rounding = update.rounding
    units = (
        dict(zip(rounding.rounded, rounding.units_in(data_reader(update)).tolist(), strict=True)) if rounding else {}
    )
    levels = places[LEVELS].begin if units else 0
    scales = places[quantization.SCALES].begin if quantization.SCALES in places else 0
    runs = {}
    for spec in schema_of(update).tensors:
        if spec.dtype is not DType.F32:
            continue
        if rounding and spec in units:
            runs[spec.name] = Run(spec.elements, PLANES, levels, unit=units[spec])
            levels += packed_bytes(spec.elements, rounding.grids.bits)
            continue
        place = places[spec.name]
        run = Run(spec.elements, place.spec.dtype.value, place.begin)
        if place.spec.dtype is not DType.F32 and update.base is not None:
            base = np.ascontiguousarray(update.base[spec.name]).reshape(-1)
            run = run._replace(base=((half_type(base) or DType.F32).value, end))
            blocks.append(base.view(np.uint8).data)
            end += base.nbytes
        elif place.spec.dtype is not DType.F32:
            run = run._replace(scales=scales)
            scales += DType.F32.bytes * quantization.num_scales(spec.elements)
        runs[spec.name] = run
    return runs, blocks


def _joined(runs: Sequence[Run]) -> tuple[Run, ...]:
    """Join neighbours in float32, so that many small tensors cost no more than a large one."""
    joined: list[Run] = []
    for run in runs:
        last = joined[-1] if joined else None
        if last and last.kind == run.kind == DType.F32 and run.offset == last.offset + DType.F32.bytes * last.length:
            joined[-1] = last._replace(length=last.length + run.length)
        else:
            joined.append(run)
    return tuple(joined)
