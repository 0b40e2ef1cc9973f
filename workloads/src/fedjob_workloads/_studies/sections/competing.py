"""The section of a study with ``competing``: cumulative incidence, Gray's test, and a Cox model for each cause.

The curves need the *exits*, the times at which rows end, and then a table of each group's events by cause and rows at
risk. They take the place of the Kaplan-Meier curves, under the same conditions. In a *cause-specific* Cox model, the
other cause counts as censored.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_workloads._studies.competing.aalen_johansen import cumulative_incidence
from fedjob_workloads._studies.competing.cause_table import CAUSE_TABLE, CauseTable
from fedjob_workloads._studies.competing.gray import gray_test
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Estimator
from fedjob_workloads._studies.rounds.task import Memory, Task, fits_into_upload
from fedjob_workloads._studies.rounds.view import FOLLOW_UP, Section
from fedjob_workloads._studies.schemas.survival import (
    Cause,
    CompetingRisks,
    HazardEffect,
    IncidenceCurve,
    IncidencePoint,
    ProbabilityAt,
)
from fedjob_workloads._studies.sections.regression import MAIN
from fedjob_workloads._studies.sections.survival import SurvivalSection
from fedjob_workloads._studies.survival.causes import COMPETING, EVENT, competing_outcome
from fedjob_workloads._studies.survival.cox import CoxFit, CoxModel
from fedjob_workloads._studies.survival.exits import EXITS, TOO_MANY_EXITS, Exits, ExitTimes
from fedjob_workloads._studies.survival.kaplan_meier import plain_time
from fedjob_workloads._studies.survival.other_events import with_other_events
from fedjob_workloads._studies.survival.stated_times import AT_STATED_TIMES, StatedTimes, StepCurve
from fedjob_workloads._tables.schemas.estimates import Effect


class _Cause(NamedTuple):
    code: int
    outcome: Outcome
    own: str
    """The table's entry with the events of this cause."""
    other: str
    fit: str
    """The name of the task that fits its hazards."""

    @property
    def occurs(self) -> bool:
        """False in a subgroup without the competing event."""
        return self.outcome.events[0] in self.outcome.levels


class _CompetingFit(CoxFit):
    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return sent.competing_event.added_to(super().ask(memory))


