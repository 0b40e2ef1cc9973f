"""The log-rank test within the formula's strata, as R's ``survdiff(… ~ group + strata(…))``.

The test adds the groups' *excess* of observed over expected events, and its covariance, over all slots. With
``strata(.site)``, each site computes both from its exact times, and sends nothing by time. Otherwise the sites send
each group's events and rows at risk in each slot.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.causes import EVENT
from fedjob_workloads._studies.survival.disclosure import group_flags, shared_times
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.exits import local_exits
from fedjob_workloads._studies.survival.kaplan_meier import log_rank_sums
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline, untied
from fedjob_workloads._studies.survival.times import Times, exact_times, local_strata
from fedjob_workloads._tables.formula.functions import Levels

STRATIFIED_LOG_RANK: Final = "stratified-log-rank"


@dataclass(frozen=True)
class StratifiedLogRank(Task):
    """The task that leaves ``excess``, ``(groups,)``, and its ``covariance`` in its memory."""

    view: View
    levels: Levels
    timeline: Timeline | None
    """The slots of all sites; ``None`` with ``strata(.site)``."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        groups = len(self.levels)
        if self.timeline is None:
            return {
                "excess": sent.log_rank_within_sites.sum(
                    groups, about="each group's observed events, less the expected ones"
                ),
                "covariance": sent.log_rank_within_sites.sum(
                    (groups, groups), about="the covariance of these differences"
                ),
            }
        shape = (groups, len(self.timeline.times))
        return {
            "events": sent.curves.sum(shape, about="the events of each group at each time, in each stratum"),
            "at-risk": sent.curves.sum(
                shape, about="the rows of each group and stratum that are at risk at these times"
            ),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        outcome = self.view.outcome
        if self.timeline is not None:
            strata = EventTimes(self.view).strata(frame)
            events, at_risk = self._counts(frame, self.timeline, strata, shared_times(frame, outcome))
            return {"events": events, "at-risk": at_risk}
        times = exact_times(frame, outcome.values(frame))
        strata = local_strata(frame)
        timeline = local_exits(strata, times, EVENT * times.has_event).of(EVENT)
        excess, covariance = log_rank_sums(*self._counts(frame, timeline, strata, times))
        return {"excess": excess, "covariance": covariance}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if self.timeline is None:
            return {**totals, DONE: 1}
        excess, covariance = log_rank_sums(totals["events"], totals["at-risk"])
        return {"excess": excess, "covariance": covariance, DONE: 1}

    def _counts(self, frame: Frame, timeline: Timeline, strata: Any, times: Times) -> tuple[Floats, Floats]:
        sets = RiskSets(untied(timeline), strata, times)
        groups = group_flags(frame, self.levels)
        events = [np.bincount(sets.event_slots, rows[times.has_event], len(timeline.times)) for rows in groups]
        return np.stack(events), np.stack([sets.by_cell(rows) for rows in groups])
