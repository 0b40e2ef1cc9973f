"""Add the updates of a process's clients up to its input to a secure sum, with the aggregator's own arithmetic.

The aggregator sees only masked integers, so each process does the weighting, clipping and rounding itself. The model is
then the same as without masks, bit for bit. An update has two kinds of tensors:

- float32 tensors are *weighted*. With 30 scale bits, a change of 0.25 at a client of weight 40 becomes the 64-bit
  integer ``40 * rint(0.25 * 2**30)``. All such tensors form one flat array. Those that are rounded to shared units
  stay levels instead, in a second array.
- float64 tensors are *exact* sums, such as the gradient of a regression. They become *wide* integers of 256 bits,
  without a weight.

An overflow under masks could not be noticed. So each participant may use only its share of the integers' range.

A process with several clients keeps their sums. One with a single client keeps its large update instead, at half the
size or less, and computes the integers whenever they are read.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np

from fedjob_client._secure.inputs import Input
from fedjob_client._secure.large_data import LARGE_BYTES, InputLostError, LargeData
from fedjob_client._secure.summand import Plan, Run, Summand, summand_of
from fedjob_client._training.encoding import EncodedUpdate, arrays_of
from fedjob_client.trainer import Params
from fedjob_protocol._messages.partial_sums import ROUNDING, SUM_TYPE
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.fixed_point import SUM_BYTES, SUM_LIMIT, fitting
from fedjob_protocol._numerics.grid import top_level
from fedjob_protocol._numerics.sums import LARGEST, to_fixed
from fedjob_protocol._numerics.tensors import DType
from fedjob_protocol._privacy.masks import wide_bytes, wide_sum
from fedjob_protocol._privacy.settings import most_spent
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule


class TooLargeError(Exception):
    """An update does not fit into the sum. The message tells no value."""


def fits(given: Input, rule: SumRule) -> bool:
    """Return whether the input of an earlier attempt is intact, and fits into a sum that may have more participants."""
    try:
        largest = given.array.largest_integer() if given.array else 0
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
        self._wide = earlier.data
        self._summand = earlier.array
        """The weighted tensors, unless they are in `_totals`."""
        self._totals: _Totals | None = None

    def add(self, client: int, update: EncodedUpdate, terms: str | None = None) -> None:
        """Add an update, whole or not at all. ``terms`` is the digest of the site's settings during its training.

        Raises:
            TooLargeError: Clamping it would change the model, and sending it alone would expose it.
        """
        if update.examples > MAX_EXAMPLES:
            raise TooLargeError(f"it claims more than {MAX_EXAMPLES} examples")
        wide = self._with_exact(arrays_of(update, DType.F64))
        self._add_weighted(update)
        self._wide = wide
        self._examples[client] = update.examples
        self._reports[client] = update.report
        self._terms = terms
        self._spending = most_spent([self._spending, update.report.spending])

    def input(self) -> Input | None:
        """Return the sum; ``None`` if it has no client."""
        if not self._examples:
            return None
        if self._totals is not None:
            self._summand = self._totals.summand()
            self._totals = None  # its arrays now belong to the input
        has_array = self._summand is not None
        return Input(
            context=self._context,
            terms=self._terms,
            examples=dict(sorted(self._examples.items())),
            form="array" if has_array else "wide",
            data=self._wide,
            array=self._summand,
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

    def _add_weighted(self, update: EncodedUpdate) -> None:
        added, tensors = summand_of(update, self._rule)
        if not tensors:
            return
        _check_range(added, tensors, self._rule)
        plan = added.plan
        is_large = SUM_BYTES * (plan.num_sums + plan.num_levels) > LARGE_BYTES
        if is_large and not self._is_host and not self._examples:
            self._summand = added
            return
        if self._totals is None:
            self._totals = _Totals(plan, self._summand, len(self._examples))
            self._summand = None
        self._totals.add(added)


class _Totals:
    """The sums and the added levels of updates with one plan. They begin with an ``earlier`` sum of some clients."""

    def __init__(self, plan: Plan, earlier: Summand | None, clients: int) -> None:
        self._plan = plan
        self._clients = clients
        self._sums: Sums
        self._levels: AnyArray
        if earlier is not None and earlier.memory is not None:
            self._sums, self._levels = earlier.memory
            earlier.free()
            return
        self._sums = np.zeros(plan.num_sums, SUM_TYPE)
        self._levels = np.zeros(plan.num_levels, self._level_type())
        if earlier is not None:
            earlier.add_sums(self._sums)
            earlier.add_levels(self._levels)

    def add(self, added: Summand) -> None:
        self._clients += 1
        self._levels = self._levels.astype(self._level_type(), copy=False)
        added.add_sums(self._sums)
        added.add_levels(self._levels)

    def summand(self) -> Summand:
        sums = self._sums
        levels = self._levels
        is_large = sums.nbytes + levels.nbytes > LARGE_BYTES
        plan = Plan.plain(sums.nbytes)
        if levels.size or is_large:
            unit = max((run.unit for run in self._plan.levels), default=0.0)
            runs = (Run(levels.size, levels.dtype.str, sums.nbytes, unit),)
            plan = Plan(sums=plan.sums, levels=runs, level_bits=self._plan.level_bits, scale_bits=self._plan.scale_bits)
        data = LargeData.of([sums.view(np.uint8).data, levels.view(np.uint8).data])
        return Summand(plan=plan, data=data, memory=(sums, levels) if is_large else None)

    def _level_type(self) -> np.dtype[np.signedinteger[Any]]:
        top = top_level(self._plan.level_bits) * self._clients if self._plan.levels else 0
        return np.min_scalar_type(-top - 1).newbyteorder("<")


def _check_range(added: Summand, tensors: Mapping[str, Run], rule: SumRule) -> None:
    """Raise `TooLargeError` if an update exceeds its client's share of the sums."""
    plan = added.plan
    limit = fitting(plan.weight, rule.participants, rule.scale_bits)
    largest = max(map(added.largest_value, (*plan.sums, *plan.levels)))
    if plan.clip_factor < 1:
        largest *= plan.clip_factor * ROUNDING  # a clipped value is rounded to float32, perhaps upwards
    if largest > limit:
        name = max(tensors, key=lambda name: added.largest_value(tensors[name]))
        problem = f"tensor {name!r} changes by more than {limit:.4g}, which secure aggregation cannot hold"
        raise TooLargeError(f"{problem}; lower the learning rate, scale the features, or use weighting Uniform")
