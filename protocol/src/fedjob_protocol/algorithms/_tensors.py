"""Arrays that are read or computed piece by piece, so that a large model is never in memory as a whole.

`Tensors` looks like a dict of arrays to an algorithm, but holds only their shapes and a function that returns a range
of elements. That function may read a checkpoint, divide sums, or apply a strategy.

A range may go on into the next arrays, in the order of their names: if ``a`` has 6 elements, the 4 elements from
element 5 of ``a`` on end with element 2 of ``b``. So thousands of small arrays cost as much as a large one.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, cast

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.packed_arrays import as_packed
from fedjob_protocol._numerics.tensors import Array, TensorSchema, TensorSpec
from fedjob_protocol.algorithms._interface import AlgorithmError

BLOCK_ELEMENTS: Final = 1 << 17
"""Elements that are computed at a time: 1 MiB of float64."""


class Tensors(Mapping[str, Floats]):
    """Arrays by name.

    Args:
        schema: Their names, types and shapes.
        read: Takes a name, the index of an element in that array, and a number of elements.
        block_elements: Number of elements to read at a time.
        apart: The arrays that ``read`` needs on their own; by default all. For the others, it also gets ranges that go
            on into neighbours of the same type.
    """

    def __init__(
        self,
        schema: TensorSchema,
        read: Callable[[str, int, int], Array],
        block_elements: int = BLOCK_ELEMENTS,
        *,
        apart: Iterable[str] | None = None,
    ) -> None:
        self.schema = schema
        self.block_elements = block_elements
        self.specs = schema.specs
        self.begins = schema.begins
        self._read = read
        self._cuts = schema.bounds if apart is None else _cuts(schema, apart)

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> "Tensors":
        """Wrap arrays in memory. Those that are not float32 are stored as float64."""
        if isinstance(values, Tensors):
            return values
        if packed := as_packed(values):
            begins = packed.schema.begins
            return cls(
                packed.schema, lambda name, begin, count: packed.vector[begins[name] + begin :][:count], apart=()
            )
        arrays = {name: as_floats(value, f"the array {name!r}") for name, value in values.items()}

        def read(name: str, begin: int, count: int) -> Array:
            return arrays[name].reshape(-1)[begin : begin + count]

        return cls(TensorSchema.of_arrays(arrays), read)

    def plus(self, values: Mapping[str, Any]) -> "Tensors":
        """Return these arrays and further ones, which replace those of the same name."""
        further = Tensors.of(values)

        def read(name: str, begin: int, count: int) -> Array:
            source = further if name in further else self
            return source.read(name, begin, count)

        schema = TensorSchema.of({**self.specs, **further.specs}.values())
        return Tensors(schema, read, self.block_elements, apart=further)

    def read(self, name: str, begin: int, count: int) -> Array:
        """Return some elements, from one of the array ``name`` on."""
        position = self.begins[name] + begin
        end = position + count
        parts = []
        while position < end:
            first = self.schema.at(position).name
            cut = min(self._cuts[bisect_right(self._cuts, position)], end)
            parts.append(self._read(first, position - self.begins[first], cut - position))
            position = cut
        if not parts:
            return np.zeros(0, self.specs[name].dtype.numpy)
        return parts[0] if len(parts) == 1 else cast("Array", np.concatenate(parts))

    def flat(self, begin: int, count: int) -> Floats:
        """Return some elements, counted over all arrays."""
        return np.asarray(self.read(self.schema.tensors[0].name, begin, count), dtype=np.float64)

    def blocks(self, name: str) -> Iterator[Array]:
        """Yield the elements of one array."""
        return self._blocks(self.specs[name])

    def all_blocks(self) -> Iterator[Array]:
        """Yield the elements of all arrays in the order of `TensorSchema.placements`. No block mixes types."""
        for run in self.schema.runs:
            yield from self._blocks(run)

    def _blocks(self, spec: TensorSpec) -> Iterator[Array]:
        size = spec.elements
        for begin in range(0, size, self.block_elements):
            yield self.read(spec.name, begin, min(self.block_elements, size - begin))

    @override
    def __getitem__(self, name: str) -> Floats:
        empty = np.zeros(0)  # makes the result float64, and serves an array that has no blocks
        whole = np.concatenate([empty, *self.blocks(name)]).reshape(self.specs[name].shape)
        whole.flags.writeable = False  # it is a copy, so a change in place would be lost
        return whole

    @override
    def __contains__(self, name: object) -> bool:
        return name in self.specs

    @override
    def __iter__(self) -> Iterator[str]:
        return iter(self.specs)

    @override
    def __len__(self) -> int:
        return len(self.specs)


def _cuts(schema: TensorSchema, apart: Iterable[str]) -> Sequence[int]:
    """Return the flat indices that no range crosses: where the type changes, and around the arrays ``apart``."""
    cuts = set()
    for spec in (*schema.runs, *(schema.specs[name] for name in apart if name in schema.specs)):
        begin = schema.begins[spec.name]
        cuts |= {begin, begin + spec.elements}
    return sorted(cuts)


def as_floats(value: Any, what: str) -> Array:
    """Return real numbers as an array of float32 if they are that, otherwise of float64."""
    array = np.asarray(value, order="C")
    if array.dtype.kind not in "biuf":  # boolean, signed, unsigned, float
        raise AlgorithmError(f"{what} is a {type(value).__name__} of {array.dtype}; give real numbers")
    return array if array.dtype == np.float32 else array.astype(np.float64, copy=False)
