"""Pool a weighted life table in two rounds, for the curves of R's ``survfit(weights = w, robust = TRUE)``.

The first round adds the weights d of the events and n of the rows at risk, at each time. Survival S is the running
product of 1 - d / n. Greenwood's variance would take a weight of 3 for three patients. So the second round sums the
squared *influences* of the rows, or of their clusters, on log S (the infinitesimal jackknife).

Let G(t) be the running sum of d / (n (n - d)). A row that is at risk beyond t has the influence w G(t). Once it has
left at T, it keeps w G(T), less w / (n - d) if that was an event. A cluster's influence is therefore
``settled + open * G(t)``, whose two parts change only when one of its rows leaves. Summing these changes takes time in
proportion to the rows, and not to rows times events.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import DONE, Memory
from fedjob_workloads._studies.survival.disclosure import curve_groups, shared_times
from fedjob_workloads._studies.survival.life_table import LifeTable

_EVENTS: Final = "weighted-events"
_AT_RISK: Final = "weighted-at-risk"
_VARIANCE: Final = "log-variance"


class _Exits(NamedTuple):
    """The rows of one curve that are at risk at any event, sorted by cluster and then by time."""

    slots: Any
    """The position of the last time at which each row is at risk."""
    has_event: Any
    weights: Floats
    clusters: Any


@dataclass(frozen=True)
class WeightedLifeTable(LifeTable):
    """Adds d, n and the variance of log S to the counts of a life table, each as ``(groups, times)``."""

    weights: RowWeights

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        shape = (len(self.levels) or 1, len(self.times))
        if memory:
            return {
                _VARIANCE: sent.weights_by_time.sum(
                    shape, about="the squared influences of rows on each group's survival at each time"
                )
            }
        return {
            **super().ask(memory),
            _EVENTS: sent.weights_by_time.sum(shape, about="the weights of each group's events at each time"),
            _AT_RISK: sent.weights_by_time.sum(
                shape, about="the weights of each group's rows that are at risk at these times"
            ),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        groups = list(self._exits(frame))
        if memory:
            return {_VARIANCE: np.stack(list(map(_log_variance, groups, memory[_EVENTS], memory[_AT_RISK])))}
        size = len(self.times)
        events = [np.bincount(rows.slots, rows.weights * rows.has_event, size) for rows in groups]
        at_risk = [_from_here_on(np.bincount(rows.slots, rows.weights, size)) for rows in groups]
        return {**super().contribute(memory, frame), _EVENTS: np.stack(events), _AT_RISK: np.stack(at_risk)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if memory:
            return {**memory, _VARIANCE: np.maximum(totals[_VARIANCE], 0), DONE: 1}
        return {name: value for name, value in super().update(memory, totals).items() if name != DONE}

    def _exits(self, frame: Frame) -> Iterator[_Exits]:
        weights = self.weights.by_time(frame)
        times = shared_times(frame, self.view.outcome)
        groups = curve_groups(frame, self.levels)
        slots = np.searchsorted(self.times - self.timeline.tolerance, times.stop, "right") - 1
        clusters = np.arange(len(frame)) if frame.clusters is None else frame.clusters
        order = np.lexsort((slots, clusters))
        for group in range(len(self.levels) or 1):
            is_counted = (groups == group) & (slots >= 0)
            rows = order[is_counted[order]]
            yield _Exits(slots[rows], times.has_event[rows], weights[rows], clusters[rows])


def _log_variance(rows: _Exits, events: Floats, at_risk: Floats) -> Floats:
    """Return a site's squared influences at each time, given the weighted totals of all sites."""
    size = len(events)
    has_survivors = at_risk > events
    jumps = np.divide(1, at_risk - events, out=np.zeros(size), where=has_survivors)
    greenwood = np.cumsum(np.divide(events * jumps, at_risk, out=np.zeros(size), where=has_survivors))
    final = rows.weights * (greenwood[rows.slots] - rows.has_event * jumps[rows.slots])

    # The two parts of each row's cluster, without that row: of those that left before it, and that leave after it.
    settled = _earlier_in_cluster(final, rows.clusters)
    still_open = _earlier_in_cluster(rows.weights[::-1], -rows.clusters[::-1])[::-1]

    def by_time(changes: Floats) -> Any:
        return np.bincount(rows.slots, changes, size)

    def after_each_time(changes: Floats) -> Floats:
        return np.append(_from_here_on(by_time(changes))[1:], 0)

    settled_squares = np.cumsum(by_time(final * (final + 2 * settled)))
    # These two end at 0, so they are summed from the end, where G is large and would magnify their rounding.
    products = after_each_time(settled * rows.weights - final * still_open)
    open_squares = after_each_time(rows.weights * (rows.weights + 2 * still_open))
    return np.asarray(settled_squares + 2 * products * greenwood + open_squares * greenwood**2)


def _from_here_on(values: Any) -> Floats:
    return np.cumsum(values[::-1], dtype=float)[::-1]


def _earlier_in_cluster(values: Floats, clusters: Any) -> Floats:
    """Return for each row the sum over the earlier rows of its cluster. The clusters must be sorted."""
    before = np.cumsum(values) - values
    return np.asarray(before - before[np.searchsorted(clusters, clusters)])
