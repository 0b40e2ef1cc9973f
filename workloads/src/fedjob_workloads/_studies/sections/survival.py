"""The curves and tests that accompany a Cox model."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._schemas.study_result import HypothesisTest, Survival, SurvivalCurve
from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.rounds.plan import Section
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.sections.regression import MAIN
from fedjob_workloads._studies.survival.advice import SEPARATE_PERIODS
from fedjob_workloads._studies.survival.cox import MAX_OVERFLOWS, CoxModel
from fedjob_workloads._studies.survival.disclosure import ALLOW, USE_GRID
from fedjob_workloads._studies.survival.event_times import EVENT_TIMES
from fedjob_workloads._studies.survival.follow_up import FOLLOW_UP
from fedjob_workloads._studies.survival.kaplan_meier import curve, log_rank, plain_time
from fedjob_workloads._studies.survival.life_table import LifeTable
from fedjob_workloads._studies.survival.likelihood import OVERFLOWS
from fedjob_workloads._studies.survival.proportionality import Proportionality
from fedjob_workloads._studies.survival.times import is_stratified_by_site

LIFE_TABLE: Final = "life-table"
PROPORTIONALITY: Final = "proportionality"
MAX_CURVES: Final = 50
MAX_POINTS: Final = 2400
"""Of all curves. At up to 170 bytes each, they take four fifths of the room for results."""
CLEARLY_VIOLATED: Final = 0.01
"""The p that draws a warning: of all terms, or of one after Bonferroni's correction."""


