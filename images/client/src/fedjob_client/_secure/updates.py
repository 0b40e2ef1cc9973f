"""Add the updates of a party's clients to its input, with the aggregator's own arithmetic."""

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
    values = np.frombuffer(given.parts[0], dtype=SUM_TYPE)
    largest = max(int(values.max(initial=0)), -int(values.min(initial=0)))
    return largest <= len(given.examples) * (SUM_LIMIT // rule.participants)


class UpdateSum:
    """The sum of some clients in one round, which continues an earlier input if there is one."""

    def __init__(self, context: str, rule: SumRule, earlier: Input | None, **_: bool) -> None:
        self._context, self._rule = context, rule
        self._examples = dict(earlier.examples) if earlier else {}
        self._reports = dict(earlier.reports) if earlier else {}
        self._spending = earlier.spending if earlier else None
        self._terms = earlier.terms if earlier else None
        self._data, self._wide = earlier.parts if earlier else (b"", b"")
        self._accumulator: Accumulator | None = None

    @property
    def size(self) -> int:
        """Bytes of the sum."""
        return (self._accumulator.sums.nbytes if self._accumulator else len(self._data)) + len(self._wide)

    def add(self, client: int, update: EncodedUpdate, terms: str | None = None) -> None:
        """Add an update that was trained under a site's terms, whole or not at all.

        Raises:
            TooLargeError: Clamping it would change the model, and sending it alone would expose it.
        """
        if update.examples > MAX_EXAMPLES:
            raise TooLargeError(f"it claims more than {MAX_EXAMPLES} examples")
        wide = self._with_exact(arrays_of(update, DType.F64))
        if weighted := [spec for spec in schema_of(update).tensors if spec.dtype is DType.F32]:
            self._add_weighted(update, TensorSchema.of(weighted))
        self._wide = wide
        self._examples[client], self._reports[client], self._terms = update.examples, update.report, terms
        self._spending = most_spent([self._spending, update.report.spending])

    def input(self) -> Input | None:
        """Return the sum; ``None`` if it has no client."""
        if not self._examples:
            return None
        data = self._accumulator.sums.astype(SUM_TYPE, copy=False).tobytes() if self._accumulator else self._data
        return Input(
            context=self._context,
            terms=self._terms,
            examples=dict(sorted(self._examples.items())),
            form="array" if data else "wide",
            data=data + self._wide,
            wide_bytes=len(self._wide) if data else 0,
            spending=self._spending,
            reports=dict(self._reports),
            weights=self._rule if data else None,
        )

    def _with_exact(self, arrays: Params) -> bytes:
        for name, array in arrays.items():
            if not (np.abs(array) <= LARGEST).all():
                raise TooLargeError(f"the sum {name!r} is not finite, or above {LARGEST:.4g}; use larger units")
        data = wide_bytes(to_fixed(value) for array in arrays.values() for value in array.ravel().tolist())
        return wide_sum(self._wide, data) if self._wide else data

    def _add_weighted(self, update: EncodedUpdate, schema: TensorSchema) -> None:
        rule, weight = self._rule, self._rule.weight(update.examples)
        factor, _ = clipping_of(update, rule)
        most, growth = fitting(weight, rule.participants, rule.scale_bits), factor * ROUNDING if factor < 1 else 1
        if largest_of(update) * growth > most:
            arrays = arrays_of(update, DType.F32)
            name = max(arrays, key=lambda name: float(np.abs(arrays[name]).max(initial=0)))
            found = f"tensor {name!r} changes by more than {most:.4g}, which secure aggregation cannot hold"
            raise TooLargeError(f"{found}; lower the learning rate, scale the features, or use weighting Uniform")
        if self._accumulator is None:
            self._accumulator = Accumulator(schema)
            self._accumulator.add(0, np.frombuffer(self._data, dtype=SUM_TYPE))
            self._data = b""
        fold_update(self._accumulator, update, rule, factor)
