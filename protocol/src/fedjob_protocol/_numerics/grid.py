"""The grids to which clients round their updates, with ``Int8``, ``Int4`` or ``Int2``.

A tensor's *grid* has the multiples of its *unit* from ``-top`` to ``top`` units, its *end*. With two bits, top is 1. A
value is sent as its *level*, the number of units. Values beyond the end are *cut*.

A grid ends at a multiple of sqrt(sum of x^4 / sum of x^2). For normal values, that root is 1.73 standard deviations. If
a few rows of an embedding or one large site have most of the change, it follows those. The values from which an end was
computed lose at most 1/19 of their sum of squares to it.

The grids of a job are *shared* if the aggregator only adds updates up. Each client then multiplies its update by its
weight, and rounds to the units in the checkpoint, so the levels of all clients can be added under masks. It also sends
the *spread* of each tensor, four sums from whose totals the next round's unit follows. In round 1, and in jobs whose
grids are not shared, each client computes its own units from its update.
"""

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from fedjob_protocol._numerics.fixed_point import SUM_LIMIT
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec

GRID_KEY: Final = "fedjob.grid"
"""The key of the grids in a checkpoint's metadata."""
FINEST_UNIT: Final = 2.0**-30
"""Units are multiples of this, as the values in the sums are. So adding levels loses nothing."""
HEADROOM: Final[Mapping[int, float]] = {2: 1.1, 4: 3.5, 8: 16.0}
"""The end of a grid as a multiple of the root, by bits. More levels leave more room for updates that grow. With three
levels, cutting costs less than the noise of a wider grid: 1.73 doubled a language model's excess loss."""
LEAST_OWN_HEADROOM: Final = math.sqrt(3)
"""For grids that are not shared, since no `Spread.gain` makes up for what they cut."""
MIN_ELEMENTS: Final = 512
MAX_WHOLE_VECTOR: Final = 16_384
"""Vectors up to this length are not rounded. They are few bytes, and may be statistics under any name."""


class Spread(NamedTuple):
    """Means over the values x of a tensor, which become c when they are cut. Several clients' means are added."""

    squares: float
    """Of x^2."""
    fourths: float
    """Of x^4."""
    kept: float
    """Of c^2."""
    overlap: float
    """Of c * (x - c)."""

    @property
    def cut_share(self) -> float:
        """The share of the squares that was cut off: (x - c)^2 to x^2."""
        return max(1 - (self.kept + 2 * self.overlap) / self.squares, 0.0) if self.squares else 0.0

    @property
    def gain(self) -> float:
        """The factor that takes the cut values closest to the true ones, so that a small grid shortens no step."""
        return 1 + self.overlap / self.kept if self.kept else 1.0


def top_level(bits: int) -> int:
    """Return the highest level. There are as many below zero."""
    return (1 << (bits - 1)) - 1


def end_for(squares: float, fourths: float, bits: int, *, is_shared: bool = True) -> float:
    """Return the end of the grid for values with these means or sums of powers; 0 if all are zero."""
    headroom = HEADROOM[bits] if is_shared else max(HEADROOM[bits], LEAST_OWN_HEADROOM)
    return headroom * math.sqrt(fourths / squares) if squares else 0.0


def unit_for(end: float, bits: int) -> float:
    """Return the smallest unit whose grid reaches an end."""
    return max(math.ceil(end / top_level(bits) / FINEST_UNIT), 1) * FINEST_UNIT


def largest_unit(bits: int, participants: int) -> float:
    """Return the largest unit with which the levels of a round cannot overflow its sums."""
    return 2.0 ** ((SUM_LIMIT // participants).bit_length() - 2 - bits) * FINEST_UNIT


def is_worth_rounding(spec: TensorSpec) -> bool:
    """Return whether a tensor is a float32 matrix of some size, or a long vector."""
    is_matrix = sum(size > 1 for size in spec.shape) > 1
    is_large = spec.elements >= MIN_ELEMENTS if is_matrix else spec.elements > MAX_WHOLE_VECTOR
    return spec.dtype is DType.F32 and is_large


@dataclass(frozen=True, slots=True, kw_only=True)
class Grids:
    """The grids of the round that starts from a checkpoint."""

    bits: int
    is_shared: bool
    units: Mapping[str, float]
    """By the name of each tensor that is rounded, in their order. All are 0 while clients choose their own."""

    @classmethod
    def first(cls, bits: int, model: TensorSchema, exact: Iterable[str], *, is_shared: bool) -> "Grids":
        """Return the grids before any update is known. The tensors ``exact`` are not rounded."""
        spared = set(exact)
        names = (spec.name for spec in model.tensors if is_worth_rounding(spec) and spec.name not in spared)
        return cls(bits=bits, is_shared=is_shared, units=dict.fromkeys(names, 0.0))

    @classmethod
    def read(cls, metadata: Mapping[str, str], names: Iterable[str]) -> "Grids | None":
        """Return the grids of a checkpoint with these tensors, if it has any. Raises `ValueError`."""
        if GRID_KEY not in metadata:
            return None
        match json.loads(metadata[GRID_KEY]):
            case {"bits": int(bits), "isShared": bool(is_shared), "units": list(listed)} if bits in HEADROOM:
                multiples = {name: each for name, each in zip(sorted(names), listed, strict=True) if each is not None}
                if all(isinstance(each, int) and 0 <= each <= SUM_LIMIT for each in multiples.values()):
                    units = {name: each * FINEST_UNIT for name, each in multiples.items()}
                    return cls(bits=bits, is_shared=is_shared, units=units)
        raise ValueError(f"the metadata {GRID_KEY} are not valid")

    def metadata(self, names: Iterable[str]) -> dict[str, str]:
        """Return the entry for a checkpoint with these tensors. It has no names, which could overfill the header."""
        units = [round(self.units[name] / FINEST_UNIT) if name in self.units else None for name in sorted(names)]
        fields = {"bits": self.bits, "isShared": self.is_shared, "units": units}
        return {GRID_KEY: json.dumps(fields, separators=(",", ":"))}

    @property
    def has_units(self) -> bool:
        """True if all clients round to `units`."""
        return self.is_shared and all(self.units.values())

    def following(self, totals: Mapping[str, Spread], participants: int) -> "Grids":
        """Return the next round's grids, given the total spread of each tensor.

        A tensor that has not changed gets the grid of all tensors together, for the day on which it begins to.
        """
        squares = math.fsum(spread.squares for spread in totals.values())
        fourths = math.fsum(spread.fourths for spread in totals.values())
        common_end = end_for(squares, fourths, self.bits)
        if not common_end:
            return self
        limit = largest_unit(self.bits, participants)
        units = {}
        for name, spread in totals.items():
            end = end_for(spread.squares, spread.fourths, self.bits) or common_end
            units[name] = min(unit_for(end, self.bits), limit)
        return replace(self, units=units)
