"""The quartiles of the pooled rows, from counts of the values up to thresholds."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import DisclosureError, Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.table_one.samples import Samples

PRECISION: Final = 1e-7
"""Of a value, relative to its size and to the standard deviation. Values with fewer digits are found exactly."""
COUNTS_PER_ROUND: Final = 1 << 14
MAX_PARTS: Final = 128
_QUARTERS: Final = np.array([0.25, 0.5, 0.75])


class Distribution(NamedTuple):
    """The pooled numbers of one variable in one group."""

    samples: Samples
    group: int
    rows: int
    mean: float
    deviation: float


class _Sorted(NamedTuple):
    values: Floats
    exact_above: float
    exact_below: float


@dataclass(frozen=True)
class Quartiles(Task):
    """Narrows an interval around the two neighbours of each quartile, by dividing it into equal parts in each round."""

    distributions: Sequence[Distribution]

    def quartiles(self, memory: Memory) -> Iterator[tuple[tuple[float, float, float], bool]]:
        """Yield those of each distribution, by R's type 7, and whether they are exact."""
        values = np.array([*map(_shortest_decimal, memory["low"], memory["high"])]).reshape(-1, 2, 3)
        quartiles = values[:, 0] + self._positions % 1 * (values[:, 1] - values[:, 0])
        for (first, median, third), flags in zip(quartiles.tolist(), memory["in_tail"].reshape(-1, 6), strict=True):
            yield (first, median, third), not flags.any()

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        targets, bounds = self._open(memory)
        return {
            "below": Sum(bounds[:, 1:-1].shape, about="the rows up to some thresholds, for the quartiles of Table 1"),
            "in_tail": Sum(len(targets), about="whether a quartile may be among the extreme values that stay here"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not frame.consent.quantiles:
            raise DisclosureError("statistics.allowQuantiles: this site tells no quantiles; start a new job")
        below, in_tail = [], []
        for target, bounds in zip(*self._open(memory), strict=True):
            samples, group, *_ = self.distributions[target // 6]
            own = frame.once(("sorted", samples, group), partial(_winsorised, samples, group, frame))
            below.append(np.searchsorted(own.values, bounds[1:-1], side="right"))
            in_tail.append(float(bounds[0] <= own.exact_above or bounds[-1] >= own.exact_below))
        return {"below": below, "in_tail": in_tail}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        targets, bounds = self._open(memory)
        ranks = np.hstack([np.floor(self._positions), np.ceil(self._positions)]).ravel() + 1
        parts, lines = (totals["below"] < ranks[targets, None]).sum(axis=1), np.arange(len(targets))
        after = {name: np.array(values) for name, values in (memory or self._first).items()}
        after["low"][targets], after["high"][targets] = bounds[lines, parts], bounds[lines, parts + 1]
        size, width = np.maximum(np.abs(after["low"]), np.abs(after["high"])), after["high"] - after["low"]
        wanted = PRECISION * np.clip(size, 1e-5 * self._reach, self._reach)
        after["is_open"] = width > np.maximum(wanted, 4 * np.spacing(size))
        after["in_tail"][targets] = (totals["in_tail"] > 0) & ~after["is_open"][targets]
        return after if after["is_open"].any() else {**after, DONE: 1}

    @cached_property
    def _positions(self) -> Floats:
        return np.outer([each.rows - 1 for each in self.distributions], _QUARTERS)

    @cached_property
    def _reach(self) -> Floats:
        """By Cantelli's inequality, these values are within √3 standard deviations of the mean."""
        return np.repeat([2 * each.deviation + 1e-12 * abs(each.mean) for each in self.distributions], 6)

    @property
    def _first(self) -> Memory:
        means, ones = np.repeat([each.mean for each in self.distributions], 6), np.ones_like(self._reach)
        return {"low": means - self._reach, "high": means + self._reach, "is_open": ones, "in_tail": 0 * ones}

    def _open(self, memory: Memory) -> tuple[Any, Floats]:
        """Return the values that are still sought, and for each the bounds of the parts of its interval."""
        memory = memory or self._first
        targets = np.flatnonzero(memory["is_open"])
        parts = min(max(COUNTS_PER_ROUND // len(targets), 8), MAX_PARTS)
        return targets, np.linspace(memory["low"][targets], memory["high"][targets], parts + 1, axis=1)


def _winsorised(samples: Samples, group: int, frame: Frame) -> _Sorted:
    """Move the values of the few most extreme patients inwards, so that no thresholds can find them."""
    unsorted = samples.values(frame, group)
    values = np.sort(unsorted)
    lowest = highest = values
    if (patients := samples.patients(frame, group)) is not None:
        owners = patients[np.argsort(unsorted)]
        lowest = np.sort(values[np.unique(owners, return_index=True)[1]])
        highest = np.sort(values[::-1][np.unique(owners[::-1], return_index=True)[1]])
    if (tail := min(frame.consent.min_cell - 1, (len(lowest) - 1) // 2)) < 1:
        return _Sorted(values, -np.inf, np.inf)
    low, high = lowest[tail], highest[-1 - tail]
    return _Sorted(values.clip(low, high), low if values[0] < low else -np.inf, high if values[-1] > high else np.inf)


def _shortest_decimal(low: float, high: float) -> float:
    candidates = (0.0, *(float(f"{(low + high) / 2:.{digits}e}") for digits in range(17)))
    return next(value for value in candidates if low <= value <= high)
