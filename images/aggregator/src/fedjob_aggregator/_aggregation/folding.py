"""Add the updates of a round to exact sums, for strategies that start from the mean.

To fold an update is to add ``weight * round(value * 2**scale_bits)`` to a 64-bit sum for each value. A host uploads
such sums itself. A party of secure aggregation uploads them under masks, which `unmasking` removes.

Only the aggregator's writer calls this, one step at a time. Besides the sums it needs a few blocks of memory, whatever
the size of the model.
"""

import math
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

import numpy as np

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._aggregation.elements import VerifiedSum, VerifiedUpload, pieces
from fedjob_aggregator._aggregation.noising import add_noise
from fedjob_protocol._messages.partial_sums import SUM_BYTES, SUM_TYPE
from fedjob_protocol._numerics.accumulator import Accumulator, Sums
from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._numerics.clipping import clipping, fold_scaled
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._privacy.settings import Differential
from fedjob_protocol._steps.lazy_arrays import flat_begins
from fedjob_protocol.aggregator_api import Judgement, Verdict

PARALLEL_ELEMENTS: Final = 1 << 18
"""From this size on, a piece of an update is folded by several threads."""
MAX_FOLDERS: Final = 4
"""The most threads that fold at once. More do not help, since these use the whole bandwidth of the memory."""


class WeightedSums:
    """Adds the updates of one attempt after the other to exact sums, for strategies that start from the mean."""

    def __init__(self, schema: TensorSchema, kernels: KernelChoice) -> None:
        self.schema = schema
        self.judgements: list[Judgement] = []
        """Updates that were scaled down."""
        self._kernels = kernels
        self._begins = flat_begins(schema)
        self._accumulator = Accumulator(schema)
        self._thread_count = min(MAX_FOLDERS, os.cpu_count() or 1)
        self._threads = ThreadPoolExecutor(max_workers=self._thread_count, thread_name_prefix="fold")
        self._clip_norm: float | None = None
        self.scale_bits = 0
        self._weight = 0
        self._noise: Differential | None = None

    def reset(self, scale_bits: int, clip_norm: float | None, noise: Differential | None) -> None:
        """Begin an attempt without updates. ``noise`` is differential privacy for clients."""
        self._noise = noise
        self._accumulator.reset()  # touches the memory now, while clients train, not when an update is folded
        self._clip_norm = clip_norm
        self.scale_bits = scale_bits
        self._weight = 0
        self.judgements = []

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:
        """Add an update.

        Raises:
            OSError: It cannot be read again; the attempt is lost.
        """
        self._weight += weight
        if upload.rounding and upload.rounding.grids.is_shared:
            terms = {"weight": weight, "scale_bits": self.scale_bits}
            upload.rounding.fold(
                self._accumulator, self._kernels.current, upload.read_data, limit=upload.limit, **terms
            )
            return
        fold = partial(
            self._accumulator.fold,
            self._kernels.current,
            scale_bits=self.scale_bits,
            weight=weight,
            limit=upload.limit,  # larger values could overflow 64 bits, and are added as Python integers
        )
        clip_norm = self._noise.clip_norm if self._noise else self._clip_norm
        # An update longer than clip_norm gives a factor below 1 and its original norm. Any other gives 1 and None.
        factor, norm = clipping((values for _, values in pieces(upload, self._begins)), clip_norm)
        self._note_clipped(client, norm)
        for begin, values in pieces(upload, self._begins):
            if factor < 1.0:
                fold_scaled(fold, begin, values, factor)
            elif values.size < PARALLEL_ELEMENTS:
                fold(begin, values)
            else:
                self._fold_in_parallel(fold, begin, values)

    def add_sum(self, upload: VerifiedSum, *, weight: int) -> None:
        """Add the partial sum of a host; ``weight`` is that of all its updates.

        Raises:
            OSError: It cannot be read again; the attempt is lost.
        """
        begin = 0
        for block in upload.staged.blocks(0, SUM_BYTES * self.schema.elements):
            sums = np.frombuffer(block, dtype=SUM_TYPE)
            self._accumulator.add(begin, sums)
            begin += sums.size
        for entry in upload.entries:
            self._note_clipped(entry.client, entry.clipped_norm)
        self._weight += weight

    @property
    def integers(self) -> Sums:
        """The sums themselves, to which masked inputs are added in place."""
        return self._accumulator.sums

    def add_weight(self, weight: int) -> None:
        """Count the weight of all masked updates."""
        self._weight += weight

    def add_noise(self, clients: int) -> None:
        """Add the attempt's noise, if it has any, once. The mean is then that of a fixed number of clients."""
        if self._noise is not None:
            add_noise(self._accumulator.sums, self._noise, self.scale_bits)
            self._weight = clients

    def _note_clipped(self, client: int, norm: float | None) -> None:
        """Record that the strategy's ``clipNorm`` has scaled an update down. ``norm`` is ``None`` unless clipped.

        Clipping for differential privacy is left out on purpose: the norm has no noise, so it would tell of the
        client's data. The round log of a private job drops these judgements even if the strategy clips too.
        """
        limit = self._clip_norm
        if norm is not None and limit is not None:
            evidence = {"norm": norm, "limit": limit}
            self.judgements.append(Judgement(client=client, verdict=Verdict.CLIPPED, evidence=evidence))

    def _fold_in_parallel(self, fold: Callable[[int, Values], None], begin: int, values: Values) -> None:
        """Fold with several threads, each on sums of its own, so that the result does not depend on their number."""
        part_size = math.ceil(values.size / self._thread_count)
        offsets = range(0, values.size, part_size)
        begins = [begin + offset for offset in offsets]
        parts = [values[offset : offset + part_size] for offset in offsets]
        list(self._threads.map(fold, begins, parts))  # waits for the threads, and raises their errors

    def mean(self, begin: int, count: int) -> Floats:
        """Return the mean of some consecutive elements."""
        return self._accumulator.quotients(begin, count, total_weight=self._weight, scale_bits=self.scale_bits)

    def stop(self) -> None:
        """Free everything."""
        self._threads.shutdown(wait=False, cancel_futures=True)
