"""Add the updates of a process's clients up to its input to a secure sum, with the aggregator's own arithmetic.

The aggregator sees only masked integers, so each process does the weighting, clipping and rounding itself. The model is
then the same as without masks, bit for bit. An update has two kinds of tensors:

- float32 tensors are *weighted*. With 30 scale bits, a change of 0.25 at a client of weight 40 becomes the 64-bit
  integer ``40 * rint(0.25 * 2**30)``. All such tensors form one flat array.
- float64 tensors are *exact* sums, such as the gradient of a regression. They become *wide* integers of 256 bits,
  without a weight.

An overflow under masks could not be noticed. So each participant may use only its share of the integers' range.

A process with several clients keeps one accumulator. One with a single client keeps its update instead, at half the
size or less, and computes the integers whenever they are read.
"""

from collections.abc import Iterator, Sequence
from functools import partial

import numpy as np

from fedjob_client._secure.inputs import Input
from fedjob_client._secure.large_data import BLOCK_BYTES, LARGE_BYTES, InputLostError, LargeData, Source, blocks_in
from fedjob_client._training.encoding import EncodedUpdate, arrays_of, schema_of, weighted_values
from fedjob_client._training.folding import clipping_of, fold_update, largest_of
from fedjob_client.trainer import Params
from fedjob_protocol._messages.partial_sums import ROUNDING, SUM_TYPE
from fedjob_protocol._numerics.accumulator import Accumulator, NumpyKernels, Sums, largest_value
from fedjob_protocol._numerics.array_types import Values
from fedjob_protocol._numerics.clipping import fold_scaled
from fedjob_protocol._numerics.fixed_point import SUM_BYTES, SUM_LIMIT, fitting
from fedjob_protocol._numerics.sums import LARGEST, to_fixed
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
from fedjob_protocol._privacy.masks import wide_bytes, wide_sum
from fedjob_protocol._privacy.settings import most_spent
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule


class TooLargeError(Exception):
    """An update does not fit into the sum. The message tells no value."""


def fits(given: Input, rule: SumRule) -> bool:
    """Return whether the input of an earlier attempt is intact, and fits into a sum that may have more participants."""
    largest = 0
    try:
        for block in given.array_blocks():
            values = np.frombuffer(block, dtype=SUM_TYPE)
            largest = max(largest, int(values.max()), -int(values.min()))
    except InputLostError:
        return False
    share_per_client = SUM_LIMIT // rule.participants
    return largest <= len(given.examples) * share_per_client


