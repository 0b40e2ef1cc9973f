"""Commit a rounded step in place of the strategy's next model, and hold back the rest; see `_numerics.rounded_step`.

The rest of each tensor is an array of the checkpoint's state, which the algorithm does not see. Like the model, all is
computed when it is read. Reading the rest first, as a commit does, asks the strategy only once for each value.
"""

from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, cast

import numpy as np

from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._numerics.rounded_step import BLOCK, StepBlock, rounded_block, step_schema, stepped
from fedjob_protocol._numerics.rounded_update import LEVELS, UNITS
from fedjob_protocol._numerics.tensors import Array, DType, TensorSchema, TensorSpec
from fedjob_protocol._steps.lazy_arrays import Tensors, narrowed

REST_PREFIX: Final = "fedjob.rest/"


def without_rests(arrays: Tensors) -> Tensors:
    """Return the algorithm's own arrays."""
    specs = [spec for spec in arrays.schema.tensors if not spec.name.startswith(REST_PREFIX)]
    return arrays if len(specs) == len(arrays) else Tensors(TensorSchema.of(specs), arrays.read)


def _from_blocks(block_at: Callable[[str, int], Array], name: str, begin: int, count: int) -> Array:
    """Return any range of a tensor whose values are computed in whole blocks."""
    first = begin - begin % BLOCK
    parts = [block_at(name, at) for at in range(first, begin + count, BLOCK)]
    values = parts[0] if len(parts) == 1 else cast("Array", np.concatenate(parts))
    return values[begin - first : begin - first + count]


class RoundedStep:
    """The step from ``base`` towards the model ``target``. ``stored`` has the arrays of the base's state."""

    def __init__(self, base: Tensors, target: Tensors, stored: Tensors, grids: Grids, halves: Halves) -> None:
        self.schema = step_schema(target.schema, grids.units, grids.bits)
        """The tensors of its file."""
        self._base = base
        self._target = target
        self._stored = stored
        self._grids = grids
        self._halves = halves
        self._blocks: dict[str, dict[int, StepBlock]] = {name: {} for name in grids.units}
        """By tensor, and by the index of their first value."""
        self._whole: dict[str, Array] = {}

    def model(self) -> Tensors:
        """Return the model to commit."""

        def read(name: str, begin: int, count: int) -> Array:
            if name not in self._blocks:
                return self._whole_tensor(name)[begin : begin + count]
            return _from_blocks(self._next_values, name, begin, count)

        return Tensors(self._target.schema, read, BLOCK)

    def with_rests(self, arrays: Tensors) -> Tensors:
        """Return the algorithm's next arrays, and the rests."""
        specs = [self._target.specs[name] for name in self._blocks]
        rests = [TensorSpec(name=REST_PREFIX + spec.name, dtype=DType.F32, shape=spec.shape) for spec in specs]
        rest_of = lru_cache(maxsize=1)(self._round)  # a reader's blocks may end within ours

        def read(name: str, begin: int, count: int) -> Array:
            if name in arrays:
                return arrays.read(name, begin, count)
            return _from_blocks(rest_of, name.removeprefix(REST_PREFIX), begin, count)

        return Tensors(TensorSchema.of([*arrays.schema.tensors, *rests]), read, BLOCK)

    def data(self) -> Iterator[memoryview]:
        """Yield the data of its file, once the model has been read."""
        blocks = [block for by_begin in self._blocks.values() for _, block in sorted(by_begin.items())]
        for place in self.schema.placements:
            if place.spec.name == UNITS:
                yield from (block.units.view(np.uint8).data for block in blocks)
            elif place.spec.name == LEVELS:
                yield from (block.levels for block in blocks)
            else:
                yield self._whole_tensor(place.spec.name).view(np.uint8).data

    def _whole_tensor(self, name: str) -> Array:
        """Return the next values of a tensor that is not rounded. A robust strategy must compute them only once."""
        if name not in self._whole:
            self._whole[name] = self._wanted(name, 0, self._target.specs[name].elements)
        return self._whole[name]

    def _wanted(self, name: str, begin: int, count: int) -> Array:
        size = self._target.block_elements
        end = begin + count
        parts = [self._target.read(name, at, min(size, end - at)) for at in range(begin, end, size)]
        return np.concatenate([np.zeros(0, self._target.specs[name].dtype.numpy), *parts])

    def _round(self, name: str, begin: int) -> Array:
        """Round the step of one block, and return its rest."""
        base = self._base_values(name, begin)
        with np.errstate(over="ignore"):  # `narrowed` refuses what is not finite
            change = self._wanted(name, begin, base.size) - base
            if REST_PREFIX + name in self._stored:
                change += self._stored.read(REST_PREFIX + name, begin, base.size)
            spec = self._target.specs[name]
            self._blocks[name][begin] = rounded_block(cast("Values", narrowed(spec, change)), self._grids.bits)
            change -= self._stepped(name, begin, base) - base
        return narrowed(spec, change)

    def _next_values(self, name: str, begin: int) -> Values:
        if begin not in self._blocks[name]:
            self._round(name, begin)
        return self._stepped(name, begin, self._base_values(name, begin))

    def _base_values(self, name: str, begin: int) -> Array:
        return self._base.read(name, begin, min(BLOCK, self._base.specs[name].elements - begin))

    def _stepped(self, name: str, begin: int, base: Array) -> Values:
        half = DType(self._halves[name]) if name in self._halves else None
        return stepped(base, self._blocks[name][begin], self._grids.bits, half)
