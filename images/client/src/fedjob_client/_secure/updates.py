"""Add the updates of a process's clients up to its input to a secure sum, with the aggregator's own arithmetic.

The aggregator sees only masked integers, so each process does the weighting, clipping and rounding itself. The model is
then the same as without masks, bit for bit. An update has two kinds of tensors:

- float32 tensors are *weighted*. With 30 scale bits, a change of 0.25 at a client of weight 40 becomes the 64-bit
  integer ``40 * rint(0.25 * 2**30)``. All such tensors form one flat array.
- float64 tensors are *exact* sums, such as the gradient of a regression. They become *wide* integers of 256 bits,
  without a weight.

An overflow under masks could not be noticed. So each participant may use only its share of the integers' range.
"""

import numpy as np

from fedjob_client._secure.inputs import Input
from fedjob_client._training.encoding import EncodedUpdate, arrays_of, schema_of
from fedjob_client._training.folding import clipping_of, fold_update, largest_of
from fedjob_client.trainer import Params
from fedjob_protocol._messages.partial_sums import ROUNDING, SUM_TYPE
from fedjob_protocol._numerics.accumulator import Accumulator
from fedjob_protocol._numerics.fixed_point import SUM_LIMIT, fitting
from fedjob_protocol._numerics.sums import LARGEST, to_fixed
from fedjob_protocol._numerics.tensors import DType, TensorSchema
from fedjob_protocol._privacy.masks import wide_bytes, wide_sum
from fedjob_protocol._privacy.settings import most_spent
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule


class TooLargeError(Exception):
    """An update does not fit into the sum. The message tells no value."""


def fits(given: Input, rule: SumRule) -> bool:
    """Return whether the input of an earlier attempt fits into a sum that may have more participants."""
    if given.form != "array":
        return True
    array, _ = given.parts
    values = np.frombuffer(array, dtype=SUM_TYPE)
    largest = max(int(values.max(initial=0)), -int(values.min(initial=0)))
    share_per_client = SUM_LIMIT // rule.participants
    return largest <= len(given.examples) * share_per_client


class UpdateSum:
    """The sum of some clients in one round, which continues an earlier input if there is one.

    ``context`` is the digest of job and round, and ``rule`` has the aggregator's weighting, clipping and scale. Further
    keyword arguments, which callers of earlier releases pass, are ignored.
    """

    def __init__(self, context: str, rule: SumRule, earlier: Input | None, **_: bool) -> None:
        if earlier is None:
            earlier = Input(context=context, examples={}, form="wide", data=b"")
        self._context = context
        self._rule = rule
        self._examples = dict(earlier.examples)
        self._reports = dict(earlier.reports)
        self._spending = earlier.spending
        self._terms = earlier.terms
        self._earlier_array, self._wide = earlier.parts
        self._accumulator: Accumulator | None = None
        """The sums of the weighted tensors. The first update creates it, and moves `_earlier_array` into it."""

    @property
    def size(self) -> int:
        """The size of the sum in bytes."""
        array_bytes = self._accumulator.sums.nbytes if self._accumulator else len(self._earlier_array)
        return array_bytes + len(self._wide)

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
        array = self._earlier_array
        if self._accumulator is not None:
            array = self._accumulator.sums.astype(SUM_TYPE, copy=False).tobytes()
        return Input(
            context=self._context,
            terms=self._terms,
            examples=dict(sorted(self._examples.items())),
            form="array" if array else "wide",
            data=array + self._wide,
            wide_bytes=len(self._wide) if array else 0,
            spending=self._spending,
            reports=dict(self._reports),
            weights=self._rule if array else None,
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
            arrays = arrays_of(update, DType.F32)
            name = max(arrays, key=lambda name: float(np.abs(arrays[name]).max(initial=0)))
            problem = f"tensor {name!r} changes by more than {limit:.4g}, which secure aggregation cannot hold"
            raise TooLargeError(f"{problem}; lower the learning rate, scale the features, or use weighting Uniform")
        if self._accumulator is None:
            self._accumulator = Accumulator(schema)
            self._accumulator.add(0, np.frombuffer(self._earlier_array, dtype=SUM_TYPE))
            self._earlier_array = b""
        fold_update(self._accumulator, update, rule, clip_factor)
