"""Add the updates of a round to exact sums, for strategies that start from the mean.

Used by the writer alone, one step at a time. Besides the sums it needs a few blocks of memory, whatever the size of the
model.
"""

import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from itertools import product
from types import MappingProxyType
from typing import Final

import numpy as np

from fedjob_aggregator.aggregation.accumulator import KernelChoice
from fedjob_aggregator.aggregation.elements import (
    BLOCK_ELEMENTS,
    Elements,
    MaskedUpload,
    VerifiedSum,
    VerifiedUpload,
    flat_begins,
    pieces,
)
from fedjob_aggregator.aggregation.next_model import StateFile, UnusableModelError, checked, named, narrowed, next_data
from fedjob_aggregator.aggregation.noising import add_noise
from fedjob_aggregator.storage.checkpoints import CheckpointStore, NewState
from fedjob_aggregator.storage.disk import Sink
from fedjob_protocol.accumulator import Accumulator, Values
from fedjob_protocol.aggregator_api import CheckpointInfo, Judgement, Verdict, state_name
from fedjob_protocol.clipping import clipping, fold_scaled
from fedjob_protocol.partial_sums import SUM_BYTES, SUM_TYPE
from fedjob_protocol.privacy.masked_arrays import unmask_array
from fedjob_protocol.privacy.settings import Differential
from fedjob_protocol.strategies.strategy import Floats, MeanStrategy
from fedjob_protocol.tensors import DType, TensorSchema, TensorSpec

PARALLEL_ELEMENTS: Final = 1 << 18
"""From this size on, a piece of an update is folded by several threads."""
MAX_FOLDERS: Final = 4
"""More threads do not help: these use the whole bandwidth of the memory."""


