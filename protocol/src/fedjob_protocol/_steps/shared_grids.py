"""The aggregator's part in the grids of `_numerics.grid`: choose them, and make up for what they have cut."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.grid import Grids, Spread
from fedjob_protocol._numerics.tensors import Array, TensorSchema
from fedjob_protocol._steps.averaging import Averaging
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol.algorithms import UPDATE, Algorithm, Totals


def first_grids(
    bits: int, model: TensorSchema, exact: Iterable[str], algorithm: Algorithm, *, has_noise: bool
) -> Grids:
    """Return the grids of a job's first round. ``has_noise`` stands for differential privacy for clients.

    A robust strategy or a bound on the norm limits what one client can do, so it must not move the others' grids.
    Noise would not hide the spreads. These jobs share no grids, and clip each update after its rounding.
    """
    only_adds = isinstance(algorithm, Averaging) and algorithm.strategy.clip_norm is None
    return Grids.first(bits, model, exact, is_shared=only_adds and not has_noise)


def spreads_by_tensor(grids: Grids, totals: Floats) -> dict[str, Spread]:
    """Name the rows of the total spreads."""
    return {name: Spread(*row) for name, row in zip(grids.units, totals.tolist(), strict=True)}


def with_gains(totals: Totals, spreads: Mapping[str, Spread]) -> Totals:
    """Scale the mean update of each tensor whose values were cut."""
    mean = Tensors.of(totals[UPDATE])
    gains = {name: spread.gain for name, spread in spreads.items() if spread.overlap}

    def read(name: str, begin: int, count: int) -> Array:
        values = mean.read(name, begin, count)
        return values * gains[name] if name in gains else values

    return replace(totals, values={UPDATE: Tensors(mean.schema, read, apart=gains)})
