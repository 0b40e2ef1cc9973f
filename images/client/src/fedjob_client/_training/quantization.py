"""Round an update to ``Float16``, and refuse a ``training.updateType`` that does not fit the algorithm.

A narrow tensor has a scale for each block of values. Each client rounds its own update right after its training, so
single uploads, a host's partial sums and masked sums all add the same numbers.

An algorithm may ask for several channels, whose tensors are then ``CHANNEL/TENSOR``.
"""

from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import TypeVar

import numpy as np

from fedjob_client._remote.pieces import Spool, pieces
from fedjob_client._training.encoding import EncodedUpdate, checksum_of, data_reader, header_of, tensor_pieces
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol._numerics.grid import MAX_WHOLE_VECTOR
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol._numerics.quantization import BLOCK, PIECE, SCALES, is_narrow, rounded, scales_spec
from fedjob_protocol._numerics.rounded_update import LEVELS, SPREADS, UNITS
from fedjob_protocol._numerics.tensor_description import STATISTICS
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.training import TrainingConfig, UpdateType

Update = TypeVar("Update", bound=EncodedUpdate)


def narrow_tensors(trainer: Trainer, base: Params, config: TrainingConfig, traits: Traits) -> frozenset[str]:
    """Return the tensors of a model that are sent in ``Float16``; raise `SettingsError` if the type does not fit."""
    if config.update_type is None:
        return frozenset()
    if traits.keeps_memory or not traits.trains:
        raise SettingsError("training.updateType: the strategy needs its clients' exact numbers; remove the setting")
    if reserved := next((name for name in (SCALES, UNITS, SPREADS, LEVELS) if name in base), None):
        raise SettingsError(f"training.updateType: the model has a tensor with the reserved name {reserved}; rename it")
    if config.update_type is not UpdateType.FLOAT16:
        return frozenset()
    patterns = getattr(trainer, "statistic_tensors", None) or ()
    names = frozenset(name for name, array in base.items() if _may_round(name, array, patterns))
    if not names:
        raise SettingsError(
            f"training.updateType: has no effect, since the model has no float32 matrix of at least {BLOCK} values and "
            f"no vector of weights with more than {MAX_WHOLE_VECTOR:,}; remove the setting"
        )
    return names


def _may_round(name: str, array: Array, statistics: Iterable[str]) -> bool:
    """Return whether a tensor is large enough to round, and is unlikely to be a statistic.

    The rounding error of a value grows with the largest value of its block, so it could make a variance negative.
    """
    is_statistic = name.endswith(STATISTICS) or any(
        name == pattern or fnmatchcase(name, pattern) for pattern in statistics
    )
    if is_statistic or array.dtype == np.float64 or array.size < BLOCK:
        return False
    is_matrix = array.squeeze().ndim > 1
    if is_matrix:
        return True
    if array.size <= MAX_WHOLE_VECTOR:
        return False
    # A long vector is no variance if it has a negative value, or is all zeros like a new bias.
    has_negative = any(widened(piece).min() < 0 for piece in pieces(array))
    return has_negative or not any(widened(piece).any() for piece in pieces(array))


def narrowed(update: Update, base: Params, names: frozenset[str]) -> Update:
    """Round the tensors ``names`` in each channel that has the model's shape."""
    if not names:
        return update
    header = header_of(update)
    has_channels = {spec.name for spec in header.schema.tensors} != base.keys()

    def as_sent(spec: TensorSpec) -> TensorSpec:
        name_in_model = spec.name
        if has_channels:
            _channel, _, name_in_model = spec.name.partition("/")
        is_rounded = spec.dtype is DType.F32 and name_in_model in names
        return replace(spec, dtype=DType.F16) if is_rounded else spec

    specs = [as_sent(spec) for spec in header.schema.tensors]
    if not any(map(is_narrow, specs)):
        raise SettingsError("training.updateType: has no effect, since the strategy asks for no update of the model")
    schema = TensorSchema.of([*specs, scales_spec(specs)])
    read = data_reader(update)
    places = {place.spec.name: place for place in header.placements}
    spool = Spool(schema.total_bytes)
    blocks_of: dict[str, list[memoryview]] = {name: [] for name in schema.specs}
    for spec in specs:
        for piece in tensor_pieces(read, places[spec.name], PIECE):
            if not is_narrow(spec):
                blocks_of[spec.name].append(spool.kept(piece.view(np.uint8).data))
                continue
            values, scales = rounded(piece)
            blocks_of[spec.name].append(spool.kept(values.view(np.uint8).data))
            blocks_of[SCALES].append(spool.kept(scales.view(np.uint8).data))  # one tensor has the scales of all others
    data_blocks = [block for place in schema.placements for block in blocks_of[place.spec.name]]
    blocks = (memoryview(schema.plain_header), *data_blocks)
    return replace(update, blocks=blocks, size=sum(map(len, blocks)), digest=checksum_of(blocks))
