"""Keep the aggregation classes of earlier releases working for code that imports them. fedjob itself uses none.

Each of those classes both collected a round's updates and computed the next model. Here it collects them with its
successor, and hands the totals to the round's step, which calls the algorithm on the checkpoint ``base``. Only
`fedjob_protocol._compat.old_names` imports this.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any, Final, TypeAlias

import numpy as np

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._aggregation.elements import Elements, MaskedUpload, VerifiedUpload
from fedjob_aggregator._aggregation.folding import WeightedSums
from fedjob_aggregator._aggregation.next_model import data_of, files_of, step_from, tensors_in
from fedjob_aggregator._aggregation.spooling import Spool
from fedjob_aggregator._aggregation.totals import AttemptTotals
from fedjob_aggregator._storage.checkpoints import CheckpointStore, NewState
from fedjob_aggregator._storage.disk import read_blocks
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._privacy.settings import Differential
from fedjob_protocol._steps.averaging import as_algorithm, checked
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol._steps.lazy_arrays import Tensors, narrowed
from fedjob_protocol._steps.step import wrap_errors
from fedjob_protocol._storage.job_folder import file_header
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol.aggregator_api import CheckpointInfo, Judgement, checkpoint_name
from fedjob_protocol.algorithms import UPDATE, AlgorithmError, Totals
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_protocol.strategies._newton import Newton
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy

__all__ = ["checked", "narrowed"]

ACCEPTED_KEY: Final = "fedjob.newton"
UnusableModelError = AlgorithmError
named = wrap_errors
Files: TypeAlias = tuple[Iterator[memoryview], NewState | None]


def _totals_of(values: Mapping[str, Any]) -> Totals:
    """Return totals without the clients' weights and number, which these classes do not know."""
    return Totals(values, weights={}, num_clients=0)


class Folding(WeightedSums):
    """Weighted sums together with their strategy."""

    def __init__(self, store: CheckpointStore, schema: TensorSchema, kernels: KernelChoice) -> None:
        super().__init__(schema, kernels)
        self._store = store

    def start(self, strategy: MeanStrategy, scale_bits: int, noise: Differential | None = None) -> None:
        """Begin an attempt without updates."""
        self._algorithm = as_algorithm(strategy)
        self.reset(scale_bits, strategy.clip_norm, noise)

    def next_model(self, round_number: int, base: CheckpointInfo) -> Files:
        """Return the data of the next model, and the strategy's next state."""
        step = step_from(self._store, self._algorithm, round_number, base)
        means = step.layout.unpack(self.mean, {})
        return files_of(step.finish(_totals_of(means)))


class Spooling(Spool):
    """A spool together with its strategy."""

    def __init__(self, store: CheckpointStore, schema: TensorSchema, strategy: RobustStrategy) -> None:
        super().__init__(store.staging_folder, schema)
        self._store = store
        self._algorithm = as_algorithm(strategy)

    def next_model(self, round_number: int, base: CheckpointInfo) -> Files:
        """Return the data of the next model."""
        step = step_from(self._store, self._algorithm, round_number, base)
        return files_of(step.finish(_totals_of({UPDATE: self})))


class Summing:
    """The totals of a step of Newton's method."""

    def __init__(self, store: CheckpointStore, strategy: Newton) -> None:
        layout = _newton_layout(store)
        self._store = store
        self._strategy = strategy
        self._totals = AttemptTotals(layout, WeightedSums(layout.weighted, KernelChoice()))
        self.judgements: list[Judgement] = []
        self.fit: Fit | None = None
        self.metadata: dict[str, str] = {}

    def add(self, upload: VerifiedUpload, **_: int) -> None:
        """Add a site's sums."""
        self._totals.add(upload, client=0, weight=1)

    def add_masked(self, upload: MaskedUpload) -> None:
        """Add a party's masked sums."""
        self._totals.add_masked(upload)

    def unmask(self, seeds: Sequence[str], **_: int) -> None:
        """Remove the self masks."""
        self._totals.unmask(seeds, weight=1)

    def next_model(self, round_number: int, base: CheckpointInfo) -> Files:
        """Return the data of the next model."""
        step = step_from(self._store, self._strategy, round_number, base)
        checkpoint = step.finish(self._totals.read(weights={}, num_clients=0))
        self.fit = checkpoint.state.fit
        self.metadata = dict(checkpoint.metadata)
        return files_of(checkpoint)

    def stop(self) -> None:
        """Free the sums."""
        self._totals.updates.stop()


def expected_sums(store: CheckpointStore) -> TensorSchema:
    """Return the tensors of an upload for Newton."""
    return _newton_layout(store).schema


def _newton_layout(store: CheckpointStore) -> Layout:
    if (base := store.manifest.committed) is None:
        raise Refusal(ErrorCode.BAD_REQUEST, "strategy Newton needs a committed model")
    try:
        return step_from(store, Newton(), base.round + 1, base).layout
    except AlgorithmError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error


def next_data(
    store: CheckpointStore, base: CheckpointInfo, change: Elements, block_elements: int, mean: Elements | None = None
) -> Iterator[memoryview]:
    """Yield the data of base + change. Running statistics, as of BatchNorm, change by ``mean`` instead."""
    model, _ = tensors_in(store, checkpoint_name(base.round), base.bytes)

    def read(name: str, begin: int, count: int) -> Floats:
        first = model.begins[name] + begin
        if mean and name in store.statistics():
            return mean(first, count)
        return change(first, count)

    step = step_from(store, as_algorithm(FedAvg()), base.round + 1, base)
    moved = step.finish(_totals_of({UPDATE: Tensors(model.schema, read)})).model
    return data_of(Tensors(moved.schema, moved.read, block_elements))


class StateFile:
    """A strategy's state, opened for reading."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self.header = file_header(file, os.fstat(file.fileno()).st_size)

    def read(self, name: str, begin: int, count: int) -> Floats:
        """Return some consecutive elements of an array.

        Raises:
            OSError: The file cannot be read.
        """
        placement = next(placement for placement in self.header.placements if placement.spec.name == name)
        size = placement.spec.dtype.bytes
        first = self.header.data_begin + placement.begin + size * begin
        (block,) = read_blocks(self._file, first, first + size * count, size * count)
        return np.frombuffer(block, dtype=placement.spec.dtype.numpy).astype(np.float64)
