"""Round an update to the `grid`s of its round, for ``Int8``, ``Int4`` and ``Int2``.

A value is rounded up or down at random, with the probabilities that make it unbiased (Alistarh et al., "QSGD", 2017,
section 3.1): 12.3 units become the level 13 with probability 0.3, and otherwise 12. So a client keeps no remainder.

The random numbers follow from the training's seed and the tensor's own figures. A site adds its secret, since a server
that knew them could partly pick the site's update out of a masked total.
"""

import hmac
import math
import struct
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, TypeVar

import numpy as np

from fedjob_client._remote.pieces import Spool
from fedjob_client._remote.shared_memory import fetched
from fedjob_client._training.encoding import EncodedUpdate, checksum_of, data_reader, header_of, tensor_pieces
from fedjob_client.errors import NonFiniteError, SettingsError
from fedjob_client.trainer import Params
from fedjob_protocol._numerics import sums
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.bit_planes import packed
from fedjob_protocol._numerics.fixed_point import LARGEST
from fedjob_protocol._numerics.grid import (
    MAX_WHOLE_VECTOR,
    MIN_ELEMENTS,
    Grids,
    Spread,
    end_for,
    is_worth_rounding,
    top_level,
    unit_for,
)
from fedjob_protocol._numerics.halves import difference
from fedjob_protocol._numerics.rounded_update import BLOCK, LEVELS, SPREADS, UNITS, ReadData, Rounding, spreads_spec
from fedjob_protocol._numerics.tensors import DType, Placement, TensorSchema, TensorSpec

