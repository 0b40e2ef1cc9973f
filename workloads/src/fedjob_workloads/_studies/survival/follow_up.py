"""Summarise the follow-up of a survival study in one round before any fit, without any sum by time.

The mean time and the mean offset later keep the fit's numbers small. The *flags*, a 0 or 1 from each site, decide on
curves and warnings. Above all, they tell whether events *recur*: with ``Surv(start, stop, event)``, a patient may have
the rows (0, 5] with an event and (5, 9] after it, and a Kaplan-Meier curve would then be wrong.

``by`` is the column whose groups get a curve each, and the *grid* is the step to which ``timeGrid`` rounds times. An
*offset* is a term of the formula whose coefficient is fixed at 1.

`ask` names the sums, each site computes its part in `contribute`, and the aggregator passes the totals to `update`. Its
result is the task's *memory*, which later rounds read; `DONE` in it ends the task.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.disclosure import keeps_curves_whole
from fedjob_workloads._studies.survival.times import NEARLY_TIED, Times, exact_times
from fedjob_workloads._tables.schemas import withheld

_MEANS: Final = {"time": "the sum of the times", "offset": "the sum of the offsets"}
_FLAGS: Final = {
    "recurs": "whether a patient is at risk again after an event",
    "seems-to-recur": "whether rows often start at the event of the row before them",
    "loses-events": "whether a patient's further row lies within one step of the grid, and has an event",
    "small-group": "whether a group, or a step of the grid, is too small for a survival curve",
    "fine-grid": "whether the grid has too few events in a step for any curve",
    "overlaps": "whether rows of one cluster are at risk together",
}
_ALL_CURVES: Final = 2.0**20
"""The value of ``small-group`` that means ``fine-grid`` in the sealed rounds of releases before 0.6.0."""


@dataclass(frozen=True)
class FollowUp(Task):
    """The task that leaves the two means in its memory, and for each flag whether any site has raised it."""

    view: View

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        sums = {name: sent.follow_up.sum(about=about) for name, about in (_MEANS | _FLAGS).items()}
        if self.view.is_outdated:
            del sums["fine-grid"], sums["overlaps"]
        return sums

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        view = self.view
        cluster = self.view.formula.cluster
        times = exact_times(frame, view.outcome.values(frame))
        # Only Surv(start, stop, event) can give a patient several intervals.
        has_start = view.formula.start is not None
        has_ids = bool(cluster.columns) if cluster else frame.clusters is not None  # cluster(.site) has no columns
        loses_events = _loses_events(times, view.parameters.time_grid, frame.clusters if has_ids else None)
        withholds_curves = withheld.CURVES in frame.consent.withheld
        sums = {
            "time": times.stop.sum(),
            "offset": view.standardisation.design.offset(frame).sum(),
            "recurs": float(has_start and has_ids and _recurs(times, frame.clusters)),
            "seems-to-recur": float(has_start and not has_ids and _seem_continued(times, times.has_event)),
            "loses-events": float(loses_events and not withholds_curves),
            "small-group": float(withholds_curves or keeps_curves_whole(frame)),
            "fine-grid": float(withholds_curves),
        }
        if not view.is_outdated:
            sums["overlaps"] = float(frame.clusters is not None and _neighbours(times, frame.clusters)[2].any())
        elif sums.pop("fine-grid"):
            sums["small-group"] = _ALL_CURVES
        return sums

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        totals = {"fine-grid": float(totals["small-group"] >= _ALL_CURVES), "overlaps": 0, **totals}
        means = {name: totals[name] / self.view.rows for name in _MEANS}
        flags = {name: np.sign(totals[name]) for name in _FLAGS}  # 1 if any site has raised it
        return {DONE: 1, **means, **flags}


def _neighbours(times: Times, clusters: Any) -> tuple[Any, Any, Any]:
    """Pair each row with the next to start in its cluster; return both positions, and whether they overlap."""
    order = np.lexsort((times.start, clusters))
    is_same_cluster = clusters[order[:-1]] == clusters[order[1:]]
    earlier = order[:-1][is_same_cluster]
    later = order[1:][is_same_cluster]
    # A start that precedes the stop only by a rounding error is no overlap.
    return earlier, later, times.start[later] < times.stop[earlier] * (1 - NEARLY_TIED)


def _recurs(times: Times, clusters: Any) -> bool:
    """Return whether a patient has a row after an event.

    One patient's intervals follow each other. If those of a cluster mostly overlap, it is a family or a ward instead.
    """
    earlier, _, overlaps = _neighbours(times, clusters)
    return bool(times.has_event[earlier].any() and 2 * overlaps.sum() < len(overlaps))


def _loses_events(times: Times, grid: float | None, clusters: Any) -> bool:
    """Return whether the grid leaves a patient at risk in a step, but drops that patient's event in it.

    A row whose start and stop round to the same time has no length. That does no harm if the patient enters with it.
    """
    is_lost = times.rounded(grid).has_event != times.has_event
    if not is_lost.any():
        return False
    if clusters is None:
        return _seem_continued(times, ~times.has_event) or _seem_continued(times, times.has_event)
    earlier, later, overlaps = _neighbours(times, clusters)
    stops = times.rounded(grid).stop
    return bool((is_lost[later] & ~overlaps & (stops[earlier] == stops[later])).any())


def _seem_continued(times: Times, rows: Any) -> bool:
    """Guess without identifiers, by whether the file's next row starts at the end of some rows beyond chance."""
    starts = np.sort(times.start)
    stops = times.stop[rows]
    starts_at_each_stop = np.searchsorted(starts, stops, "right") - np.searchsorted(starts, stops)
    # If k of n rows start at a stop, a random next row does so with the probability k / n. The sum over all stops is
    # the expected number of coincidences.
    by_chance = starts_at_each_stop.sum() / len(starts)
    is_continued = rows[:-1] & (times.stop[:-1] == times.start[1:])
    return bool(is_continued.sum() > 3 * by_chance + 4)  # a few coincidences must not suffice in a small file
