"""The section with the figures beside survival curves: median follow-up, stated times and the stratified log-rank test.

A study without ``times``, ``periods`` or ``competing`` sends nothing for them, since its sites have approved only the
curves' life table. That gives bounds of the median follow-up. The exact median needs the *exits*: the times at which
rows end, also by censoring.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_workloads._studies.rounds.task import Task, fits_into_upload
from fedjob_workloads._studies.rounds.view import FOLLOW_UP, Section
from fedjob_workloads._studies.schemas.survival import MedianFollowUp, ProbabilityAt, SurvivalSummary
from fedjob_workloads._studies.sections.survival import LIFE_TABLE, SurvivalSection
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.exits import EXITS, ExitTimes
from fedjob_workloads._studies.survival.kaplan_meier import excess_test, survival_at_events
from fedjob_workloads._studies.survival.median_follow_up import bounded_follow_up, exact_follow_up
from fedjob_workloads._studies.survival.stated_times import AT_STATED_TIMES, StatedTimes, StepCurve
from fedjob_workloads._studies.survival.stratified_log_rank import STRATIFIED_LOG_RANK, StratifiedLogRank


class SurvivalSummarySection(Section):
    """Fills `SurvivalSummary` if the formula has ``Surv()``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.view.is_done(FOLLOW_UP):
            return {}
        tasks = {EXITS: self._exit_times, AT_STATED_TIMES: self._stated_times, STRATIFIED_LOG_RANK: self._log_rank}
        return {name: task for name, task in tasks.items() if task}

    @override
    def results(self) -> Mapping[str, Any]:
        if self.view.formula.time is None:
            return {}
        stated = tuple(self._stated())
        summary = SurvivalSummary(follow_up=self._follow_up(), stated=stated, stratified_log_rank=self._test())
        return {} if summary == SurvivalSummary() else {"survival_summary": summary}

    @override
    def notes(self) -> Iterator[str]:
        settings = self.view.parameters
        if settings.times and not settings.competing and not self._stated_times:
            yield "survival at the stated times is left out, since it needs the curves"
        if settings.times and self.view.formula.start:
            yield "there is no median follow-up: with Surv(start, stop, event), a row may end while its patient stays"
        if self._asks_for_log_rank and not self._test():
            yield "there is no stratified log-rank test: it needs groups that can be compared within the strata"

    @cached_property
    def _curves(self) -> SurvivalSection:
        return SurvivalSection(self.view)

    @cached_property
    def _exit_times(self) -> ExitTimes | None:
        settings = self.view.parameters
        if not (settings.times or settings.competing) or self.view.formula.start or self._curves.obstacle_to_curves:
            return None
        return ExitTimes(self.view)

    def _follow_up(self) -> MedianFollowUp | None:
        if self._exit_times and (exits := self._exit_times.exits):
            return exact_follow_up(exits)
        table = self._curves.life_table
        if table is None or self.view.formula.start:
            return None
        counts = self.view.memory(LIFE_TABLE)
        has_all_rows = counts["at-ticks"][:, 0].sum() == self.view.rows  # one with a gap in by is in no group
        return bounded_follow_up(table.times, counts, self.view.parameters.time_grid) if has_all_rows else None

    @cached_property
    def _stated_times(self) -> StatedTimes | None:
        table = self._curves.life_table if self.view.parameters.times else None
        return StatedTimes(table) if table else None

    def _stated(self) -> Iterator[ProbabilityAt]:
        if self._stated_times is None:
            return
        table = self._stated_times.table
        for group in range(len(table.levels) or 1):
            counts = self._curves.counts_of(group)
            times = table.times[counts["events"] > 0]
            survival, log_errors = survival_at_events(counts)
            errors = np.insert(survival * log_errors, 0, 0)
            curve = StepCurve(times, np.insert(survival, 0, 1), errors, is_final=not survival.all())
            yield from self._stated_times.read(curve, group)

    @property
    def _asks_for_log_rank(self) -> bool:
        settings = self.view.parameters
        if settings.competing or settings.propensity or self.view.has_related_times:  # no log-rank test
            return False
        return bool((settings.times or settings.periods) and settings.by and self.view.formula.strata)

    @cached_property
    def _log_rank(self) -> StratifiedLogRank | None:
        if not self._asks_for_log_rank or len(self._curves.levels) < 2:
            return None
        if any(self.view.memory(FOLLOW_UP).get(flag) for flag in ("recurs", "seems-to-recur", "fine-grid")):
            return None
        if self.view.formula.is_stratified_by_site:
            return StratifiedLogRank(self.view, self._curves.levels, timeline=None)
        timeline = EventTimes(self.view).timeline
        task = StratifiedLogRank(self.view, self._curves.levels, timeline)
        return task if timeline is not None and fits_into_upload(task) else None

    def _test(self) -> HypothesisTest | None:
        by = self.view.parameters.by
        if by is None or self._log_rank is None:
            return None
        memory = self.view.memory(STRATIFIED_LOG_RANK)
        return excess_test(by, memory["excess"], memory["covariance"], self.view.rows)