class CompetingSection(Section):
    """Fills `CompetingRisks` if the study has ``competing``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self._causes or not self.view.is_done(FOLLOW_UP):  # a misspelt cause ends the study here, after round 1
            return {}
        needs_exits = not self._survival.obstacle_to_curves or not self.view.formula.is_stratified_by_site
        tasks = {
            EXITS: ExitTimes(self.view) if needs_exits else None,
            CAUSE_TABLE: self._table,
            AT_STATED_TIMES: self._stated_times,
            **{cause.fit: self._fit(cause) for cause in self._causes if cause.fit != MAIN},
        }
        return {name: task for name, task in tasks.items() if task}

    @override
    def results(self) -> Mapping[str, Any]:
        if not self._causes:
            return {}
        event, competing = self._results
        ticks = tuple(map(plain_time, self.view.memory(CAUSE_TABLE).get("ticks", ())))
        return {"competing": CompetingRisks(causes=(event, competing), ticks=ticks)}

    @override
    def warnings(self) -> Iterator[str]:
        if not self._causes or self._table is None:
            return
        counts = self.view.memory(CAUSE_TABLE)
        for ended, at_risk in zip(counts["events"] + counts["competing"], counts["at-risk"], strict=True):
            if (ended == at_risk)[ended > 0][:-1].any():
                yield "all rows of a curve have an event before others enter; begin at a time when more are at risk"
                return

    @override
    def notes(self) -> Iterator[str]:
        formula = self.view.formula
        if not self._causes:
            return
        if not all(cause.occurs for cause in self._causes):
            yield "no analysed row has the competing event, so its cumulative incidence is 0"
        if self.view.parameters.family.models_subdistribution and formula.terms:
            yield "proportional subdistribution hazards are assumed, and not tested"
        if self._table is None:
            reason = self._survival.obstacle_to_curves or TOO_MANY_EXITS
            yield f"there is no cumulative incidence and no Gray's test: {reason}"
            return
        if (by := self.view.selection.by) and not self._table.levels:
            yield f"the cumulative incidence is not split by {by.text}: its groups are too many, or too small at a site"
        counts = self.view.memory(CAUSE_TABLE)
        if np.count_nonzero([counts["events"], counts["competing"]], axis=-1).max() > self._most_points:
            yield "the curves keep only some of their points, but stated times and tests use all"
        if formula.strata or (formula.cluster and not formula.cluster.columns):
            yield "the cumulative incidence and Gray's test ignore strata and sites"
        if formula.start:
            yield (
                "with Surv(start, stop, event), there is no Gray's test, and the cumulative incidence has no "
                "standard errors or intervals; it assumes that no patient has several events"
            )
        elif self.view.has_related_times:
            yield "with clusters, there is no Gray's test, and the cumulative incidence has no intervals"
        elif len(self._table.levels) > 1 and not all(cause.gray for cause in self._results):
            yield "a cause has no Gray's test: at none of its events can two groups be compared"

    @cached_property
    def _causes(self) -> tuple[_Cause, ...]:
        settings = self.view.parameters
        if not settings.competing:
            return ()
        event_fit = "event-hazards" if settings.family.models_subdistribution else MAIN
        return (
            _Cause(EVENT, self.view.outcome, own="events", other="competing", fit=event_fit),
            _Cause(COMPETING, competing_outcome(self.view), own="competing", other="events", fit="competing-hazards"),
        )

    @cached_property
    def _survival(self) -> SurvivalSection:
        return SurvivalSection(self.view)

    @cached_property
    def _exits(self) -> Exits | None:
        return ExitTimes(self.view).exits

    @cached_property
    def _table(self) -> CauseTable | None:
        if self._survival.obstacle_to_curves or self._exits is None:
            return None
        table = CauseTable(self.view, self._exits.of(EVENT, COMPETING), self._survival.levels)
        return table if fits_into_upload(table) else None

    @property
    def _stated_times(self) -> StatedTimes | None:
        return StatedTimes(self._table) if self._table and self.view.parameters.times else None

    def _fit(self, cause: _Cause) -> Estimator | None:
        """Return the cause-specific fit, once it can begin and if an upload can hold its sums."""
        view = self.view
        model = CoxModel(view)
        if not model.is_ready or not view.formula.terms or not cause.occurs:
            return None
        is_robust = view.parameters.robust or view.is_clustered
        if cause.code == EVENT:
            return model.estimator(view.design, is_robust=is_robust)
        timeline = self._exits.of(cause.code) if self._exits else None
        if timeline is None and not view.formula.is_stratified_by_site:
            return None
        likelihood = with_other_events(model.likelihood(view.design, is_robust=is_robust), cause.outcome, timeline)
        fit = _CompetingFit(likelihood, view.rows, is_robust)
        return fit if fits_into_upload(fit) else None

    @cached_property
    def _results(self) -> list[Cause]:
        return [
            Cause(levels=cause.outcome.events, hazards=tuple(self._hazards(cause)), **self._incidence(cause))
            for cause in self._causes
        ]

    def _hazards(self, cause: _Cause) -> Iterator[HazardEffect]:
        fit = self._fit(cause)
        estimates = fit.estimates(self.view.memory(cause.fit)) if fit else None
        obstacle = TOO_MANY_EXITS if cause.occurs else "no row has this event"
        for position, column in enumerate(self.view.design.columns):
            effect = estimates.effect(position) if estimates else Effect(reason=obstacle)
            yield HazardEffect(parts=column.parts, effect=effect)

    def _incidence(self, cause: _Cause) -> dict[str, Any]:
        """Return the fields of `Cause` that follow from the table."""
        if self._table is None:
            return {}
        counts = self.view.memory(CAUSE_TABLE)
        own, other, at_risk = (counts[name] for name in (cause.own, cause.other, "at-risk"))
        # Otherwise the jackknife of survfit needs each patient's history instead of counts.
        has_errors = not self.view.formula.start and not self.view.has_related_times
        curves = []
        stated: list[ProbabilityAt] = []
        for group, level in enumerate(self._table.levels or (None,)):
            curve = cumulative_incidence(self._table.times, own[group], other[group], at_risk[group])
            if not has_errors:
                curve = curve._replace(errors=np.full_like(curve.errors, np.nan))
            at_ticks = tuple(map(int, counts["at-ticks"][group]))
            points = tuple(self._points(curve))
            curves.append(IncidenceCurve(group=level, events=int(own[group].sum()), points=points, at_risk=at_ticks))
            if self._stated_times:
                stated += self._stated_times.read(curve, group)
        by = self.view.parameters.by
        gray = gray_test(by, own, other, at_risk) if by and len(curves) > 1 and has_errors else None
        return {"curves": tuple(curves), "stated": tuple(stated), "gray": gray}

    def _points(self, curve: StepCurve) -> Iterator[IncidencePoint]:
        rises = np.flatnonzero(np.diff(curve.estimates))
        kept = np.linspace(0, len(rises) - 1, min(len(rises), self._most_points)).round().astype(int)
        for position in rises[kept]:
            yield IncidencePoint(time=plain_time(curve.times[position]), **curve.figures(position + 1))

    @cached_property
    def _most_points(self) -> int:
        """The points of each curve with which all results fit into their record."""
        groups = len(self._survival.levels) or 1
        for_hazards = 4 * len(self.view.design)
        by_curve = (self._survival.room_for_points(groups) - for_hazards) // (2 * groups)
        return max(by_curve - len(self.view.parameters.times), 2)
