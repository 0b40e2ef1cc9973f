"""Arrays that are read or computed piece by piece, so that a large model is never in memory as a whole.

`Tensors` looks like a dict of arrays to an algorithm, but holds only their shapes and a function that returns a range
of elements. That function may read a checkpoint, divide sums, or apply a strategy. A *flat* index counts through all
arrays in the order of their names: if ``a`` has 6 elements, the flat index 7 is element 1 of ``b``.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property
from itertools import accumulate
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.tensors import Array, TensorSchema, TensorSpec
from fedjob_protocol.algorithms._interface import AlgorithmError

BLOCK_ELEMENTS: Final = 1 << 17
"""Elements that are computed at a time: 1 MiB of float64."""


def flat_begins(schema: TensorSchema) -> dict[str, int]:
    """Return the index of the first element of each tensor, counted over all tensors in order of their names."""
    begins = accumulate((spec.elements for spec in schema.tensors), initial=0)
    return {spec.name: begin for spec, begin in zip(schema.tensors, begins, strict=False)}


class Tensors(Mapping[str, Floats]):
    """Arrays by name. ``read`` takes a name, the index of an element in that array, and a number of elements."""

    def __init__(
        self, schema: TensorSchema, read: Callable[[str, int, int], Array], block_elements: int = BLOCK_ELEMENTS
    ) -> None:
        self.schema = schema
        self.read = read
        self.block_elements = block_elements
        self.specs = {spec.name: spec for spec in schema.tensors}

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> "Tensors":
        """Wrap arrays in memory. Those that are not float32 are stored as float64."""
        if isinstance(values, Tensors):
            return values
        arrays = {name: as_floats(value, f"the array {name!r}") for name, value in values.items()}

        def read(name: str, begin: int, count: int) -> Array:
            return arrays[name].reshape(-1)[begin : begin + count]

        return cls(TensorSchema.of_arrays(arrays), read)

    @cached_property
    def begins(self) -> dict[str, int]:
        """The flat index of each array's first element."""
        return flat_begins(self.schema)

    def flat(self, begin: int, count: int) -> Floats:
        """Return some elements, counted over all arrays."""
        specs = self.schema.tensors
        end = begin + count
        parts = []
        # Start with the array that has the element `begin`.
        position = bisect_right(specs, begin, key=lambda spec: self.begins[spec.name]) - 1
        while begin < end:
            spec = specs[position]
            position += 1
            offset = begin - self.begins[spec.name]
            size = min(spec.elements - offset, end - begin)
            if size:
                parts.append(self.read(spec.name, offset, size))
                begin += size
        return np.asarray(parts[0] if len(parts) == 1 else np.concatenate(parts), dtype=np.float64)

    def blocks(self, name: str) -> Iterator[Array]:
        """Yield the elements of one array."""
        size = self.specs[name].elements
        for begin in range(0, size, self.block_elements):
            yield self.read(name, begin, min(self.block_elements, size - begin))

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


def as_floats(value: Any, what: str) -> Array:
    """Return real numbers as an array of float32 if they are that, otherwise of float64."""
    array = np.asarray(value, order="C")
    if array.dtype.kind not in "biuf":  # boolean, signed, unsigned, float
        raise AlgorithmError(f"{what} is a {type(value).__name__} of {array.dtype}; give real numbers")
    return array if array.dtype == np.float32 else array.astype(np.float64, copy=False)


def narrowed(spec: TensorSpec, wide: Array) -> Array:
    """Round values to the type of their tensor; raise `AlgorithmError` if one is not finite in that type."""
    with np.errstate(over="ignore"):  # checked below
        result: Array = wide.astype(spec.dtype.numpy)
    if not np.isfinite(result).all():
        raise AlgorithmError(f"the next value of {spec.name!r} is not finite in {spec.dtype}")
    return result
