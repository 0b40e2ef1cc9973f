"""Arrange the sums by which Cox's partial likelihood is evaluated: within sites in one round, across them in two.

Each event is compared with the rows that are at risk at its time, by their risks. Within sites, each site does that
alone, and sends only loss, score and information. Across sites:

1. The sites sum their risks, and the products of these with the p columns, in each cell. The aggregator derives each
   cell's *hazard*, and keeps it as the *interim*.
2. Given the hazards, the sites send loss, score and information.

One round would need each pair of columns in each cell. For 20 columns and 1,000 cells, that is 421,000 numbers; the two
rounds take 21,000 and 421. Newton's method calls these classes for each of its steps.

The loss is minus the log-likelihood.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.sums import LARGEST
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Likelihood
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.survival.efron import DERIVATIVES, LARGEST_PREDICTOR, EventTerms, RowTerms
from fedjob_workloads._studies.survival.event_times import EventTimes
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline, timeline_of
from fedjob_workloads._studies.survival.times import exact_times, local_strata, tolerance_at
from fedjob_workloads._tables.newton.steps import Derivatives

OVERFLOWS: Final = "overflows"
_OVERFLOW_FLAG: Final = {OVERFLOWS: sent.fit.sum(about="whether a hazard is too large or small to compute")}
_EVENT_WEIGHTS: Final = "event-weights"
_PRECISE: Final = (2.0**-70, 2.0**90)
"""The sums of risks that a `Sum` carries with all their digits, also when they are multiplied by a column."""
_RESCALING: Final = 150
"""The power of two by which the sums of a time outside that range are scaled, when the round is repeated."""


@dataclass(kw_only=True)
class CoxLikelihood(Likelihood):
    """The partial likelihood. If a site reports `OVERFLOWS`, the loss is infinite, so that the step is halved."""

    design: Design
    weights: RowWeights | None = None
    typical_time: float | None = None
    """Set only for the test of proportional hazards. The derivatives then also cover each column's product with the
    relative time, ``time / typical_time - 1``, at the coefficient 0."""

    @property
    def _has_time_products(self) -> bool:
        return self.typical_time is not None

    def _weightings(self, timeline: Timeline) -> Floats:
        """Return the weights of the event times: one row of ones, or the rows 1, t and t² of the relative time t."""
        if self.typical_time is None:
            return np.ones((1, len(timeline.times)))
        return np.vander(timeline.times / self.typical_time - 1, 3, increasing=True).T

    def _derivative_sums(self) -> dict[str, StudySum]:
        weightings = 3 if self._has_time_products else 1
        size = len(self.design)
        return {
            "loss": sent.fit.sum(about="half the deviance"),
            "score": sent.fit.sum((weightings, size), about="sums for each coefficient (the score)"),
            "information": sent.fit.sum(
                (weightings, size, size), about="sums for each pair of coefficients (the information)"
            ),
        }

    def _derivatives(self, *parts: Memory) -> Derivatives:
        """Add the parts. The first axis of their score and information is that of `_weightings`."""
        loss, score, information = _added(*parts).values()
        if not self._has_time_products:
            return Derivatives(float(loss), score[0], information[0])
        plain, by_time, by_squared_time = information
        joint_score = score[:2].ravel()  # of the columns, and then of their products with time
        return Derivatives(float(loss), joint_score, np.block([[plain, by_time], [by_time, by_squared_time]]))


@dataclass(kw_only=True)
class WithinSites(CoxLikelihood):
    """The likelihood in which each site compares only its own rows, and sends nothing by time."""

    outcome: Outcome
    grid: float | None

    @override
    def ask(self, parameters: Floats, interim: Memory) -> Mapping[str, StudySum]:
        return self._derivative_sums() | _OVERFLOW_FLAG

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        rows, events = self._terms(parameters, frame)
        weightings = self._weightings(self._risk_sets(frame).timeline)
        sums = _added(rows.derivatives(events.hazards, weightings), events.derivatives(weightings))
        return {**sums, OVERFLOWS: float(rows.overflows)}

    @override
    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives:
        return _out_of_reach(parameters) if totals[OVERFLOWS] else self._derivatives(totals)

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        rows, events = self._terms(parameters, frame)
        yield slice(None), rows.score_residuals(events.hazards, events.centres())

    def _terms(self, parameters: Floats, frame: Frame) -> tuple[RowTerms, EventTerms]:
        sets = self._risk_sets(frame)
        predictors = self.design.predictors(frame, parameters)
        # A common shift does not change the likelihood, and keeps the exponentials in range.
        centre = predictors[sets.has_event].mean() if sets.has_event.any() else 0.0
        weights = self.weights.of(frame) if self.weights else None
        rows = RowTerms(frame, self.design, sets, predictors - centre, weights)
        return rows, EventTerms(sets.timeline, rows.cell_sums(), rows.event_weights() if self.weights else None)

    def _risk_sets(self, frame: Frame) -> RiskSets:
        def compute() -> RiskSets:
            times = exact_times(frame, self.outcome.values(frame)).rounded(self.grid)
            strata = local_strata(frame)
            stops = times.stop[times.has_event]
            tolerance = tolerance_at(float(times.distinct.mean()))
            timeline = timeline_of(strata[times.has_event], stops, events=np.ones(len(stops)), tolerance=tolerance)
            return RiskSets(timeline, strata, times)

        return frame.once(("own risk sets", self.outcome, self.grid), compute)


@dataclass(kw_only=True)
class AcrossSites(CoxLikelihood):
    """The likelihood of the pooled rows."""

    event_times: EventTimes
    timeline: Timeline
    mean_offset: float
    is_robust: bool
    """True if the sites also receive the columns' means by time, which robust errors need."""

    @override
    def ask(self, parameters: Floats, interim: Memory) -> Mapping[str, StudySum]:
        if _is_second_round(interim):
            return self._derivative_sums()
        about = "for each time with an event, a sum of each column over the rows at risk, and over tied events"
        sums = {
            "risks": sent.by_time.sum((len(parameters) + 1, len(self.timeline.cells)), about=about),
            **_OVERFLOW_FLAG,
        }
        if self.weights:
            sums[_EVENT_WEIGHTS] = sent.weights_by_time.sum(
                len(self.timeline.times), about="the weights of the events at each time"
            )
        return sums

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        rows = self._rows(parameters, frame)
        if _is_second_round(interim):
            return rows.derivatives(interim["hazards"], self._weightings(self.timeline))
        risks = np.ldexp(rows.cell_sums(), self._exponents(interim)[self.timeline.cells])
        sums = {"risks": np.clip(risks, -LARGEST, LARGEST), OVERFLOWS: float(rows.overflows)}
        if self.weights:
            sums[_EVENT_WEIGHTS] = rows.event_weights()
        return sums

    @override
    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives | Memory:
        if _is_second_round(interim):
            return self._derivatives(totals, interim)
        if totals[OVERFLOWS]:
            return _out_of_reach(parameters)
        cells = self.timeline.cells
        exponents = self._exponents(interim)
        risk_by_cell = totals["risks"][0]  # the other rows are the products with the columns
        risk_by_time = np.bincount(cells, risk_by_cell)
        excess = np.digitize(risk_by_time, _PRECISE) - 1  # -1 below the precise range, and 1 above it
        if excess.any():
            # Any positive risk would have come into range at such a scale, so this sum is zero.
            if np.abs(exponents).max() > 2 * LARGEST_PREDICTOR:
                raise AlgorithmError(
                    "no row is at risk at the time of an event, so a file has changed; start a new job"
                )
            return {"exponents": exponents - _RESCALING * excess}  # the first round is repeated with these
        events = EventTerms(self.timeline, np.ldexp(totals["risks"], -exponents[cells]), totals.get(_EVENT_WEIGHTS))
        centres = events.centres() if self.is_robust else {}
        return {"hazards": events.hazards, **events.derivatives(self._weightings(self.timeline)), **centres}

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        yield slice(None), self._rows(parameters, frame).score_residuals(interim["hazards"], centres=interim)

    def _rows(self, parameters: Floats, frame: Frame) -> RowTerms:
        predictors = self.design.predictors(frame, parameters) - self.mean_offset
        weights = self.weights.by_time(frame) if self.weights else None
        return RowTerms(frame, self.design, self.event_times.risk_sets(frame), predictors, weights)

    def _exponents(self, interim: Memory) -> Any:
        """Return the power of two by which the sites scale the sums of each event time."""
        return interim.get("exponents", np.zeros(len(self.timeline.times))).astype(np.int32)


def _is_second_round(interim: Memory) -> bool:
    return "hazards" in interim


def _added(*parts: Memory) -> dict[str, Any]:
    return {name: sum(part[name] for part in parts) for name in DERIVATIVES}


def _out_of_reach(parameters: Floats) -> Derivatives:
    """Return an infinite loss after an overflow. At the start, only the offset can have caused one."""
    if not parameters.any():
        raise AlgorithmError("the offset differs by hundreds between rows; give it as a logarithm")
    return Derivatives(np.inf, np.zeros(len(parameters)), np.eye(len(parameters)))