class UpdateSum:
    """The sum of some clients in one round, which continues an earlier input if there is one.

    A large earlier input that is only in memory is used up by the first update, so that there is never a second sum.

    ``context`` is the digest of job and round, and ``rule`` has the aggregator's weighting, clipping and scale. With
    ``is_host``, several updates are expected, so the first is not kept.
    """

    def __init__(self, context: str, rule: SumRule, earlier: Input | None, *, is_host: bool = False) -> None:
        if earlier is None:
            earlier = Input(context=context, examples={}, form="wide", data=b"")
        self._context = context
        self._rule = rule
        self._is_host = is_host
        self._examples = dict(earlier.examples)
        self._reports = dict(earlier.reports)
        self._spending = earlier.spending
        self._terms = earlier.terms
        self._wide = earlier.wide
        self._earlier_data = earlier.data if isinstance(earlier.data, LargeData) else None
        self._array_bytes = earlier.array_bytes
        self._source: Source = earlier.array_blocks
        """Yields the sums of the weighted tensors."""
        self._accumulator: Accumulator | None = None
        """The memory behind `_source`, as long as no input shares it."""

    @property
    def size(self) -> int:
        """The size of the sum in bytes."""
        return self._array_bytes + len(self._wide)

    def add(self, client: int, update: EncodedUpdate, terms: str | None = None) -> None:
        """Add an update, whole or not at all. ``terms`` is the digest of the site's settings during its training.

        Raises:
            TooLargeError: Clamping it would change the model, and sending it alone would expose it.
        """
        if update.examples > MAX_EXAMPLES:
            raise TooLargeError(f"it claims more than {MAX_EXAMPLES} examples")
        wide = self._with_exact(arrays_of(update, DType.F64))
        weighted = [spec for spec in schema_of(update).tensors if spec.dtype is DType.F32]
        if weighted:
            self._add_weighted(update, TensorSchema.of(weighted))
        self._wide = wide
        self._examples[client] = update.examples
        self._reports[client] = update.report
        self._terms = terms
        self._spending = most_spent([self._spending, update.report.spending])

    def input(self) -> Input | None:
        """Return the sum; ``None`` if it has no client."""
        if not self._examples:
            return None
        memory = self._accumulator
        self._accumulator = None  # it now belongs to the input
        has_array = self._array_bytes > 0
        data: bytes | LargeData
        if self._array_bytes > LARGE_BYTES:
            data = LargeData(self._source, self._array_bytes, self._wide, memory=memory)
        else:
            data = b"".join((*self._source(), self._wide))
        return Input(
            context=self._context,
            terms=self._terms,
            examples=dict(sorted(self._examples.items())),
            form="array" if has_array else "wide",
            data=data,
            wide_bytes=len(self._wide) if has_array else 0,
            spending=self._spending,
            reports=dict(self._reports),
            weights=self._rule if has_array else None,
        )

    def _with_exact(self, arrays: Params) -> bytes:
        """Return the wide integers with an update's exact tensors added. The sum itself does not change."""
        for name, array in arrays.items():
            if not (np.abs(array) <= LARGEST).all():
                raise TooLargeError(f"the sum {name!r} is not finite, or above {LARGEST:.4g}; use larger units")
        data = wide_bytes(to_fixed(value) for array in arrays.values() for value in array.ravel().tolist())
        return wide_sum(self._wide, data) if self._wide else data

    def _add_weighted(self, update: EncodedUpdate, schema: TensorSchema) -> None:
        rule = self._rule
        weight = rule.weight(update.examples)
        clip_factor, _norm = clipping_of(update, rule)
        limit = fitting(weight, rule.participants, rule.scale_bits)  # the largest value within this client's share
        largest = largest_of(update)
        if clip_factor < 1:
            largest *= clip_factor * ROUNDING  # a clipped value is rounded to float32, perhaps upwards
        if largest > limit:
            name = _largest_tensor(update, schema.tensors)
            problem = f"tensor {name!r} changes by more than {limit:.4g}, which secure aggregation cannot hold"
            raise TooLargeError(f"{problem}; lower the learning rate, scale the features, or use weighting Uniform")
        is_first = self._array_bytes == 0
        if is_first and not self._is_host and update.rounding is None:
            self._source = partial(_folded_blocks, update, rule, clip_factor)
        else:
            if self._accumulator is None:
                taken = self._earlier_data.take_memory() if self._earlier_data else None
                self._accumulator = taken or _accumulated(schema, self._source)
                self._source = partial(_blocks_of, self._accumulator.sums)
            fold_update(self._accumulator, update, rule, clip_factor)
        self._array_bytes = SUM_BYTES * schema.elements


def _folded_blocks(update: EncodedUpdate, rule: SumRule, clip_factor: float) -> Iterator[memoryview]:
    """Yield the integers that `fold_update` would add."""
    block_values = BLOCK_BYTES // SUM_BYTES
    weight = rule.weight(update.examples)
    kernels = NumpyKernels()

    def fold(sums: Sums, begin: int, values: Values) -> None:
        kernels.fold(sums[begin : begin + values.size], values, rule.scale_bits, weight)

    for _, piece in weighted_values(update):
        for begin in range(0, piece.size, block_values):
            values = piece[begin : begin + block_values]
            sums = np.zeros(values.size, np.int64)
            if clip_factor < 1:
                fold_scaled(partial(fold, sums), 0, values, clip_factor)
            else:
                fold(sums, 0, values)
            yield from _blocks_of(sums)


def _blocks_of(sums: Sums) -> Iterator[memoryview]:
    return blocks_in(sums.astype(SUM_TYPE, copy=False).view(np.uint8).data)


def _accumulated(schema: TensorSchema, source: Source) -> Accumulator:
    """Return an accumulator that begins with the integers of a source."""
    accumulator = Accumulator(schema)
    begin = 0
    for block in source():
        sums = np.frombuffer(block, dtype=SUM_TYPE)
        accumulator.add(begin, sums)
        begin += sums.size
    return accumulator


def _largest_tensor(update: EncodedUpdate, weighted: Sequence[TensorSpec]) -> str:
    """Return the name of the first tensor with the largest absolute value."""
    largest = -1.0
    index = 0
    for begin, values in weighted_values(update):
        if (value := largest_value(NumpyKernels(), values)) > largest:
            largest = value
            index = begin + int(np.abs(values).argmax())
    ends = np.cumsum([spec.elements for spec in weighted])
    return weighted[int(np.searchsorted(ends, index, side="right"))].name
