"""Verify an update or an initial model while it arrives: its digest, its tensors and its values.

A *delta* is an update: the difference to the global model.
"""

import math
from collections.abc import Collection
from typing import Final, Protocol, TypeAlias, TypeVar

import numpy as np
import numpy.typing as npt

from fedjob_aggregator._aggregation.elements import Base
from fedjob_aggregator._uploads.quantized import NarrowCheck, WideCheck
from fedjob_aggregator._uploads.rounded import RoundedCheck
from fedjob_aggregator._uploads.sums import check_digest
from fedjob_aggregator._uploads.weights import WeightsCheck
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._numerics import sums
from fedjob_protocol._numerics.accumulator import Kernels, largest_value
from fedjob_protocol._numerics.fixed_point import LARGEST, MAX_LARGE
from fedjob_protocol._numerics.tensor_description import DESCRIPTION_KEY, description_of
from fedjob_protocol._numerics.tensors import (
    ALIGNMENT,
    HALVES_KEY,
    LENGTH_BYTES,
    MAX_HEADER_BYTES,
    Digest,
    DType,
    Header,
    TensorSchema,
    compare_schema,
    header_bytes,
    header_end,
    parse_header,
)
from fedjob_protocol._tables.preparation import PREPARATION_KEY, preparation_of

PIECE_BYTES: Final = 512 << 10
"""Size of the pieces that are hashed and then scanned: small enough to stay in the CPU's cache."""
HEADER_SLACK_BYTES: Final = 64 << 10
"""Room in the header of an update for padding, metadata and spaces."""


def max_header_bytes(delta: TensorSchema) -> int:
    """Return the longest accepted header of an update: twice the canonical one, and some room."""
    return 2 * len(header_bytes(delta)) + HEADER_SLACK_BYTES


class DeltaCheck:
    """Requires the model's tensors in float32, with absolute values up to `LARGEST`.

    Values above ``max_summable`` could overflow the 64-bit sums. Up to `MAX_LARGE` of them are added separately.
    """

    def __init__(self, delta: TensorSchema, kernels: Kernels, max_summable: float) -> None:
        self.max_header_bytes = max_header_bytes(delta)
        self._expected = delta
        self._kernels = kernels
        self._max_summable = max_summable
        self.accepted = min(max_summable, float(np.finfo(np.float32).max))
        """Values up to this size need no further look."""
        self._num_large = 0
        self.limit = math.inf
        """Largest absolute value that fits into the 64-bit sums; infinity while all values do."""

    def header(self, header: Header) -> None:
        """Refuse unexpected tensors."""
        compare_schema(self._expected, header.schema)

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""
        values = np.frombuffer(data, dtype="<f4")
        largest = largest_value(self._kernels, values)
        if largest == math.inf:
            element = int(np.flatnonzero(~np.isfinite(values))[0])
            raise _non_finite(header, begin + 4 * element, values[element])
        if largest > self._max_summable:
            self._count_large(header, begin, np.abs(values))

    def _count_large(self, header: Header, begin: int, sizes: npt.NDArray[np.float32]) -> None:
        self.limit = self._max_summable
        self._num_large += int(np.count_nonzero(sizes > self._max_summable))
        element = int(sizes.argmax())
        if sizes[element] > LARGEST or self._num_large > MAX_LARGE:
            name, index = _where(header, begin + 4 * element)
            raise Refusal(
                ErrorCode.VALUE_OUT_OF_RANGE,
                f"tensor {name} has the absolute value {sizes[element]:.4g} at {index}, and {self._num_large} values "
                f"are larger than {self._max_summable:.4g}: use a smaller learning rate, or scale the features",
            )


class InitialCheck:
    """Requires at least one value, and only finite ones."""

    max_header_bytes = MAX_HEADER_BYTES
    limit = math.inf

    def header(self, header: Header) -> None:
        """Refuse an empty model, and tensors that are not aligned."""
        if header.schema.elements == 0:
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, "the initial model has no values")
        for key, read in ((PREPARATION_KEY, preparation_of), (DESCRIPTION_KEY, description_of)):
            try:
                read(header.metadata)
            except ValueError:
                raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"the metadata {key} are not valid") from None
        for placement in header.placements:
            if placement.begin % placement.spec.dtype.bytes:
                raise Refusal(
                    ErrorCode.MALFORMED_WEIGHTS,
                    f"tensor {quote(placement.spec.name)} begins at byte {placement.begin}, not at a multiple of "
                    "its element's size; put the F64 tensors first",
                )

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""
        for place, first, part in header.parts(begin, data):
            values = np.frombuffer(part, dtype=place.spec.dtype.numpy)
            finite = np.isfinite(values)
            if not finite.all():
                element = int(np.flatnonzero(~finite)[0])
                raise _non_finite(header, place.begin + place.spec.dtype.bytes * (first + element), values[element])


