"""Models that clients train in bfloat16 or float16, and that travel in those 16 bits.

A *half* is such a tensor. Checkpoints keep it in float32, so that small steps add up. A client would round it when it
loads it, so the aggregator may as well round it before the download. The difference after a training needs more bits.
So the client uploads its trained *weights*, and the program that adds them first subtracts the rounded *base*. That
gives the bits which the client would have sent, and the job's digest stays the same.

For example, the base 1.001 arrives as the bfloat16 1.0. If the client returns 1.0078125, its update is 0.0078125.

Both files have `HALVES_KEY` in their metadata. In an upload, a tensor in float32 is still a difference.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from types import MappingProxyType
from typing import Final, TypeAlias

import numpy as np

from fedjob_protocol._numerics.array_types import AnyArray, Values
from fedjob_protocol._numerics.tensors import (
    HALVES_KEY,
    DType,
    Header,
    Placement,
    TensorSchema,
    half_type,
    header_for,
    xxh3_of,
)

Halves: TypeAlias = Mapping[str, str]
"""The type of each half by its name: ``BF16`` or ``F16``."""
NO_HALVES: Final[Halves] = MappingProxyType({})
BLOCK_ELEMENTS: Final = 1 << 15
"""Elements that NumPy converts at a time, so that its temporaries stay in the cache."""


def key_of(halves: Halves) -> str:
    """Return a short name, by which a client and the aggregator see whether they mean the same halves."""
    return xxh3_of(json.dumps(sorted(halves.items())).encode()).partition(":")[2]


def halves_among(schema: TensorSchema, halves: Halves | None) -> dict[str, str]:
    """Return the halves that a model has as float32 tensors."""
    names = {spec.name for spec in schema.tensors if spec.dtype is DType.F32}
    return {name: dtype for name, dtype in (halves or {}).items() if name in names}


def halved_header(checkpoint: Header, halves: Halves) -> tuple[bytes, tuple[Placement, ...]]:
    """Return the first bytes of a checkpoint's file with halves, and its tensors. They keep their order."""
    placements = []
    begin = 0
    for placement in checkpoint.placements:
        spec = placement.spec
        spec = replace(spec, dtype=DType(halves.get(spec.name, spec.dtype)))
        placements.append(Placement(spec=spec, begin=begin, end=begin + spec.nbytes))
        begin += spec.nbytes
    return header_for(placements, {**checkpoint.metadata, HALVES_KEY: key_of(halves)}), tuple(placements)


def halve(values: Values, out: AnyArray) -> None:
    """Round finite values to the type of ``out``, with ties to even, as PyTorch does. Both arrays are flat."""
    with np.errstate(over="ignore"):
        _numbers(out)[:] = values


def widened(array: AnyArray) -> AnyArray:
    """Return a half in float32, which is exact, and any other array as it is."""
    return _numbers(array).astype(np.float32) if half_type(array) else array


def _numbers(half: AnyArray) -> AnyArray:
    if half_type(half) is not DType.BF16:
        return half
    from ml_dtypes import bfloat16  # noqa: PLC0415 - it takes 0.7 s, and most jobs have no such tensor

    return half.view(bfloat16)


def difference(weights: AnyArray, base: AnyArray) -> Values:
    """Return the update that a half stands for. ``base`` has its shape, and is in its type or in float32."""
    if base.dtype != weights.dtype:
        rounded = np.empty(base.shape, weights.dtype)
        halve(base.reshape(-1), rounded.reshape(-1))
        base = rounded
    steps = widened(weights)
    with np.errstate(over="ignore", invalid="ignore"):  # the result is checked
        steps -= widened(base)
    return steps


def steps_of(sent: AnyArray, base: AnyArray) -> AnyArray:
    """Return the update that a tensor of an upload stands for, whether it is a half or not."""
    return difference(sent, base) if half_type(sent) else sent


def largest_half(array: AnyArray) -> float:
    """Return the largest absolute value of a half; infinity or NaN if one is not finite."""
    # Read as integers, floats of one sign keep their order. Unsigned, the negative ones are above all others.
    positive = int(array.view("<i2").max(initial=0))
    negative = int(array.view("<u2").max(initial=0)) & 0x7FFF
    bits = np.array([max(positive, negative)], "<u2")
    return float(widened(bits.view(array.dtype))[0])
