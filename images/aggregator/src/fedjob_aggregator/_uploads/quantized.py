"""Verify an update in ``Float16`` as the float32 update that it stands for.

Such *narrow* tensors come with the tensor `SCALES`, which has a *factor* for each block of values. To *widen* them is
to multiply by these factors. The receiver of uploads calls ``header`` once, and ``values`` for each piece that arrives.
"""

from typing import Protocol

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.quantization import SCALES, is_narrow, scales_by_tensor, wide_schema, widened
from fedjob_protocol._numerics.tensors import Header, Placement


class WideCheck(Protocol):
    """The check of an update in float32."""

    max_header_bytes: int

    def header(self, header: Header) -> None:
        """Refuse unexpected tensors."""

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""


class NarrowCheck:
    """Widens the values of one upload for another check. It keeps the factors: 4 bytes for 512 values of the model."""

    def __init__(self, check: WideCheck) -> None:
        self.max_header_bytes = check.max_header_bytes
        self._check = check
        self._wide: Header | None = None
        """The header that the upload would have in float32; ``None`` if it has no narrow tensor."""
        self._begins: dict[str, int] = {}
        """The offset that each tensor would have in float32."""
        self._factors = bytearray()
        self._scales: dict[str, Values] = {}
        """The factors by tensor, once all have arrived."""

    def header(self, header: Header) -> None:
        """Refuse unexpected tensors, and an order in which values would be unaligned or precede their factors."""
        schema = wide_schema(header.schema)
        is_wide_already = schema is header.schema
        if is_wide_already:
            self._check.header(header)
            return
        self._wide = Header(schema=schema, placements=schema.placements, metadata=header.metadata, data_begin=0)
        self._check.header(self._wide)
        if set(header.placements) != set(header.schema.placements):
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, "order the tensors' data by type, widest first, then by name")
        self._begins = {place.spec.name: place.begin for place in schema.placements}

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""
        if self._wide is None:
            self._check.values(header, begin, data)
            return
        for place, element, part in header.parts(begin, data):
            self._check_part(header, place, element, part)

    def _check_part(self, header: Header, place: Placement, element: int, data: memoryview) -> None:
        """Widen and check the values of one tensor from the index ``element`` on; only collect those of `SCALES`."""
        assert self._wide is not None
        spec = place.spec
        wide_value_bytes = max(place.spec.dtype.bytes, 4)
        if spec.name == SCALES:
            self._factors += data
            return
        if is_narrow(spec):
            self._scales = self._scales or scales_by_tensor(header.schema, self._factors)
            data = widened(data, spec.dtype, self._scales[spec.name], element).data.cast("B")
        self._check.values(self._wide, self._begins[spec.name] + wide_value_bytes * element, data)
