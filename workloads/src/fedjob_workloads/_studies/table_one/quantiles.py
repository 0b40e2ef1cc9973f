"""Find the quartiles of the pooled rows for Table 1, although sites only count their values up to thresholds.

A quartile lies between two neighbours in the sorted values; the median of 10 is halfway between the 5th and the 6th. So
each variable and group has six *targets*, each a rank with an interval that contains its value. A round divides each
interval into equal parts, and keeps one. If 2, 4 and 7 values are at most 25, 50 and 75, the 5th is in (50, 75]. With
up to 128 parts, a few rounds reach seven digits. The memory's arrays have the shape ``(targets,)``.

Thresholds could also find a site's most extreme patients. So it first moves the values in its two *tails* inwards, and
tells whether that may have changed a quartile.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.table_one.samples import Samples

PRECISION: Final = 1e-7
"""The final width of an interval, relative to its values and their spread. Values with fewer digits are exact."""
COUNTS_PER_ROUND: Final = 1 << 14
MAX_PARTS: Final = 128
_QUARTERS: Final = np.array([0.25, 0.5, 0.75])
_TARGETS: Final = 6
"""The targets of one distribution: the lower neighbours of its three quartiles, then the upper ones."""


class Distribution(NamedTuple):
    """The pooled numbers of one variable in one group."""

    samples: Samples
    group: int
    rows: int
    mean: float
    deviation: float


class _Winsorised(NamedTuple):
    """A site's sorted values with their tails moved inwards, and the range in which counts of them are true."""

    values: Floats
    exact_above: float
    exact_below: float


