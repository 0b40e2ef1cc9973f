"""Keep a few large updates as they have arrived, and add them up block by block while the checkpoint is written.

Sums take 8 bytes for each value: as much as two updates in float32, or four in 16 bits. So up to that many updates need
no more memory if they are *held*, and no pass over sums that exceed the cache. The arithmetic is that of `folding`.
"""

import math
from bisect import bisect_right
from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_aggregator._aggregation.accumulator import SMALL_MODEL_BYTES, KernelChoice
from fedjob_aggregator._aggregation.elements import VerifiedUpload
from fedjob_aggregator._rounds.state import Attempt
from fedjob_protocol._numerics.accumulator import Accumulator, NumpyKernels, largest_value
from fedjob_protocol._numerics.array_types import AnyArray, Floats, Values
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._numerics.tensors import Array, DType, Placement, TensorSchema, TensorSpec, half_type
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._steps.averaging import Averaging
from fedjob_protocol._steps.lazy_arrays import Tensors, flat_begins
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol.aggregator_api import Judgement
from fedjob_protocol.strategies._fedavg import FedAvg, FedProx

UPDATES_IN_MEMORY: Final = 2
"""The updates in float32 that take the memory of the sums."""
FUSED_BYTES: Final = 64 << 20
"""From this size on, a model gains more from the fused kernel than its compilation takes."""


def holds_updates(attempt: Attempt, step: RoundStep, halves: Halves) -> bool:
    """Return whether a round takes the plain mean of updates that are large, and few enough to hold."""
    spec = attempt.spec
    is_plain_mean = isinstance(step.algorithm, Averaging) and step.algorithm.strategy.clip_norm is None
    has_noise = differential(spec.privacy, PrivacyUnit.CLIENT) is not None
    if not is_plain_mean or has_noise or attempt.sum_rule or spec.update_type:
        return False
    schema = step.layout.weighted
    saved_bytes = sum(tensor.nbytes // 2 for tensor in schema.tensors if tensor.name in halves)
    uploads_bytes = len(spec.participants) * (schema.total_bytes - saved_bytes)
    return schema.total_bytes >= SMALL_MODEL_BYTES and uploads_bytes <= UPDATES_IN_MEMORY * schema.total_bytes


class HeldUpdates:
    """The updates of one attempt. Their sinks stay open until it has ended."""

    def __init__(self, schema: TensorSchema, kernels: KernelChoice, scale_bits: int) -> None:
        self.judgements: list[Judgement] = []
        self._specs = schema.tensors
        self._begins = flat_begins(schema)
        self._kernels = kernels
        self._scale_bits = scale_bits
        self._updates: list[tuple[VerifiedUpload, dict[str, Placement], int]] = []
        """Each with the places of its tensors, and its weight."""

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:  # noqa: ARG002 - as in WeightedSums
        """Add an update."""
        places = {place.spec.name: place for place in upload.header.placements}
        self._updates.append((upload, places, weight))

    def mean(self, begin: int, count: int) -> Floats:
        """Return the mean of some consecutive elements of one tensor.

        Raises:
            OSError: An update or the base cannot be read.
        """
        name = self._specs[bisect_right(self._specs, begin, key=lambda spec: self._begins[spec.name]) - 1].name
        element = begin - self._begins[name]
        sums = Accumulator(TensorSchema(tensors=(TensorSpec(name=name, dtype=DType.F32, shape=(count,)),)))
        for upload, places, weight in self._updates:
            done = 0
            for sent in _sent(upload, places[name], element, count):
                values = upload.base.subtract(name, element + done, sent) if upload.base and half_type(sent) else sent
                kernels = self._kernels.current
                sums.fold(kernels, done, values, scale_bits=self._scale_bits, weight=weight, limit=upload.limit)
                done += values.size
        total_weight = sum(weight for _, _, weight in self._updates)
        return sums.quotients(0, count, total_weight=total_weight, scale_bits=self._scale_bits)

    def fused(self, step: RoundStep, general: Tensors) -> Tensors:
        """Return the next model with the bits of ``general``; for plain averaging, from one pass instead of nine."""
        kernels = self._kernels.current
        fits_sums = all(upload.limit == math.inf for upload, _, _ in self._updates)
        is_in_memory = all(upload.staged.stored_bytes == 0 for upload, _, _ in self._updates)
        is_worth_compiling = general.schema.total_bytes >= FUSED_BYTES
        can_fuse = fits_sums and is_in_memory and _adds_mean(step)
        if isinstance(kernels, NumpyKernels) or not (can_fuse and is_worth_compiling):
            return general
        base = Tensors.of(step.state.model)
        weights = [weight for _, _, weight in self._updates]

        def read(name: str, begin: int, count: int) -> Array:
            if base.specs[name].dtype is DType.F32 and name not in step.state.statistics:
                updates = [next(_sent(upload, places[name], begin, count)) for upload, places, _ in self._updates]
                values: Values = kernels.averaged(base.read(name, begin, count), updates, weights, self._scale_bits)
                if largest_value(kernels, values) < math.inf:
                    return values
            return general.read(name, begin, count)  # which also words the error

        return Tensors(general.schema, read)

    def stop(self) -> None:
        """Forget the updates."""
        self._updates = []


def _sent(upload: VerifiedUpload, place: Placement, begin: int, count: int) -> Iterator[AnyArray]:
    """Yield some consecutive values of a tensor as they were sent; from memory, in one piece."""
    dtype = place.spec.dtype
    first = upload.header.data_begin + place.begin + begin * dtype.bytes
    return (np.frombuffer(block, dtype.numpy) for block in upload.staged.blocks(first, first + count * dtype.bytes))


def _adds_mean(step: RoundStep) -> bool:
    """Return whether the next model is just the base plus the mean update."""
    assert isinstance(step.algorithm, Averaging)
    strategy = step.algorithm.strategy
    return type(strategy) in (FedAvg, FedProx) and strategy.round_factor(step.state.round) == 1
