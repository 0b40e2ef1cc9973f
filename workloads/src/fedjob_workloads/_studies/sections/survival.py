"""The section of a study's results that accompanies a Cox model: survival curves, and two tests.

It applies if the formula has ``Surv()``. Once the sites have summarised their follow-up, it asks for the *event times*
of all sites, and then for a *life table*: the events and the rows at risk at each of these times, in each group of the
parameter ``by``. That gives Kaplan-Meier curves and the log-rank test. After the main fit, one more task tests whether
the hazards are proportional. Whatever a site's policy rules out is left out with a note. With propensity weights,
the curves are weighted, and there is neither test.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent.rules import ALLOW, STRATIFY, USE_GRID
from fedjob_workloads._studies.propensity.curves import WeightedLifeTable
from fedjob_workloads._studies.propensity.weights import weights_of
from fedjob_workloads._studies.regression.fit import has_converged
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, fits_into_upload
from fedjob_workloads._studies.rounds.view import FOLLOW_UP, Section
from fedjob_workloads._studies.schemas.result import Survival, SurvivalCurve
from fedjob_workloads._studies.schemas.survival_rules import varying_term
from fedjob_workloads._studies.sections.refusals import UnsettledError
from fedjob_workloads._studies.sections.regression import MAIN
from fedjob_workloads._studies.survival.advice import SEPARATE_PERIODS
from fedjob_workloads._studies.survival.cox import MAX_OVERFLOWS, CoxModel
from fedjob_workloads._studies.survival.event_times import EVENT_TIMES
from fedjob_workloads._studies.survival.kaplan_meier import log_rank, plain_time, survival_curve
from fedjob_workloads._studies.survival.life_table import LifeTable
from fedjob_workloads._studies.survival.likelihood import OVERFLOWS
from fedjob_workloads._studies.survival.proportionality import Proportionality
from fedjob_workloads._studies.survival.stratified_log_rank import STRATIFIED_LOG_RANK
from fedjob_workloads._tables.formula.functions import Levels
from fedjob_workloads._tables.formula.terms import label

LIFE_TABLE: Final = "life-table"
PROPORTIONALITY: Final = "proportionality"
MAX_CURVES: Final = 50
MAX_POINTS: Final = 2400
"""The most points of all curves together. At up to 170 bytes each, they take four fifths of the room for results."""
CLEARLY_VIOLATED: Final = 0.01
"""The p that draws a warning: of all terms, or of one after Bonferroni's correction."""
_LOST_EVENTS: Final = "timeGrid would drop the events of patients whose last row starts and stops within one step"


