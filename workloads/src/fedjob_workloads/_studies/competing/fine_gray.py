"""Fine and Gray's regression of the cumulative incidence, with the estimates and errors of ``crr`` in R's cmprsk.

It is a Cox model on the risk sets of `subdistribution`, and takes the same rounds. Each stratum has its own baseline
and its own curve of censoring, so with ``strata(.site)`` nothing leaves a site by time. Otherwise the sites first find
the *exits*: the times at which any row ends.

The errors are always robust, and allow for the estimated curve of censoring through the score's *sensitivity* to it.
Across sites, that takes one round between the last step and the sandwich. The *interim* has that step's hazards.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.declaration import Link, ModelTraits, built_in
from fedjob_workloads._studies.competing.subdistribution import BreslowTimeline, SubdistributionSets
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.rules import STRATIFY
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.regression.fit import Estimator, has_converged
from fedjob_workloads._studies.rounds.task import Memory, Task, prefixed, within
from fedjob_workloads._studies.rounds.view import FOLLOW_UP, View
from fedjob_workloads._studies.survival.causes import CENSORED, EVENT, causes_of
from fedjob_workloads._studies.survival.cox import CoxFit, CoxModel
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.exits import EXITS, TOO_MANY_EXITS, ExitTimes, local_exits
from fedjob_workloads._studies.survival.likelihood import AcrossSites, WithinSites
from fedjob_workloads._studies.survival.times import exact_times, local_strata

_SENSITIVITY: Final = "sensitivity"


@built_in("finegray")
class FineGrayModel(CoxModel):
    """Proportional subdistribution hazards, with Breslow's method for ties."""

    traits = ModelTraits(
        title="Fine\N{EN DASH}Gray regression",
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        models_subdistribution=True,
        ratio="subdistribution hazard ratio",
    )
    has_comparable_deviances: ClassVar[bool] = False  # its weighted likelihood is only an estimating equation

    @override
    def preparations(self) -> Mapping[str, Task]:
        if self.view.formula.is_stratified_by_site:
            return super().preparations()
        return {**super().preparations(), EXITS: self._exit_times}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        if self.view.formula.is_stratified_by_site:
            return self.within_sites(design)
        exits = self._exit_times.exits
        if exits is None or len(exits.timeline.times) * (len(design) + 1) >= MAX_EXACT:
            raise AlgorithmError(f"{TOO_MANY_EXITS}, or {STRATIFY}")
        likelihood = _AcrossSites(
            design=design,
            event_times=self._exit_times,
            timeline=BreslowTimeline(*exits.of(EVENT)),
            mean_offset=float(self.view.memory(FOLLOW_UP)["offset"]),
            is_robust=True,
            censoring_times=len(exits.of(CENSORED).times),
        )
        return _AcrossSitesFit(likelihood, self.view.rows, is_robust=True)

    @override
    def within_sites(self, design: Design) -> Estimator:
        grid = None if self.view.formula.is_stratified_by_site else self.view.parameters.time_grid
        likelihood = _WithinSites(design=design, outcome=self.view.outcome, grid=grid, view=self.view)
        return CoxFit(likelihood, self.view.rows, is_robust=True)

    @cached_property
    def _exit_times(self) -> "_SharedSets":
        return _SharedSets(self.view)


@dataclass(kw_only=True)
class _WithinSites(WithinSites):
    view: View

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        rows, events = self._terms(parameters, frame)
        centres = events.centres()
        sets = self._risk_sets(frame)
        sensitivity = sets.sensitivity(self.design.matrix(frame), rows.risks, events.hazards, centres["weighted-means"])
        yield slice(None), rows.score_residuals(events.hazards, centres) + sets.censoring_residuals(sensitivity)

    @override
    def _risk_sets(self, frame: Frame) -> SubdistributionSets:
        def compute() -> SubdistributionSets:
            times = exact_times(frame, self.outcome.values(frame)).rounded(self.grid)
            strata = local_strata(frame)
            causes = causes_of(self.view, frame)
            return SubdistributionSets(local_exits(strata, times, causes), strata, times, causes)

        return frame.once(("own subdistribution", self.outcome, self.grid), compute)


class _SharedSets(ExitTimes):
    @override
    def risk_sets(self, frame: Frame) -> SubdistributionSets:
        exits = self.exits
        assert exits is not None

        def compute() -> SubdistributionSets:
            times = shared_times(frame, self.view.outcome)
            return SubdistributionSets(exits, self.strata(frame), times, causes_of(self.view, frame))

        return frame.once(("subdistribution", self.view.outcome, *self.cache_key(exits.timeline)), compute)


@dataclass(kw_only=True)
class _AcrossSites(AcrossSites):
    event_times: _SharedSets
    censoring_times: int

    def sensitivity(self, parameters: Floats, interim: Memory, frame: Frame) -> Floats:
        risks = self._rows(parameters, frame).risks
        sets = self.event_times.risk_sets(frame)
        return sets.sensitivity(self.design.matrix(frame), risks, interim["hazards"], interim["weighted-means"])

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        residuals = self._rows(parameters, frame).score_residuals(interim["hazards"], centres=interim)
        if _SENSITIVITY in interim:
            residuals += self.event_times.risk_sets(frame).censoring_residuals(interim[_SENSITIVITY])
        yield slice(None), residuals


class _AcrossSitesFit(CoxFit):
    """Asks for the sensitivity once the steps have converged."""

    likelihood: _AcrossSites

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if not self._lacks_sensitivity(memory):
            return super().ask(memory)
        about = "for each time of censoring, a sum of each column over the earlier competing events"
        return {_SENSITIVITY: sent.fine_gray.sum(self._shape, about=about)}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not self._lacks_sensitivity(memory):
            return super().contribute(memory, frame)
        return {_SENSITIVITY: self.likelihood.sensitivity(memory["at"], within(memory, "interim"), frame)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if not self._lacks_sensitivity(memory):
            return super().update(memory, totals)
        return {**memory, **prefixed("interim", totals)}

    @property
    def _shape(self) -> tuple[int, int]:
        return len(self.likelihood.design), self.likelihood.censoring_times

    def _lacks_sensitivity(self, memory: Memory) -> bool:
        return has_converged(memory) and all(self._shape) and _SENSITIVITY not in within(memory, "interim")
