"""Collect the updates of a round, and compute the next model from them.

`Folding` adds them to exact sums, for strategies that start from the mean; `Spooling` keeps them on disk, for those
that look at all updates. Used by the writer alone, one step at a time. Besides the sums it needs a few blocks of
memory, whatever the size of the model.

Elements are indexed over the model's tensors in order of names.
"""

import math
import os
import tempfile
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import groupby, product
from types import MappingProxyType
from typing import IO, Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

from fedjob_aggregator.aggregation.accumulator import Accumulator, KernelChoice, Values
from fedjob_aggregator.storage.checkpoints import CheckpointStore, NewState
from fedjob_aggregator.storage.disk import Sink, read_blocks, write_all
from fedjob_protocol.aggregator_api import CheckpointInfo, Judgement, Verdict, checkpoint_name, state_name
from fedjob_protocol.description import VARIANCES
from fedjob_protocol.errors import FedJobError
from fedjob_protocol.stored import file_header
from fedjob_protocol.strategies.strategy import Finding, Floats, MeanStrategy, RobustStrategy
from fedjob_protocol.tensors import DType, Header, TensorSchema, TensorSpec

BLOCK_ELEMENTS: Final = 1 << 17
"""Elements of the next model that are computed at a time: 1 MiB of float64."""
PIECE_ELEMENTS: Final = 1 << 16
"""Elements whose squares are summed at a time."""
PARALLEL_ELEMENTS: Final = 1 << 18
"""From this size on, a piece of an update is folded by several threads."""
MAX_FOLDERS: Final = 4
"""More threads do not help: these use the whole bandwidth of the memory."""
VALUES_IN_MEMORY: Final = 1 << 21
"""Values of all spooled updates together that are processed at a time: 16 MiB of float64."""
VALUE_BYTES: Final = 4

Elements: TypeAlias = Callable[[int, int], Floats]
"""Return values of some consecutive elements, given the index of the first and their number."""


class UnusableModelError(FedJobError):
    """The strategy cannot make a model of these updates, now or later."""


# Updates


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifiedUpload:
    """An upload that may be folded."""

    header: Header
    staged: Sink
    limit: float = math.inf
    """Largest absolute value that fits into the sums; infinity if all values do."""


def flat_begins(schema: TensorSchema) -> dict[str, int]:
    """Return the index of the first element of each tensor."""
    begins, begin = {}, 0
    for spec in schema.tensors:
        begins[spec.name] = begin
        begin += spec.elements
    return begins