class SurvivalSection(Section):
    """Fills `Survival` if the formula has ``Surv()``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.view.is_done(FOLLOW_UP):
            return {}
        if self._any_site_reports("seems-to-recur") and not self.view.is_clustered:
            problem = "events seem to recur, which would make the intervals too narrow"
            raise UnsettledError(f"{problem}; add cluster() of the patient's id to the formula")
        if self._any_site_reports("loses-events") and not self.view.formula.is_stratified_by_site:
            raise UnsettledError(f"{_LOST_EVENTS}; use a finer grid or exact times, or {STRATIFY}")
        overflows = self.view.memory(MAIN).get(OVERFLOWS, 0)
        if overflows >= MAX_OVERFLOWS:
            problem = "the hazard ratios grow without limit: the terms predict the order of the events (separation)"
            raise AlgorithmError(f"{problem}; use fewer, none that follows from the time, and look for extreme values")
        tasks = {
            EVENT_TIMES: None if self.obstacle_to_curves else self._model.event_times,
            LIFE_TABLE: self.life_table,
            PROPORTIONALITY: self._proportionality,
        }
        return {name: task for name, task in tasks.items() if task}

    @override
    def results(self) -> Mapping[str, Any]:
        if self.view.formula.time is None:
            return {}
        ticks = tuple(map(plain_time, self.view.memory(LIFE_TABLE).get("ticks", ())))
        tests = tuple(test for _, test in self._proportionality_tests if test)
        survival = Survival(curves=self._curves, ticks=ticks, log_rank=self._log_rank, proportional_hazards=tests)
        return {"survival": survival}

    @override
    def warnings(self) -> Iterator[str]:
        if self.view.formula.time is None:
            return
        if names := self._non_proportional_terms():
            problem = f"the hazards are not proportional for {shortened(names, 4)}"
            remedy = f"move a category whose effect you do not need into strata(), or {SEPARATE_PERIODS}"
            if self.view.parameters.periods:
                remedy = "this test is of the model without periods; a further model can divide another term"
            yield f"{problem}, so a hazard ratio is an average over time; {remedy}"
        if any(point.survival == 0 for curve in self._curves for point in curve.points[:-1]):
            yield "a survival curve falls to 0 before other rows enter; begin at a time when more rows are at risk"

    @override
    def notes(self) -> Iterator[str]:
        formula = self.view.formula
        grid = self.view.parameters.time_grid
        if formula.time is None:
            return
        if grid and self.view.is_done(EVENT_TIMES):
            is_exact = formula.is_stratified_by_site
            where = "in the curves, but not in the model" if is_exact else "in the model, its tests and the curves"
            yield f"times are rounded up to multiples of {grid:.15g} (timeGrid) {where}"
            if formula.start:
                yield "a patient who enters within a step of timeGrid is at risk only from the next one"
        if untested := [name for name, test in self._proportionality_tests if not test]:
            reason = "that needs an estimate, and events at enough different times"
            yield f"proportional hazards are not tested for {shortened(untested, 6)}: {reason}"
        if self._has_related_events and formula.terms:
            yield "proportional hazards are not tested, since the test ignores clusters; periods gives a robust test"
        if self._curves:
            yield from self._curve_notes()
        elif not self.view.parameters.competing:
            reason = self.obstacle_to_curves or "the events have too many different times; set timeGrid, or widen it"
            yield f"there are no survival curves and no log-rank test: {reason}"

    def _curve_notes(self) -> Iterator[str]:
        formula = self.view.formula
        by = self.view.selection.by
        if by and not self.levels:
            if self._has_small_group:
                reason = "a group has too few patients or events at a site"
            else:
                reason = f"it needs 1 to {MAX_CURVES} groups"
            yield f"the survival curve is not split by {by.text}: {reason}"
        if self._points_by_group.sum() > sum(len(curve.points) for curve in self._curves):
            yield "the curves keep only some of their points, but medians and tests use all; timeGrid gives fewer times"
        if self._model.weights:  # their errors allow for clusters, and there is no test
            return
        # cluster(.site) has no columns, and identifies no patients.
        knows_patients = formula.cluster.columns if formula.cluster else self.view.is_clustered
        if formula.start and not knows_patients:
            yield "the curves assume that no patient has several events; if events recur, add cluster(id)"
        if self.view.has_related_times:
            yield "with clusters, the curves have no intervals, and there is no log-rank test; use the model's test"
            return
        if formula.strata and self._log_rank:
            has_both = self.view.is_done(STRATIFIED_LOG_RANK)
            way_on = "the stratified test is given separately" if has_both else "times adds the stratified test"
            yield f"the curves and their log-rank test are not stratified; {way_on}"
        if len(self._curves) > 1 and not self._log_rank:
            yield "there is no log-rank test: at no event can two groups be compared"

    def _non_proportional_terms(self) -> list[str]:
        if not self._proportionality_tests:
            return []
        *term_tests, (_, global_test) = self._proportionality_tests
        names = [name for name, test in term_tests if test and test.p * len(term_tests) < CLEARLY_VIOLATED]
        if not names and global_test and global_test.p < CLEARLY_VIOLATED:
            return ["the terms together"]
        if self.view.parameters.periods:  # the report shows how that term's effect changes
            divided = label(varying_term(self.view.parameters, self.view.formula))
            return [name for name in names if name != divided]
        return names

    def _any_site_reports(self, name: str) -> bool:
        """Return whether any site has raised a flag in its summary of the follow-up."""
        return bool(self.view.memory(FOLLOW_UP).get(name))

    @property
    def _has_related_events(self) -> bool:
        return self.view.has_related_times or (self._any_site_reports("recurs") and not self.view.is_outdated)

    @property
    def _has_small_group(self) -> bool:
        return self._any_site_reports("small-group") or self.view.lacks_groups

    @cached_property
    def _model(self) -> CoxModel:
        return CoxModel(self.view, weights_of(self.view))

    @property
    def obstacle_to_curves(self) -> str | None:
        """The reason why the sites are not asked for curves, if there is one."""
        if self._any_site_reports("fine-grid"):
            return f"the steps of timeGrid have too few events at a site; use a wider one, or {ALLOW}"
        if self._any_site_reports("recurs") or self._any_site_reports("seems-to-recur"):
            return "patients stay at risk after an event; for the time to the first one, select its rows with a subset"
        if self._any_site_reports("loses-events") and not self.view.is_outdated:
            return f"{_LOST_EVENTS}; use a finer grid, or exact times"
        if not self._model.may_sum_by_time:
            return f"a site does not allow sums by the time of each event; {USE_GRID}, or {ALLOW}"
        return self._model.weights.obstacle_to_times if self._model.weights else None

    @cached_property
    def levels(self) -> Levels:
        """The groups that get a curve each; empty if there is one curve for all rows."""
        by = self.view.selection.by
        if by is None or self._has_small_group:
            return ()
        levels = self.view.levels(by)
        return levels if len(levels) <= MAX_CURVES else ()

    @cached_property
    def life_table(self) -> LifeTable | None:
        """The task that counts for the curves, once the event times are known and if an upload can hold its sums."""
        if self.obstacle_to_curves or self.view.parameters.competing:
            return None
        timeline = self._model.event_times.timeline
        weights = self._model.weights
        if timeline is None or (weights and not weights.is_ready):
            return None
        table = LifeTable(self.view, timeline, self.levels)
        if weights:
            table = WeightedLifeTable(self.view, timeline, self.levels, weights)
        return table if fits_into_upload(table) else None

    @property
    def _points_by_group(self) -> Any:
        """The number of times with an event in each group."""
        return np.count_nonzero(self.view.memory(LIFE_TABLE)["events"], axis=1)

    @cached_property
    def _curves(self) -> tuple[SurvivalCurve, ...]:
        if self.life_table is None:
            return ()
        groups = self.levels or (None,)  # None stands for all rows
        most_points = self._most_points(len(groups))
        times = self.life_table.times
        return tuple(survival_curve(group, times, self.counts_of(at), most_points) for at, group in enumerate(groups))

    def counts_of(self, group: int) -> Memory:
        """Return one group's part of the life table. Clustered rows have no variance, unless the weights bring one."""
        memory = self.view.memory(LIFE_TABLE)
        counts = {name: by_group[group] for name, by_group in memory.items() if name not in (DONE, "ticks")}
        if self.view.has_related_times:
            counts.setdefault("log-variance", np.full(len(counts["events"]), np.nan))
        return counts

    def room_for_points(self, groups: int) -> int:
        """Return the points that all curves together may have."""
        # A coefficient takes as many bytes as about five points, and a cell of Table 1 as one.
        coefficients = len(self.view.design)
        if self._model.weights:  # each also has a line of balance
            coefficients += 2 * self._model.weights.coefficient_count
        table_cells = len(self.view.selection.variables) * (groups + 2)
        stated = groups * len(self.view.parameters.times)
        room = max(MAX_POINTS - 5 * coefficients - table_cells - stated, 200)
        return max(int(self.view.room * room), 2 * groups)

    def _most_points(self, groups: int) -> int:
        """Return the highest limit on the points of each curve with which all results fit into their record."""
        room = self.room_for_points(groups)
        # With curves of 50 and 400 points and room for 200, the limit is 150: the short curve keeps all its points.
        limits = np.arange(1, room + 1)
        total_by_limit = np.minimum.outer(limits, self._points_by_group).sum(axis=1)
        return int(np.searchsorted(total_by_limit, room, "right"))

    @cached_property
    def _log_rank(self) -> HypothesisTest | None:
        by = self.view.parameters.by
        if not by or len(self._curves) < 2 or self._model.weights or self.view.has_related_times:
            return None
        counts = self.view.memory(LIFE_TABLE)
        return log_rank(by, counts["events"], counts["at-risk"])

    @cached_property
    def _proportionality(self) -> Proportionality | None:
        """The task that tests for proportional hazards, once the main fit has converged."""
        view = self.view
        if not has_converged(view.memory(MAIN)) or not view.formula.terms or self._model.weights:
            return None
        if view.parameters.family.models_subdistribution or self._has_related_events:
            return None
        typical_time = float(view.memory(FOLLOW_UP)["time"]) or 1.0
        likelihood = replace(self._model.likelihood(view.design), typical_time=typical_time)
        return Proportionality(likelihood, view.memory(MAIN))

    @cached_property
    def _proportionality_tests(self) -> list[tuple[str, HypothesisTest | None]]:
        """The name and the test of proportional hazards of each term, and last of all terms together."""
        if self._proportionality is None:
            return []
        estimates = self._model.estimator(self.view.design).estimates(self.view.memory(MAIN))
        return self._proportionality.tests(self.view.memory(PROPORTIONALITY), without=estimates.reasons)
