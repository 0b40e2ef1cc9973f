"""Round an update to ``training.updateType``, as a function of the update, its base and the training's seed.

A *narrow* tensor is sent in 16 or 8 bits, with a scale for each block of values. Each client rounds its own update
right after its training, so single uploads, a host's partial sums and masked sums all add the same numbers.
"""

from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Final, TypeVar

import numpy as np

from fedjob_client._training.encoding import EncodedUpdate, header_of, read_range
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol._numerics.quantization import BLOCK, DTYPES, SCALES, is_narrow, rounded, scales_spec
from fedjob_protocol._numerics.tensor_description import STATISTICS
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec, xxh3_of
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.training import TrainingConfig

MAX_WIDE_VECTOR: Final = 16_384
"""Vectors up to this length stay in float32. They are few bytes, and may be statistics under any name."""
_STREAM: Final = 0x726F756E64
"""Separates the random numbers of rounding from those that a trainer draws with the same seed."""

Update = TypeVar("Update", bound=EncodedUpdate)


def narrow_tensors(trainer: Trainer, base: Params, config: TrainingConfig, traits: Traits) -> frozenset[str]:
    """Return the tensors of a model whose updates are rounded; raise `SettingsError` if that is wrong or useless."""
    if config.update_type is None:
        return frozenset()
    if traits.keeps_memory or not traits.trains:
        raise SettingsError("training.updateType: the strategy needs its clients' exact numbers; remove the setting")
    if SCALES in base:
        raise SettingsError(f"training.updateType: the model has a tensor with the reserved name {SCALES}; rename it")
    patterns = getattr(trainer, "statistic_tensors", None) or ()
    names = frozenset(name for name, array in base.items() if _may_round(name, array, patterns))
    if not names:
        raise SettingsError(
            f"training.updateType: has no effect, since the model has no float32 matrix of at least {BLOCK} values and "
            f"no vector of weights with more than {MAX_WIDE_VECTOR:,}; remove the setting"
        )
    return names


def _may_round(name: str, array: Array, statistics: Iterable[str]) -> bool:
    """Spare statistics: the error of a value follows the largest of its block, and could make a variance negative."""
    is_statistic = name.endswith(STATISTICS) or any(name == each or fnmatchcase(name, each) for each in statistics)
    if is_statistic or array.dtype != np.float32 or array.size < BLOCK:
        return False
    if array.squeeze().ndim > 1:
        return True
    return array.size > MAX_WIDE_VECTOR and bool(array.min() < 0 or not array.any())


def narrowed(update: Update, base: Params, names: frozenset[str], config: TrainingConfig) -> Update:
    """Round the tensors ``names`` in each channel that has the model's shape."""
    if config.update_type is None:
        return update
    header = header_of(update)
    dtype = DTYPES[config.update_type]
    is_plain = {spec.name for spec in header.schema.tensors} == base.keys()

    def as_sent(spec: TensorSpec) -> TensorSpec:
        is_rounded = spec.dtype is DType.F32 and (spec.name if is_plain else spec.name.partition("/")[2]) in names
        return replace(spec, dtype=dtype) if is_rounded else spec

    specs = [as_sent(spec) for spec in header.schema.tensors]
    if not any(map(is_narrow, specs)):
        raise SettingsError("training.updateType: has no effect, since the strategy asks for no update of the model")
    read = read_range(update)
    at = header.data_begin
    data = {place.spec.name: [*read(at + place.begin, at + place.end)] for place in header.placements}
    data[SCALES] = []
    bits = np.random.PCG64([config.seed, _STREAM])
    for spec in filter(is_narrow, specs):
        parts = [rounded(np.frombuffer(block, "<f4"), dtype, bits) for block in data[spec.name]]
        data[spec.name] = [values.view(np.uint8).data for values, _ in parts]
        data[SCALES] += [scales.view(np.uint8).data for _, scales in parts]
    schema = TensorSchema.of([*specs, scales_spec(specs)])
    blocks = (memoryview(schema.plain_header), *(part for place in schema.placements for part in data[place.spec.name]))
    return replace(update, blocks=blocks, size=sum(map(len, blocks)), digest=xxh3_of(blocks))