def pieces(upload: VerifiedUpload, begins: Mapping[str, int]) -> Iterator[tuple[int, Values]]:
    """Yield the values of an update piece by piece, each with the index of its first element.

    Args:
        upload: An update with exactly the tensors of the model, in float32 and in any order.
        begins: `flat_begins` of the model.

    Raises:
        OSError: The upload cannot be read again.
    """
    data_begin = upload.header.data_begin
    # Tensors that follow one another in the file as well as in the model are read as one.
    for _, run in groupby(upload.header.placements, lambda item: begins[item.spec.name] - item.begin // 4):
        placements = list(run)
        begin = begins[placements[0].spec.name]
        for block in upload.staged.blocks(data_begin + placements[0].begin, data_begin + placements[-1].end):
            values = np.frombuffer(block, dtype="<f4")
            yield begin, values
            begin += values.size


# The mean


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

    def start(self, strategy: MeanStrategy, scale_bits: int) -> None:
        """Begin an attempt without updates."""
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
        factor = self._clip(upload, client)
        for begin, values in pieces(upload, self._begins):
            if factor < 1.0:
                _fold_scaled(fold, begin, values, factor)
            elif values.size < PARALLEL_ELEMENTS:
                fold(begin, values)
            else:
                self._fold_in_parallel(fold, begin, values)
        self._weight += weight

    def _fold_in_parallel(self, fold: Callable[[int, Values], None], begin: int, values: Values) -> None:
        """Fold with several threads, each on sums of its own, so that the result does not depend on their number."""
        part = -(-values.size // self._folders_count)
        begins = range(0, values.size, part)
        parts = [values[at : at + part] for at in begins]
        deque(self._folders.map(fold, [begin + at for at in begins], parts), maxlen=0)

    def _clip(self, upload: VerifiedUpload, client: int) -> float:
        """Return the factor that scales an update to the largest norm: 1 / max(1, ||delta||_2 / M).

        Sun et al., "Can You Really Backdoor Federated Learning?", 2019, "norm thresholding of updates".
        """
        limit = None if self._strategy is None else self._strategy.clip_norm
        if limit is None:
            return 1.0
        norm = math.sqrt(sum_of_squares(values for _, values in pieces(upload, self._begins)))
        if norm <= limit:
            return 1.0
        evidence = {"norm": norm, "limit": limit}
        self.judgements.append(Judgement(client=client, verdict=Verdict.CLIPPED, evidence=evidence))
        return limit / norm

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


def sum_of_squares(values: Iterable[Values]) -> float:
    """Return the exact sum of the squares of pieces: it has the same bits in any order and wherever they are staged."""
    return math.fsum(
        float(np.square(piece[begin : begin + PIECE_ELEMENTS], dtype=np.float64).sum())
        for piece in values
        for begin in range(0, piece.size, PIECE_ELEMENTS)
    )


def _fold_scaled(fold: Callable[[int, Values], None], begin: int, values: Values, factor: float) -> None:
    """Fold values that are scaled and rounded to float32 first."""
    for at in range(0, values.size, PIECE_ELEMENTS):
        scaled = values[at : at + PIECE_ELEMENTS].astype(np.float64) * factor
        fold(begin + at, scaled.astype(np.float32))


# All updates


class Spooling:
    """Writes the updates of one attempt to an unnamed file, which no crash leaves behind.

    For strategies that look at all updates: once the round is closed, they see this object as `strategy.Updates`.

    Raises:
        OSError: The file cannot be created.
    """

    def __init__(self, store: CheckpointStore, schema: TensorSchema, strategy: RobustStrategy) -> None:
        self._store = store
        self._begins = flat_begins(schema)
        self._elements = schema.elements
        self._strategy = strategy
        self._file: IO[bytes] = tempfile.TemporaryFile(  # noqa: SIM115 - closed by `stop`
            dir=store.staging_folder, buffering=0
        )
        self._rows: dict[int, int] = {}
        self._weights: dict[int, int] = {}
        self._kept: list[int] = []
        """Positions of the updates that the strategy selected."""
        self._findings: dict[int, Finding] = {}
        self._squares = np.zeros(0)
        """Squared distance of each selected update from the change of the model, as far as that was computed."""

    def add(self, upload: VerifiedUpload, *, client: int, weight: int) -> None:
        """Add an update.

        Raises:
            OSError: It cannot be read again or stored; the attempt is lost.
        """
        if not weight:
            return
        spool_row = len(self._rows)
        for begin, values in pieces(upload, self._begins):
            self._file.seek(VALUE_BYTES * (spool_row * self._elements + begin))
            write_all(self._file.write, values.data.cast("B"))
        self._rows[client], self._weights[client] = spool_row, weight

    def next_model(self, _round_number: int, base: CheckpointInfo) -> tuple[Iterator[memoryview], None]:
        """Return the next model; as `Folding.next_model`."""
        if len(self.clients) < (least := self._strategy.least_updates):
            raise UnusableModelError(f"{len(self.clients)} clients have examples, but the strategy needs {least}")
        with named(self._strategy):
            selection = self._strategy.select(self)
            self._kept, self._findings = sorted(set(selection.kept)), dict(selection.findings)
        if not self._kept or not {*self._kept, *self._findings} <= set(range(len(self.clients))):
            name = type(self._strategy).__name__
            raise UnusableModelError(f"{name} selected {self._kept} of {len(self.clients)} updates")
        self._squares = np.zeros(len(self._kept))
        return next_data(self._store, base, self._change, self.block_elements), None

    def _change(self, begin: int, count: int) -> Floats:
        """Return the change of some consecutive elements."""
        values = self.read(self._kept, begin, count)
        examples = [self._weights[self.clients[position]] for position in self._kept]
        with named(self._strategy):
            combined = self._strategy.combine_weighted(values, examples)
        change = checked(combined, count, self._strategy)
        self._squares += np.square(values - change).sum(axis=1)
        return change

    @property
    def judgements(self) -> list[Judgement]:
        """Updates that were rejected or that are outliers; complete once the data of the next model were read."""
        with named(self._strategy):
            remarks = self._strategy.review(np.sqrt(self._squares))
            found = {self._kept[position]: finding for position, finding in remarks.items()} | self._findings
            return [
                # JSON has no infinite numbers
                Judgement(
                    client=self.clients[position],
                    verdict=finding.verdict,
                    evidence={name: value for name, value in finding.evidence.items() if math.isfinite(value)},
                )
                for position, finding in found.items()
            ]

    def stop(self) -> None:
        """Free the disk space."""
        self._file.close()

    # The updates of the closed round

    @cached_property
    def clients(self) -> Sequence[int]:
        """Index of each client."""
        return sorted(self._rows)

    @property
    def examples(self) -> Sequence[int]:
        """Weight of each update."""
        return [self._weights[client] for client in self.clients]

    @property
    def block_elements(self) -> int:
        """Number of elements of each update to process at a time."""
        return max(1, min(BLOCK_ELEMENTS, VALUES_IN_MEMORY // len(self.clients)))

    def read(self, positions: Sequence[int], begin: int, count: int) -> Values:
        """Return some consecutive elements of updates, as an array of shape (positions, count).

        Raises:
            OSError: The file cannot be read.
        """
        rows = np.empty((len(positions), count), dtype=np.float32)
        for row, position in zip(rows, positions, strict=True):
            spool_row, size = self._rows[self.clients[position]], VALUE_BYTES * count
            first = VALUE_BYTES * (spool_row * self._elements + begin)
            for block in read_blocks(self._file, first, first + size, size):
                row[:] = np.frombuffer(block, dtype="<f4")
        return rows

    @cached_property
    def squared_distances(self) -> Floats:
        """Squared L2 distance of each pair of updates.

        |x - y|^2 = |x|^2 + |y|^2 - 2 x.y, after the mean of each element is subtracted: that does not change the
        distances, and keeps the digits of updates that are similar.
        """
        products = np.zeros((len(self.clients), len(self.clients)))
        for begin in range(0, self._elements, self.block_elements):
            count = min(self.block_elements, self._elements - begin)
            block = self.read(range(len(self.clients)), begin, count).astype(np.float64)
            centred = block - block.mean(axis=0)
            products += centred @ centred.T
        lengths = np.diagonal(products)
        distances: Floats = np.maximum(lengths[:, None] + lengths[None, :] - (products + products.T), 0.0)
        np.fill_diagonal(distances, 0.0)
        return distances


# The next model


@contextmanager
def named(strategy: object) -> Iterator[None]:
    """Convert exceptions of a strategy to `UnusableModelError`, except those about files and memory."""
    try:
        yield
    except (OSError, MemoryError, FedJobError):
        raise
    except Exception as error:
        name = type(strategy).__name__
        raise UnusableModelError(f"strategy {name} raised {type(error).__name__}: {str(error)[:500]}") from error


def checked(result: Any, count: int, strategy: object) -> Floats:
    """Return the result of a strategy if it is an array of ``count`` float64 values.

    Raises:
        UnusableModelError: It is something else.
    """
    if not isinstance(result, np.ndarray) or result.shape != (count,) or result.dtype != np.float64:
        seen = f"{result.dtype} of shape {result.shape}" if isinstance(result, np.ndarray) else type(result).__name__
        raise UnusableModelError(f"{type(strategy).__name__} returned {seen}, not {count} float64 values")
    return result


def initial_data(upload: VerifiedUpload) -> Iterator[memoryview]:
    """Yield the data of an uploaded model in the order of `TensorSchema.placements`.

    Raises:
        OSError: The upload cannot be read again.
    """
    header = upload.header
    placements = {placement.spec.name: placement for placement in header.placements}
    for target in header.schema.placements:
        placement = placements[target.spec.name]
        if placement.begin < placement.end:
            yield from upload.staged.blocks(header.data_begin + placement.begin, header.data_begin + placement.end)


def next_data(
    store: CheckpointStore, base: CheckpointInfo, change: Elements, block_elements: int, mean: Elements | None = None
) -> Iterator[memoryview]:
    """Yield the data of base + change, in the order of `TensorSchema.placements`.

    Statistics change by ``mean`` instead: momentum would carry a variance below zero.

    Raises:
        OSError: A file cannot be read.
        UnusableModelError: The strategy failed, or a value is not finite in the model's type.
    """
    with store.open(checkpoint_name(base.round)) as model:
        header = file_header(model, base.bytes)
        begins, statistics = flat_begins(header.schema), store.statistics()
        for placement in header.schema.placements:
            begin, end = header.data_begin + placement.begin, header.data_begin + placement.end
            name = placement.spec.name
            element, step = begins[name], mean if mean and name in statistics else change
            for block in read_blocks(model, begin, end, block_elements * placement.spec.dtype.bytes):
                values = np.frombuffer(block, dtype=placement.spec.dtype.numpy)
                moved = step(element, values.size) + values
                if name in statistics and name.endswith(VARIANCES):
                    moved[moved < 0] = 0  # the rounding of an update can exceed a tiny variance
                yield narrowed(placement.spec, moved).view(np.uint8).data
                element += values.size


def narrowed(spec: TensorSpec, wide: Floats) -> npt.NDArray[Any]:
    """Round values to the type of their tensor.

    Raises:
        UnusableModelError: A value is not finite in that type.
    """
    with np.errstate(over="ignore"):  # checked below
        result = wide.astype(spec.dtype.numpy)
    if not np.isfinite(result).all():
        raise UnusableModelError(f"the next value of {spec.name!r} is not finite in {spec.dtype}")
    return result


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