class SurvivalSection(Section):
    """Fills `Survival` if the formula has ``Surv()``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.plan.is_done(FOLLOW_UP):
            return {}
        if self.plan.memory(MAIN).get(OVERFLOWS, 0) >= MAX_OVERFLOWS:
            problem = "the hazard ratios grow without limit: the terms predict the order of the events (separation)"
            raise AlgorithmError(f"{problem}; use fewer, none that follows from the time, and look for extreme values")
        tasks = {
            EVENT_TIMES: None if self._obstacle else self._model.event_times,
            LIFE_TABLE: self._life_table,
            PROPORTIONALITY: self._proportionality,
        }
        return {name: task for name, task in tasks.items() if task}

    @override
    def results(self) -> Mapping[str, Any]:
        if self.plan.formula.time is None:
            return {}
        ticks = tuple(map(plain_time, self.plan.memory(LIFE_TABLE).get("ticks", ())))
        tests = tuple(test for _, test in self._tests if test)
        survival = Survival(curves=self._curves, ticks=ticks, log_rank=self._log_rank, proportional_hazards=tests)
        return {"survival": survival}

    @override
    def warnings(self) -> Iterator[str]:
        if self.plan.formula.time is None:
            return
        if self._flag("loses-events") and self.plan.is_done(EVENT_TIMES):
            problem = "rows that start and stop within one step of timeGrid are left out with their events"
            yield f"{problem}, which is a bias if a patient has several rows; use a finer grid, or exact times"
        terms, overall = self._tests[:-1], self._tests[-1][1] if self._tests else None
        names = [name for name, test in terms if test and test.p * len(terms) < CLEARLY_VIOLATED]
        if names or (overall and overall.p < CLEARLY_VIOLATED):
            problem = f"the hazards are not proportional for {shortened(names or ['the terms together'], 4)}"
            remedy = f"move a category whose effect you do not need into strata(), or {SEPARATE_PERIODS}"
            yield f"{problem}, so a hazard ratio is an average over time; {remedy}"
        if self._flag("seems-to-recur"):
            yield "events seem to recur, which the curves and the standard errors do not allow for; add cluster(id)"
        if any(point.survival == 0 for each in self._curves for point in each.points[:-1]):
            yield "a survival curve falls to 0 before other rows enter; begin at a time when more rows are at risk"

    @override
    def notes(self) -> Iterator[str]:
        formula, grid = self.plan.formula, self.plan.parameters.time_grid
        if formula.time is None:
            return
        if grid and self.plan.is_done(EVENT_TIMES):
            is_exact = is_stratified_by_site(formula)
            where = "in the curves, but not in the model" if is_exact else "in the model, its tests and the curves"
            yield f"times are rounded up to multiples of {grid:.15g} (timeGrid) {where}"
        if untested := [name for name, test in self._tests if not test]:
            reason = "that needs an estimate, and events at enough different times"
            yield f"proportional hazards are not tested for {shortened(untested, 6)}: {reason}"
        if formula.cluster and self._tests:
            yield "as in R, the test of proportional hazards ignores the clusters"
        if self._curves:
            yield from self._curve_notes()
        else:
            reason = self._obstacle or "the events have too many different times; set timeGrid, or widen it"
            yield f"there are no survival curves and no log-rank test: {reason}"

    def _curve_notes(self) -> Iterator[str]:
        formula, by = self.plan.formula, self.plan.selection.by
        if by and not self._levels:
            reason = (
                "a group is too small at a site" if self._flag("small-group") else f"it needs 1 to {MAX_CURVES} groups"
            )
            yield f"the survival curve is not split by {by.text}: {reason}"
        if self._points.sum() > sum(len(each.points) for each in self._curves):
            yield "the curves keep only some of their points, but medians and tests use all; timeGrid gives fewer times"
        if formula.start and not (formula.cluster and formula.cluster.columns):
            yield "the curves assume that no patient has several events; if events recur, add cluster(id)"
        if formula.cluster:
            yield "the curves and the log-rank test ignore the clusters: each row counts as independent"
        if formula.strata and self._log_rank:
            yield "the curves and the log-rank test are not stratified"
        if len(self._curves) > 1 and not self._log_rank:
            yield "there is no log-rank test: at no event can two groups be compared"

    def _flag(self, name: str) -> bool:
        return bool(self.plan.memory(FOLLOW_UP)[name])

    @cached_property
    def _model(self) -> CoxModel:
        return CoxModel(self.plan)

    @property
    def _obstacle(self) -> str | None:
        """Why the sites are not asked for curves."""
        if self._flag("recurs"):
            return "patients stay at risk after an event; for the time to the first one, select its rows with a subset"
        if not self._model.may_sum_by_time:
            return f"a site does not allow sums by the time of each event; {USE_GRID}, or {ALLOW}"
        return None

    @cached_property
    def _levels(self) -> Levels:
        by = self.plan.selection.by
        levels = self.plan.levels(by) if by and not self._flag("small-group") else ()
        return levels if len(levels) <= MAX_CURVES else ()

    @cached_property
    def _life_table(self) -> LifeTable | None:
        if self._obstacle or (timeline := self._model.event_times.timeline) is None:
            return None
        table = LifeTable(self.plan, timeline, self._levels)
        return table if sum(np.prod(each.shape) for each in table.ask({}).values()) <= MAX_EXACT else None

    @property
    def _points(self) -> Any:
        return np.count_nonzero(self.plan.memory(LIFE_TABLE)["events"], axis=1)

    @cached_property
    def _curves(self) -> tuple[SurvivalCurve, ...]:
        if self._life_table is None:
            return ()
        plan, groups, counts = self.plan, self._levels or (None,), self.plan.memory(LIFE_TABLE)
        # A coefficient takes as many bytes as about five points, and a cell of Table 1 as one.
        room = max(MAX_POINTS - 5 * len(plan.design) - len(plan.selection.variables) * (len(groups) + 2), 200)
        most = int(np.searchsorted(np.minimum.outer(np.arange(1, room + 1), self._points).sum(axis=1), room, "right"))
        names, times = self._life_table.ask({}), self._life_table.times
        return tuple(
            curve(group, times, {name: counts[name][at] for name in names}, most) for at, group in enumerate(groups)
        )

    @cached_property
    def _log_rank(self) -> HypothesisTest | None:
        by, counts = self.plan.parameters.by, self.plan.memory(LIFE_TABLE)
        return log_rank(by, counts["events"], counts["at-risk"]) if by and len(self._curves) > 1 else None

    @cached_property
    def _proportionality(self) -> Proportionality | None:
        plan = self.plan
        if "covariance" not in plan.memory(MAIN) or not plan.formula.terms:
            return None
        typical_time = float(plan.memory(FOLLOW_UP)["time"]) or 1.0
        return Proportionality(
            replace(self._model.likelihood(plan.design), typical_time=typical_time), plan.memory(MAIN)
        )

    @cached_property
    def _tests(self) -> list[tuple[str, HypothesisTest | None]]:
        if self._proportionality is None:
            return []
        estimates = self._model.estimator(self.plan.design).estimates(self.plan.memory(MAIN))
        return self._proportionality.tests(self.plan.memory(PROPORTIONALITY), without=estimates.reasons)
