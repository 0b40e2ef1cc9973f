"""Add the float64 tensors of a round's uploads exactly: the channels `Sum` and `Each` of an algorithm.

Floating-point addition depends on the order: (1e16 + 1) - 1e16 is 0, but (1e16 - 1e16) + 1 is 1. So each value becomes
a Python integer, in units of 2^-128, and only the total is rounded. The aggregator adds each upload when it arrives, or
the integers of a secure sum once its masks are removed.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np

from fedjob_protocol._numerics.sums import LARGEST, ONE
from fedjob_protocol._numerics.tensors import Array, TensorSchema
from fedjob_protocol._steps.lazy_arrays import flat_begins


class ExactSums:
    """Adds float64 tensors as integers, and keeps those named in ``per_site`` apart."""

    def __init__(self, schema: TensorSchema, per_site: Collection[str] = ()) -> None:
        self._schema = schema
        self._sums: Any = np.zeros(schema.elements, dtype=object)
        self._per_site: dict[str, dict[int, Array]] = {name: {} for name in per_site}

    def add(self, client: int, arrays: Mapping[str, Array]) -> None:
        """Add a client's tensors; raise `ValueError` if a value is too large or not finite."""
        empty = np.zeros(0)  # makes the result float64, and serves a schema without tensors
        values = np.concatenate([empty, *(arrays[spec.name].ravel() for spec in self._schema.tensors)])
        largest = np.abs(values).max(initial=0)
        if not largest <= LARGEST:
            raise ValueError(f"{largest:.4g} cannot be added up: the limit is {LARGEST:.4g}")
        nonzero = np.flatnonzero(values)  # most cells of a histogram are empty
        units = np.rint(values[nonzero] * float(ONE))  # scaling by a power of two is exact
        self._sums[nonzero] += np.array([*map(int, units.tolist())], dtype=object)
        for name, by_client in self._per_site.items():
            by_client[client] = np.array(arrays[name], dtype=np.float64)

    def add_integers(self, values: Sequence[int]) -> None:
        """Add the elements of all tensors, in order of their names."""
        self._sums += np.array(values, dtype=object)

    def totals(self) -> dict[str, Any]:
        """Return the totals by tensor."""
        values = self._sums.astype(np.float64) / float(ONE)  # rounds once, to the nearest float
        totals: dict[str, Any] = {}
        for spec, begin in zip(self._schema.tensors, flat_begins(self._schema).values(), strict=True):
            # A view could be aligned differently, and some BLAS kernels would then give other bits.
            totals[spec.name] = values[begin : begin + spec.elements].reshape(spec.shape).copy()
        return totals | {name: dict(sorted(by_client.items())) for name, by_client in self._per_site.items()}
