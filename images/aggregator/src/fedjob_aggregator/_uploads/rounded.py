"""Verify an update that is rounded to grids; see `_numerics.rounded_update`. Any bits are valid levels."""

import numpy as np

from fedjob_aggregator._uploads.quantized import WideCheck
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.rounded_update import LEVELS, SPREADS, UNITS, Rounding
from fedjob_protocol._numerics.tensors import Header


class RoundedCheck:
    """Leaves the tensors that are not rounded to ``whole``. No level times its unit may exceed ``max_summable``."""

    def __init__(self, rounding: Rounding, whole: WideCheck, max_summable: float) -> None:
        self.max_header_bytes = whole.max_header_bytes
        self._rounding = rounding
        self._whole = whole
        self._max_unit = max_summable / (1 << rounding.grids.bits)

    def header(self, header: Header) -> None:
        """Refuse unexpected tensors, and another order."""
        self._whole.header(header)
        if set(header.placements) != set(header.schema.placements):
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, "order the tensors' data by type, widest first, then by name")

    def values(self, header: Header, begin: int, data: memoryview) -> None:
        """Refuse bad values; ``begin`` is an offset in the data section."""
        before_levels = data[: max(self._rounding.offsets[LEVELS] - begin, 0)]
        if not before_levels:
            return
        self._whole.values(header, begin, before_levels)
        for place, _element, part in header.parts(begin, before_levels):
            if place.spec.name not in (UNITS, SPREADS):
                continue
            values = np.frombuffer(part, "<f8")
            if values.min() < 0:
                raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"the tensor {place.spec.name} has a negative value")
            if place.spec.name == UNITS and values.max() > self._max_unit:
                raise Refusal(
                    ErrorCode.VALUE_OUT_OF_RANGE,
                    f"a tensor is rounded to steps of {values.max():.4g}, but the sums hold {self._max_unit:.4g}: "
                    "use a smaller learning rate, or weighting Uniform",
                )