class SumsCheck:
    """Requires float64 tensors within the range that can be added; ``weighted`` checks float32 ones after them."""

    def __init__(self, expected: TensorSchema, weighted: DeltaCheck | None = None) -> None:
        self.max_header_bytes = max_header_bytes(expected)
        self._expected = expected
        self._weighted = weighted
        self._float64_end = sum(spec.nbytes for spec in expected.tensors if spec.dtype is DType.F64)

    @property
    def limit(self) -> float:
        """As `DeltaCheck.limit`."""
        return self._weighted.limit if self._weighted else math.inf

    def header(self, header: Header) -> None:
        """Refuse unexpected tensors."""
        compare_schema(self._expected, header.schema)
        if any(place.spec.dtype is DType.F64 and place.end > self._float64_end for place in header.placements):
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, "an F32 tensor comes before an F64 one; put those first")

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""
        float64_bytes = max(self._float64_end - begin, 0)
        if self._weighted and len(data) > float64_bytes:
            self._weighted.values(header, begin + float64_bytes, data[float64_bytes:])
        values = np.frombuffer(data[:float64_bytes], dtype="<f8")
        out_of_range = np.flatnonzero(~(np.abs(values) <= sums.LARGEST))  # negated, so that it includes NaN
        if len(out_of_range):
            element = int(out_of_range[0])
            name, index = _where(header, begin + 8 * element)
            raise Refusal(ErrorCode.VALUE_OUT_OF_RANGE, f"the sum {name} has the value {values[element]} at {index}")


Check: TypeAlias = DeltaCheck | InitialCheck | SumsCheck


Content_co = TypeVar("Content_co", covariant=True)


class BodyVerifier(Protocol[Content_co]):
    """Verifies one body while it arrives."""

    def feed(self, block: memoryview) -> None:
        """Take the next bytes."""

    def finish(self, announced: str) -> Content_co:
        """Return what the complete body says about itself, or refuse it."""


class Verifier:
    """Verifies one body while it arrives.

    Errors in the content are reported only at the end, and only if the digest is right: otherwise a bit that flipped in
    transit could look like a NaN, and the client would count as failed. ``narrow`` has the types that a tensor may
    have instead of float32. With a ``base``, an update may have weights in 16 bits.
    """

    def __init__(
        self, check: Check | RoundedCheck, total_bytes: int, narrow: Collection[DType] = (), base: Base | None = None
    ) -> None:
        self._wide_check = check
        self._check: WideCheck | WeightsCheck = NarrowCheck(check) if DType.F16 in narrow else check
        self._base = base
        self._narrow = narrow
        self._total_bytes = total_bytes
        self._digest = Digest("xxh3-128")
        self._head = bytearray()
        self._header: Header | None = None
        self._position = 0
        self._refusal: Refusal | None = None

    def feed(self, block: memoryview) -> None:
        """Take the next bytes; the length of all blocks but the last is a multiple of 8."""
        for begin in range(0, len(block), PIECE_BYTES):
            piece = block[begin : begin + PIECE_BYTES]
            self._digest.update(piece)
            if self._refusal is None:
                try:
                    self._look_at(piece)
                except Refusal as refusal:
                    self._refusal = Refusal(refusal.code, refusal.detail)  # its traceback would hold the block

    def finish(self, announced: str) -> Header:
        """Return the header of the complete body if its digest is the announced one.

        Raises:
            Refusal: ``digest-mismatch``, otherwise the error in the header or the values.
        """
        check_digest(self._digest, announced)
        if self._refusal is not None:
            raise self._refusal
        if self._header is None:
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"these {self._total_bytes} bytes are not a safetensors file")
        return self._header

    def _look_at(self, block: memoryview) -> None:
        if self._header is None:
            block = self._take_head(block)
        if self._header is not None and block:
            self._check.values(self._header, self._position, block)
            self._position += len(block)

    def _take_head(self, block: memoryview) -> memoryview:
        """Collect the header; return the part of the block after it."""
        before = len(self._head)
        limit = self._wide_check.max_header_bytes
        self._head += block[: LENGTH_BYTES + limit - before]
        if len(self._head) < min(LENGTH_BYTES, self._total_bytes):
            return block[:0]
        end = header_end(self._head, self._total_bytes, max_header_bytes=limit)
        if end % ALIGNMENT:
            raise Refusal(
                ErrorCode.MALFORMED_WEIGHTS, f"the header ends at byte {end}: pad it with spaces to a multiple of 8"
            )
        if len(self._head) < end:
            return block[:0]
        head = memoryview(self._head)[:end]
        header = parse_header(head, self._total_bytes, narrow=self._narrow, halves=self._base is not None)
        if self._base is not None and HALVES_KEY in header.metadata:
            assert isinstance(self._wide_check, DeltaCheck)
            self._check = WeightsCheck(self._wide_check, self._base, header, self._wide_check.accepted)
        self._check.header(header)
        self._header = header
        self._head = bytearray()
        return block[end - before :]


def _non_finite(header: Header, position: int, value: float) -> Refusal:
    name, index = _where(header, position)
    return Refusal(ErrorCode.NON_FINITE, f"tensor {name} has the value {value} at {index}")


def _where(header: Header, position: int) -> tuple[str, list[int]]:
    """Return the name of the tensor at an offset in the data section, and the index of the element."""
    placement = next(placement for placement in header.placements if placement.begin <= position < placement.end)
    element = (position - placement.begin) // placement.spec.dtype.bytes
    index = np.unravel_index(element, placement.spec.shape) if placement.spec.shape else ()
    return quote(placement.spec.name), [int(part) for part in index]
