"""Add the updates of a party's clients to its input, with the aggregator's own arithmetic."""

from functools import partial

import numpy as np

from fedjob_client.local.encoding import EncodedUpdate
from fedjob_client.secure.inputs import Input
from fedjob_client.trainer import Params
from fedjob_protocol.accumulator import Accumulator, NumpyKernels, Values, largest_value
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule
from fedjob_protocol.clipping import clipping, fold_scaled
from fedjob_protocol.fixed_point import SUM_LIMIT, fitting
from fedjob_protocol.partial_sums import ROUNDING, SUM_TYPE
from fedjob_protocol.privacy.masks import wide_bytes, wide_sum
from fedjob_protocol.privacy.settings import most_spent
from fedjob_protocol.sums import LARGEST, to_fixed
from fedjob_protocol.tensors import TensorSchema, decode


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

    def add(self, client: int, update: EncodedUpdate, terms: str | None = None) -> None:
        """Add an update that was trained under a site's terms, whole or not at all.

        Raises:
            TooLargeError: Clamping it would change the model, and sending it alone would expose it.
        """
        if update.examples > MAX_EXAMPLES:
            raise TooLargeError(f"it claims more than {MAX_EXAMPLES} examples")
        file = b"".join(update.blocks)
        arrays = decode(file)[0]
        exact = {name: array for name, array in arrays.items() if array.itemsize == 8}
        wide = self._with_exact(exact)
        if weighted := {name: array for name, array in arrays.items() if name not in exact}:
            begin = len(update.blocks[0]) + sum(array.nbytes for array in exact.values())
            self._add_weighted(weighted, np.frombuffer(file, dtype="<f4", offset=begin), update.examples)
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

    def _add_weighted(self, arrays: Params, values: Values, examples: int) -> None:
        rule, kernels, weight = self._rule, NumpyKernels(), self._rule.weight(examples)
        factor, _ = clipping([values], rule.clip_norm)
        most, growth = fitting(weight, rule.participants, rule.scale_bits), factor * ROUNDING if factor < 1 else 1
        if largest_value(kernels, values) * growth > most:
            name = max(arrays, key=lambda name: float(np.abs(arrays[name]).max(initial=0)))
            found = f"tensor {name!r} changes by more than {most:.4g}, which a secure sum cannot hold"
            raise TooLargeError(f"{found}; lower the learning rate, scale the features, or use weighting Uniform")
        if self._accumulator is None:
            self._accumulator = Accumulator(TensorSchema.of_arrays(arrays))
            self._accumulator.add(0, np.frombuffer(self._data, dtype=SUM_TYPE))
            self._data = b""
        fold = partial(self._accumulator.fold, kernels, scale_bits=rule.scale_bits, weight=weight)
        if factor < 1.0:
            fold_scaled(fold, 0, values, factor)
        else:
            fold(0, values)