FRACTION_BITS: Final = 16
"""Each value takes so many random bits."""
_NEGLIGIBLE: Final = 2.0**-100
"""A block whose values are all below this counts as zero, since float32 cannot hold their inverse."""
_MARGIN: Final = 1.000001
"""Rounding to float32 makes no value larger by this factor."""
_ZEROS: Final = memoryview(bytes(BLOCK * FRACTION_BITS // 8))
_NO_EFFECT: Final = (
    f"training.updateType: has no effect, since the update has no float32 matrix of at least {MIN_ELEMENTS} "
    f"values and no vector of weights with more than {MAX_WHOLE_VECTOR:,}; remove the setting"
)

Update = TypeVar("Update", bound=EncodedUpdate)


class _Powers(NamedTuple):
    """A block of weighted values x: their number, the largest absolute one, and the sums of x^2 and x^4."""

    size: int
    largest: float
    squares: float
    fourths: float


class _Tensor(NamedTuple):
    """A rounded tensor."""

    unit: float
    spread: Spread
    levels: list[memoryview]


def check_roundable(model: Params) -> None:
    """Raise `SettingsError` if no tensor of a model is large enough for a grid."""
    changes = (TensorSpec(name=name, dtype=DType.F32, shape=array.shape) for name, array in model.items())
    if not any(map(is_worth_rounding, changes)):
        raise SettingsError(_NO_EFFECT)


def on_grids(update: Update, model: Params, grids: Grids, *, weight: int, seed: int, secret: bytes = b"") -> Update:
    """Round an update of a model. ``weight`` is the client's, and counts only if the grids are shared.

    Raises:
        ClientError: Nothing can be rounded, or a value is too large.
    """
    header = header_of(update)
    answer = header.schema.as_delta() if update.base else header.schema
    has_channels = {spec.name for spec in answer.tensors} != model.keys()
    answer = TensorSchema.of([*answer.tensors, *spreads_spec(grids)])
    rounding = Rounding(grids=grids, answer=answer, has_channels=has_channels)
    if not rounding.rounded:
        raise SettingsError(_NO_EFFECT)
    weight = weight if grids.is_shared else 1
    places = {place.spec.name: place for place in header.placements}
    pieces = partial(_pieces, data_reader(update), update.base)
    spool = Spool(rounding.upload.total_bytes)
    tensors = []
    for spec, shared_unit in rounding.rounded.items():
        key = hmac.digest(secret, f"fedjob/rounding/{seed}/{spec.name}".encode(), "sha256")
        tensor = _rounded(partial(pieces, places[spec.name]), spec.name, grids, shared_unit, weight, key, spool)
        tensors.append(tensor)
    own = {
        UNITS: [np.array([tensor.unit for tensor in tensors], "<f8").view(np.uint8).data],
        SPREADS: [np.array([tensor.spread for tensor in tensors], "<f8").reshape(-1).view(np.uint8).data],
        LEVELS: [block for tensor in tensors for block in tensor.levels],
    }
    blocks = [memoryview(rounding.upload.plain_header)]
    for place in rounding.upload.placements:
        name = place.spec.name
        if name in own:
            blocks += own[name]
        else:  # copies, since a view would keep the memory of the whole update
            blocks += [spool.kept(memoryview(piece.tobytes())) for piece in pieces(places[name])]
    size = sum(map(len, blocks))
    digest = checksum_of(blocks)
    return replace(update, blocks=tuple(blocks), size=size, digest=digest, base=None, rounding=rounding, weight=weight)


def _pieces(read: ReadData, base: Params | None, place: Placement) -> Iterator[Values]:
    """Yield the change of a tensor, `BLOCK` values at a time."""
    start = base[place.spec.name].reshape(-1) if base is not None and place.spec.dtype is not DType.F32 else None
    for number, values in enumerate(tensor_pieces(read, place, BLOCK)):
        yield values if start is None else difference(values, fetched(start[number * BLOCK :][: values.size]))


def _rounded(
    pieces: Callable[[], Iterator[Values]], name: str, grids: Grids, unit: float, weight: int, key: bytes, spool: Spool
) -> _Tensor:
    """Round one tensor, times a weight. With the unit 0, it gets one that fits it."""
    from fedjob_protocol._privacy.masks import keystream  # noqa: PLC0415 - the survey of tables needs no cipher

    bits = grids.bits
    powers = [_powers(values, weight) for values in pieces()]
    if not all(block.largest <= LARGEST for block in powers):
        raise NonFiniteError(f"train moved {name!r} too far to round it; lower the learningRate")
    squares = math.fsum(block.squares for block in powers)
    fourths = math.fsum(block.fourths for block in powers)
    largest = max(block.largest for block in powers)
    unit = unit or unit_for(min(end_for(squares, fourths, bits, is_shared=grids.is_shared), largest), bits)
    top = top_level(bits) << FRACTION_BITS
    fraction = unit / (1 << FRACTION_BITS)
    # Another update gets other random numbers, so a server cannot learn them from one and use them on the next.
    random_bits = keystream(hmac.digest(key, struct.pack("<3d", squares, fourths, unit), "sha256"))
    levels = []
    kept = []
    overlap = 0.0
    for values, block in zip(pieces(), powers, strict=True):
        scaled = values * np.float32(weight / fraction)  # in units, with FRACTION_BITS after the point
        if block.largest * _MARGIN < top * fraction:
            kept.append(block.squares)
        else:
            excess = scaled
            scaled = np.clip(scaled, -top, top)
            excess -= scaled
            overlap += top * float(np.einsum("i->", np.abs(excess, out=excess))) * fraction**2
            kept.append(float(np.einsum("i,i->", scaled, scaled)) * fraction**2)
        integers = scaled.astype(np.int32)
        integers += np.frombuffer(random_bits.update(_ZEROS[: 2 * values.size]), "<u2")
        integers >>= FRACTION_BITS
        codes = integers.astype(np.uint8)
        codes += top_level(bits)
        levels.append(spool.kept(packed(codes, bits).data))
    count = sum(block.size for block in powers)
    totals = (squares, fourths, math.fsum(kept), overlap)
    return _Tensor(unit, Spread(*(min(total / count, sums.LARGEST) for total in totals)), levels)


def _powers(values: Values, weight: int) -> _Powers:
    """Measure a block. `np.einsum` is three times as fast as `np.sum`, and unlike BLAS it has no threads."""
    largest = float(np.maximum(values.max(), -values.min()))
    if not _NEGLIGIBLE < largest < math.inf:
        return _Powers(values.size, largest * weight, 0.0, 0.0)
    powers = values * np.float32(1 / largest)  # at most 1, so that float32 holds their powers
    powers *= powers
    largest *= weight
    squares = float(np.einsum("i->", powers)) * largest**2
    return _Powers(values.size, largest, squares, float(np.einsum("i,i->", powers, powers)) * largest**4)
