"""Summarise the follow-up of the rows, without any sum by time."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.plan import Plan
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.survival.disclosure import has_small_group
from fedjob_workloads._studies.survival.times import NEARLY_TIED, Times, exact_times

FOLLOW_UP: Final = "follow-up"
_MEANS: Final = {"time": "the sum of the times", "offset": "the sum of the offsets"}
_FLAGS: Final = {
    "recurs": "whether a patient is at risk again after an event",
    "seems-to-recur": "whether rows often start at the event of the row before them",
    "loses-events": "whether a row with an event lies within one step of the grid",
    "small-group": "whether a group is too small for a survival curve",
}


@dataclass(frozen=True)
class FollowUp(Task):
    """Its memory has the means, and whether any site has raised each flag."""

    plan: Plan

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        return {name: Sum(about=about) for name, about in (_MEANS | _FLAGS).items()}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        plan, cluster, by = self.plan, self.plan.formula.cluster, self.plan.selection.by
        times = exact_times(frame, plan.outcome.values(frame))
        has_start, has_ids = plan.formula.start is not None, bool(cluster and cluster.columns)
        return {
            "time": times.stop.sum(),
            "offset": plan.standardisation.design.offset(frame).sum(),
            "recurs": float(has_start and has_ids and _recurs(times, frame.clusters)),
            "seems-to-recur": float(has_start and not has_ids and _seems_to_recur(times)),
            "loses-events": float((times.rounded(plan.parameters.time_grid).has_event != times.has_event).any()),
            "small-group": float(by is not None and has_small_group(frame, frame.values[by.key].data)),
        }

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        means = {name: totals[name] / self.plan.rows for name in _MEANS}
        return {DONE: 1, **means, **{name: np.sign(totals[name]) for name in _FLAGS}}


def _recurs(times: Times, clusters: Any) -> bool:
    """Clusters whose rows mostly overlap in time are families or wards, and no patients."""
    order = np.lexsort((times.start, clusters))
    earlier, later = order[:-1], order[1:]
    is_same = clusters[earlier] == clusters[later]
    overlaps = is_same & (times.start[later] < times.stop[earlier] * (1 - NEARLY_TIED))
    return bool((is_same & times.has_event[earlier]).any() and 2 * overlaps.sum() < is_same.sum())


def _seems_to_recur(times: Times) -> bool:
    """Without identifiers, look whether the next row starts at an event far more often than any row does."""
    starts, stops = np.sort(times.start), times.stop[times.has_event]
    by_chance = (np.searchsorted(starts, stops, "right") - np.searchsorted(starts, stops)).sum() / len(starts)
    return bool((times.has_event[:-1] & (times.stop[:-1] == times.start[1:])).sum() > 3 * by_chance + 4)
