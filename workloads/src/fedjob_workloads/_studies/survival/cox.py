"""Cox's proportional hazards as a study's kind of regression, with the results of R's ``coxph``.

`CoxModel` chooses the likelihood that Newton's method maximises. With ``strata(.site)``, each site compares only its
own rows. Otherwise rows are compared across sites, which needs sums by the time of each event: the sites must consent
to that, or the times must be rounded to a grid. The timeline of all event times is then found before any fit.

An evaluation *overflows* if a hazard is too large or small for a float, and its step is then halved.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final

from typing_extensions import override

from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent.rules import NO_CONSENT, STRATIFY, USE_GRID
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, NewtonFit
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import FOLLOW_UP
from fedjob_workloads._studies.survival.event_times import EVENT_TIMES, EventTimes
from fedjob_workloads._studies.survival.follow_up import FollowUp
from fedjob_workloads._studies.survival.likelihood import OVERFLOWS, AcrossSites, CoxLikelihood, WithinSites

MAX_OVERFLOWS: Final = 10
"""A fit ends after so many. One wild step is halved in fewer tries, so the maximum itself must be out of reach."""


class CoxModel(Model):
    """A baseline hazard for each stratum, with Efron's method for ties."""

    @cached_property
    def event_times(self) -> EventTimes:
        """The task that finds the timeline of all sites' events."""
        return EventTimes(self.view)

    @property
    def may_sum_by_time(self) -> bool:
        """True if the sites can be asked for sums by time. Each decides itself whether a grid is wide enough."""
        all_sites_consent = self.view.has_event_times
        return all_sites_consent or self.view.parameters.time_grid is not None

    @override
    def preparations(self) -> Mapping[str, Task]:
        if self.view.formula.is_stratified_by_site:
            return {FOLLOW_UP: FollowUp(self.view)}
        if not self.may_sum_by_time:
            raise AlgorithmError(NO_CONSENT)
        return {FOLLOW_UP: FollowUp(self.view), EVENT_TIMES: self.event_times}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        is_robust = is_robust or self.weights is not None
        return CoxFit(self.likelihood(design, is_robust=is_robust), self.view.rows, is_robust)

    @override
    def within_sites(self, design: Design) -> Estimator:
        return CoxFit(self._within_sites(design), self.view.rows, is_robust=self.weights is not None)

    @override
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        return CoxFit(self._within_sites(design), len(frame), is_robust)

    @override
    def warnings(self, estimates: Estimates) -> Iterator[str]:
        has_intervals = self.view.formula.start is not None  # Surv(start, stop, event)
        if self.view.parameters.robust and has_intervals and not self.view.is_clustered:
            yield "the robust errors take each row for a patient; if a patient has several, add cluster(id)"

    def likelihood(self, design: Design, *, is_robust: bool = False) -> CoxLikelihood:
        """Return the partial likelihood of some columns; raise `AlgorithmError` if a round cannot hold its sums."""
        if self.view.formula.is_stratified_by_site:
            return self._within_sites(design)
        if self.weights and self.weights.obstacle_to_times:
            raise AlgorithmError(f"{self.weights.obstacle_to_times}, or {STRATIFY}")
        timeline = self.event_times.timeline
        sums_per_cell = len(design) + 1  # of the risks, and of their product with each column
        if self.weights:
            sums_per_cell += 1  # of the events' weights
        if timeline is None or len(timeline.cells) * sums_per_cell >= MAX_EXACT:
            problem = "the events have too many different times to add up each column of the model at each of them"
            remedy = "use a wider timeGrid" if self.view.parameters.time_grid else USE_GRID
            raise AlgorithmError(f"{problem}; {remedy}, or {STRATIFY}")
        offset = float(self.view.memory(FOLLOW_UP)["offset"])
        return AcrossSites(
            design=design,
            weights=self.weights,
            event_times=self.event_times,
            timeline=timeline,
            mean_offset=offset,
            is_robust=is_robust,
        )

    def _within_sites(self, design: Design) -> CoxLikelihood:
        # This fit is compared with the main one to find confounding by site. If that uses the grid, this one must
        # too, or the effect of the rounding would look like confounding.
        grid = None if self.view.formula.is_stratified_by_site else self.view.parameters.time_grid
        return WithinSites(design=design, weights=self.weights, outcome=self.view.outcome, grid=grid)


class CoxFit(NewtonFit):
    """Gives up after `MAX_OVERFLOWS`, since evaluations near that edge take several rounds each."""

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        overflows = memory.get(OVERFLOWS, 0) + bool(totals.get(OVERFLOWS))
        after = {**super().update(memory, totals), OVERFLOWS: overflows}
        if overflows >= MAX_OVERFLOWS:
            after[DONE] = 1
        return after
