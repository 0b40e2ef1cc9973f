"""A model whose arrays are views of one vector, so that thousands of them are checked, copied and sent as one.

`PackedArrays` is an ordinary dict to all code that does not ask `as_packed`. Users get plain dicts, since libraries
such as JAX do not look into a subclass.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import repeat
from operator import is_
from typing import Any, Self

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.tensors import BLOCK_BYTES, Array, Block, TensorSchema, decode, read_header


class PackedArrays(dict[str, Array]):
    """The float32 arrays of a schema, in the order of their names. ``vector`` has all their elements."""

    __slots__ = ("_views", "schema", "vector")

    def __init__(self, schema: TensorSchema, vector: Values, views: list[Array] | None = None) -> None:
        if views is None:
            shapes, offsets = _places(schema)
            views = list(map(np.ndarray, shapes, repeat(vector.dtype), repeat(vector), offsets))  # type: ignore[arg-type]
        super().__init__(zip(schema.specs, views, strict=True))
        self.schema = schema
        self.vector = vector
        self._views = views

    @property
    def is_intact(self) -> bool:
        """True unless an array was added, removed or replaced."""
        return list(self) == list(self.schema.specs) and all(map(is_, self.values(), self._views))

    def encode_chunks(self) -> Iterator[memoryview]:
        """Write the canonical file without metadata, as `tensors.encode_chunks` does."""
        yield memoryview(self.schema.plain_header)
        data = self.vector.view(np.uint8).data.toreadonly()
        for begin in range(0, len(data), BLOCK_BYTES):
            yield data[begin : begin + BLOCK_BYTES]

    @override
    def copy(self) -> Self | dict[str, Array]:
        return type(self)(self.schema, self.vector, self._views) if self.is_intact else dict(self)

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)  # a stored state must not name this class


@lru_cache(maxsize=4)
def _places(schema: TensorSchema) -> tuple[list[tuple[int, ...]], list[int]]:
    """Return the shapes, and the offsets in bytes."""
    return [spec.shape for spec in schema.tensors], [place.begin for place in schema.placements]


def as_packed(arrays: object) -> PackedArrays | None:
    """Return arrays if their vector stands for them."""
    return arrays if isinstance(arrays, PackedArrays) and arrays.is_intact else None


def decode_packed(buffer: Block, *, halves: bool = False) -> tuple[dict[str, Array], Mapping[str, str]]:
    """Do what `tensors.decode` does. The arrays of a canonical file in float32 are packed."""
    header = read_header(buffer, halves=halves)
    if not (header.is_canonical and header.schema == header.schema.as_delta()):
        return decode(buffer, halves=halves)
    vector = np.frombuffer(memoryview(buffer).toreadonly()[header.data_begin :], "<f4")
    return PackedArrays(header.schema, vector), header.metadata