class Folding:
    """Adds the updates of one attempt after the other to exact sums, for strategies that start from the mean."""

    def __init__(self, store: CheckpointStore, schema: TensorSchema, kernels: KernelChoice) -> None:
        self.schema = schema
        self.judgements: list[Judgement] = []
        """Updates that were scaled down."""
        self._store = store
        self._kernels = kernels
        self._begins = flat_begins(schema)
        self._accumulator = Accumulator(schema)
        self._folders_count = min(MAX_FOLDERS, os.cpu_count() or 1)
        self._folders = ThreadPoolExecutor(max_workers=self._folders_count, thread_name_prefix="fold")
        self._strategy: MeanStrategy | None = None
        self._scale_bits = 0
        self._weight = 0
        self._noise: Differential | None = None
        self._check = np.zeros(1, dtype=np.int64)
        """The sum of the masked inputs' last elements."""

    def start(self, strategy: MeanStrategy, scale_bits: int, noise: Differential | None = None) -> None:
        """Begin an attempt without updates. ``noise`` is differential privacy for clients."""
        self._noise, self._check = noise, np.zeros(1, dtype=np.int64)
        self._accumulator.reset()  # touches the memory now, while clients train, not when an update is folded
        self._strategy, self._scale_bits, self._weight = strategy, scale_bits, 0
        self.judgements = []

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:
        """Add an update.

        Raises:
            OSError: It cannot be read again; the attempt is lost.
        """
        fold = partial(
            self._accumulator.fold,
            self._kernels.current,
            scale_bits=self._scale_bits,
            weight=weight,
            limit=upload.limit,
        )
        assert self._strategy is not None
        limit = self._noise.clip_norm if self._noise else self._strategy.clip_norm
        factor, norm = clipping((values for _, values in pieces(upload, self._begins)), limit)
        self._note_clipped(client, norm)
        for begin, values in pieces(upload, self._begins):
            if factor < 1.0:
                fold_scaled(fold, begin, values, factor)
            elif values.size < PARALLEL_ELEMENTS:
                fold(begin, values)
            else:
                self._fold_in_parallel(fold, begin, values)
        self._weight += weight

    def add_sum(self, upload: VerifiedSum, *, weight: int) -> None:
        """Add the partial sum of a host; ``weight`` is that of all its updates.

        Raises:
            OSError: It cannot be read again; the attempt is lost.
        """
        self._add_integers(upload.staged)
        for entry in upload.entries:
            self._note_clipped(entry.client, entry.clipped_norm)
        self._weight += weight

    def add_masked(self, upload: MaskedUpload) -> None:
        """Add the masked input of a party.

        Raises:
            OSError: It cannot be read again; the attempt is lost.
        """
        self._add_integers(upload.staged)
        end = upload.staged.total_bytes
        for block in upload.staged.blocks(end - SUM_BYTES, end):
            self._check += np.frombuffer(block, dtype=SUM_TYPE)

    def unmask(self, seeds: Sequence[str], *, weight: int) -> None:
        """Remove the self masks, once; ``weight`` is that of all updates. Raises `MasksError`."""
        unmask_array(self._accumulator.sums, self._check, seeds)
        self._weight = weight

    def add_noise(self, clients: int) -> None:
        """Add the attempt's noise, if it has any, once. The mean is then that of a fixed number of clients."""
        if self._noise is not None:
            add_noise(self._accumulator.sums, self._noise, self._scale_bits)
            self._weight = clients

    def _add_integers(self, staged: Sink) -> None:
        begin = 0
        for block in staged.blocks(0, SUM_BYTES * self.schema.elements):
            sums = np.frombuffer(block, dtype=SUM_TYPE)
            self._accumulator.add(begin, sums)
            begin += sums.size

    def _note_clipped(self, client: int, norm: float | None) -> None:
        limit = None if self._strategy is None else self._strategy.clip_norm
        if norm is not None and limit is not None:
            evidence = {"norm": norm, "limit": limit}
            self.judgements.append(Judgement(client=client, verdict=Verdict.CLIPPED, evidence=evidence))

    def _fold_in_parallel(self, fold: Callable[[int, Values], None], begin: int, values: Values) -> None:
        """Fold with several threads, each on sums of its own, so that the result does not depend on their number."""
        part = -(-values.size // self._folders_count)
        begins = range(0, values.size, part)
        parts = [values[at : at + part] for at in begins]
        deque(self._folders.map(fold, [begin + at for at in begins], parts), maxlen=0)

    def next_model(self, round_number: int, base: CheckpointInfo) -> tuple[Iterator[memoryview], NewState | None]:
        """Return the data of the next model, and the strategy's next state, which has to be written first.

        May be called again after a failure.

        Raises (now, or when the data are read):
            OSError: A file cannot be read.
            UnusableModelError: The strategy failed, or a value is not finite.
        """
        strategy = self._strategy
        assert strategy is not None
        mean = partial(self._accumulator.quotients, total_weight=self._weight, scale_bits=self._scale_bits)
        data = self._next_data(strategy, mean, base, round_number)
        if not strategy.initial_state:
            return data, None
        # Each array of the state is one tensor, in float64 if any of the model's tensors is.
        dtype = DType.F64 if any(tensor.dtype is DType.F64 for tensor in self.schema.tensors) else DType.F32
        shape = (self.schema.elements,)
        tensors = TensorSchema.of(TensorSpec(name=name, dtype=dtype, shape=shape) for name in strategy.initial_state)
        return data, NewState(tensors, self._next_state(strategy, mean, base, tensors))

    def _next_state(
        self, strategy: MeanStrategy, mean: Elements, base: CheckpointInfo, tensors: TensorSchema
    ) -> Iterator[memoryview]:
        """Yield the data of the strategy's next state, in the order of `TensorSchema.placements`."""
        info = self._store.state_of(base)
        with nullcontext() if info is None else self._store.open(state_name(info.round)) as file:
            before = None if file is None else StateFile(file)
            if before is not None and before.header.schema != tensors:
                raise UnusableModelError(
                    f"round {base.round} was committed with a state that does not match the current strategy"
                )
            for placement, begin in product(tensors.placements, range(0, self.schema.elements, BLOCK_ELEMENTS)):
                spec, count = placement.spec, min(BLOCK_ELEMENTS, self.schema.elements - begin)
                initial = np.full(count, strategy.initial_state[spec.name])
                old = initial if before is None else before.read(spec.name, begin, count)
                with named(strategy):
                    new = strategy.advance(spec.name, old, mean(begin, count))
                yield narrowed(spec, checked(new, count, strategy)).view(np.uint8).data

    def _next_data(
        self, strategy: MeanStrategy, mean: Elements, base: CheckpointInfo, round_number: int
    ) -> Iterator[memoryview]:
        """Yield the next model; the strategy's next state is written before the first block is read."""
        with self._store.open(state_name(round_number)) if strategy.initial_state else nullcontext() as file:
            stored = None if file is None else StateFile(file)

            def change(begin: int, count: int) -> Floats:
                state = {name: stored.read(name, begin, count) for name in strategy.initial_state} if stored else {}
                with named(strategy):
                    result = strategy.change(mean(begin, count), MappingProxyType(state))
                    factor = float(strategy.round_factor(round_number))
                change = checked(result, count, strategy)
                return change if factor == 1.0 else factor * change

            yield from next_data(self._store, base, change, BLOCK_ELEMENTS, mean)

    def stop(self) -> None:
        """Free everything."""
        self._folders.shutdown(wait=False, cancel_futures=True)