@dataclass(frozen=True)
class Quartiles(Task):
    """Narrows an interval around the two neighbours of each quartile, by dividing it into equal parts in each round."""

    distributions: Sequence[Distribution]

    def quartiles(self, memory: Memory) -> Iterator[tuple[tuple[float, float, float], bool]]:
        """Yield the quartiles of each distribution, by R's type 7, and whether they are exact."""
        values = list(map(_shortest_decimal, memory["low"], memory["high"]))
        neighbours = np.array(values).reshape(-1, 2, 3)  # (distributions, lower and upper, quartiles)
        lower = neighbours[:, 0]
        upper = neighbours[:, 1]
        quartiles = lower + (self._positions % 1) * (upper - lower)
        in_tail = memory["in_tail"].reshape(-1, _TARGETS)
        for (first, median, third), flags in zip(quartiles.tolist(), in_tail, strict=True):
            yield (first, median, third), not flags.any()

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        targets, bounds = self._open_targets(memory)
        return {
            "below": sent.quartiles.sum(
                bounds[:, 1:-1].shape, about="the rows up to some thresholds, for the quartiles of Table 1"
            ),
            "in_tail": sent.quartiles.sum(
                len(targets), about="whether a quartile may be among the extreme values that stay here"
            ),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        below = []
        in_tail = []
        for target, bounds in zip(*self._open_targets(memory), strict=True):
            samples, group, *_ = self.distributions[target // _TARGETS]
            winsorised = frame.once(("sorted", samples, group), partial(_winsorised, samples, group, frame))
            below.append(np.searchsorted(winsorised.values, bounds[1:-1], side="right"))
            touches_lower_tail = bounds[0] <= winsorised.exact_above
            touches_upper_tail = bounds[-1] >= winsorised.exact_below
            in_tail.append(float(touches_lower_tail or touches_upper_tail))
        return {"below": below, "in_tail": in_tail}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        targets, bounds = self._open_targets(memory)
        ranks = np.hstack([np.floor(self._positions), np.ceil(self._positions)]).ravel() + 1
        # A target lies beyond each threshold that has fewer values than its rank.
        kept_parts = (totals["below"] < ranks[targets, None]).sum(axis=1)
        rows = np.arange(len(targets))
        after = {name: np.array(values) for name, values in (memory or self._initial_memory).items()}
        after["low"][targets] = bounds[rows, kept_parts]
        after["high"][targets] = bounds[rows, kept_parts + 1]
        after["is_open"] = self._is_too_wide(after["low"], after["high"])
        # A wide interval often touches a tail, so only the flag of a target's last round counts.
        after["in_tail"][targets] = (totals["in_tail"] > 0) & ~after["is_open"][targets]
        return after if after["is_open"].any() else {**after, DONE: 1}

    def _is_too_wide(self, low: Floats, high: Floats) -> Any:
        size = np.maximum(np.abs(low), np.abs(high))
        # The lower limit ends the search for a value of 0. The upper one keeps the digits of 1,000,000 ± 1.
        wanted_width = PRECISION * np.clip(size, 1e-5 * self._reach, self._reach)
        least_possible_width = 4 * np.spacing(size)
        return high - low > np.maximum(wanted_width, least_possible_width)

    @cached_property
    def _positions(self) -> Floats:
        """``(distributions, 3)``: the position of each quartile in the sorted values, from 0 and with a fraction."""
        return np.outer([distribution.rows - 1 for distribution in self.distributions], _QUARTERS)

    @cached_property
    def _reach(self) -> Floats:
        """The farthest that each target can be from its mean. A quartile is within √3 deviations (Cantelli)."""
        reaches = [2 * distribution.deviation + 1e-12 * abs(distribution.mean) for distribution in self.distributions]
        return np.repeat(reaches, _TARGETS)

    @property
    def _initial_memory(self) -> Memory:
        means = np.repeat([distribution.mean for distribution in self.distributions], _TARGETS)
        return {
            "low": means - self._reach,
            "high": means + self._reach,
            "is_open": np.ones(len(means)),
            "in_tail": np.zeros(len(means)),
        }

    def _open_targets(self, memory: Memory) -> tuple[Any, Floats]:
        """Return the targets that are still sought, and the bounds of their parts as ``(open targets, parts + 1)``."""
        memory = memory or self._initial_memory
        targets = np.flatnonzero(memory["is_open"])
        parts = min(max(COUNTS_PER_ROUND // len(targets), 8), MAX_PARTS)
        return targets, np.linspace(memory["low"][targets], memory["high"][targets], parts + 1, axis=1)


def project_allows(samples: Samples, frame: Frame) -> bool:
    """Return whether a site of a project counts the values of a variable up to thresholds.

    The counts are a fine histogram. Two of them would show the group of the only patient aged 50, or the age of one who
    has withdrawn. So each column has just one: of the whole sample, as it was first frozen.
    """
    clearance = frame.consent.clearance
    assert clearance is not None
    is_whole_sample = len(frame) == frame.offered and not clearance.has_changed_cohort
    is_withheld, _ = samples.withholds(frame)
    if not is_whole_sample or is_withheld or samples.variable.kind != "Column" or samples.levels:
        return False
    patients = patient_total(len(samples.values(frame, 0)), samples.patients(frame, 0))
    return patients >= 2 * clearance.min_cell - 1  # enough to move both tails inwards


def _winsorised(samples: Samples, group: int, frame: Frame) -> _Winsorised:
    """Move the values of the few most extreme patients inwards, so that no thresholds can find them."""
    clearance = frame.consent.clearance
    if clearance and (group or not project_allows(samples, frame)):
        raise DisclosureError("a project has quartiles only for the columns of its whole sample; start a new job")
    min_cell = clearance.min_cell if clearance else frame.consent.min_cell
    unsorted = samples.values(frame, group)
    values = np.sort(unsorted)
    patients = samples.patients(frame, group)
    if patients is None:
        minima = values
        maxima = values
    else:
        patients = patients[np.argsort(unsorted)]
        minima = _first_of_each_patient(values, patients)
        maxima = _first_of_each_patient(values[::-1], patients[::-1])
    # So many patients are moved at each end, but never past the median.
    tail = min(min_cell - 1, (len(minima) - 1) // 2)
    if tail < 1:
        return _Winsorised(values, exact_above=-np.inf, exact_below=np.inf)
    low = minima[tail]
    high = maxima[-1 - tail]
    return _Winsorised(
        values.clip(low, high),
        exact_above=low if values[0] < low else -np.inf,
        exact_below=high if values[-1] > high else np.inf,
    )


def _first_of_each_patient(values: Floats, patients: Any) -> Floats:
    _, first_rows = np.unique(patients, return_index=True)
    return np.sort(values[first_rows])


def _shortest_decimal(low: float, high: float) -> float:
    """Return the number with the fewest digits in an interval, such as 61.5 in 61.499998 to 61.500001."""
    middle = (low + high) / 2
    candidates = (0.0, *(float(f"{middle:.{digits}e}") for digits in range(17)))
    return next(value for value in candidates if low <= value <= high)
