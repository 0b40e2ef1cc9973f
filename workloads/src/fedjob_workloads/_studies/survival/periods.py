"""A Cox model in which one term has a hazard ratio for each *period* of the follow-up, as after R's ``survSplit``.

No row has to be split. The partial likelihood is a sum over the events, so each period contributes an ordinary Cox
likelihood in which only its own events count. For ``~ age + arm`` with the *cut* 90, the joint parameters are age, arm
up to day 90, and arm after it. The first period uses the *positions* 0 and 1 of these, and the second 0 and 2.

Each site adds up the periods before it sends loss, score and information, so the other terms' sums are not divided.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Likelihood
from fedjob_workloads._studies.rounds.task import Memory, prefixed, within
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.disclosure import period_objections
from fedjob_workloads._studies.survival.efron import DERIVATIVES
from fedjob_workloads._studies.survival.likelihood import AcrossSites, CoxLikelihood
from fedjob_workloads._studies.survival.other_events import with_other_events
from fedjob_workloads._studies.survival.risk_sets import Timeline
from fedjob_workloads._studies.survival.times import exact_times, period_of
from fedjob_workloads._tables.formula.terms import Term
from fedjob_workloads._tables.newton.steps import Derivatives


@dataclass(frozen=True, slots=True, kw_only=True)
class _PeriodOutcome(Outcome):
    """An outcome whose events count only in one period."""

    cuts: tuple[float, ...]
    period: int
    grid: float | None

    @override
    def values(self, frame: Frame) -> Floats:
        events = Outcome(self.variable, self.model, self.levels, self.events).values(frame)
        if objection := next(period_objections(frame, events), None):
            raise DisclosureError(objection)
        stops = exact_times(frame, events).rounded(self.grid).stop
        return np.where(period_of(stops, self.cuts) == self.period, events, 0.0)


class _Period(NamedTuple):
    name: str
    likelihood: CoxLikelihood
    positions: list[int]
    """The position of each of its columns among the joint parameters."""


class PeriodLikelihood(Likelihood):
    """The sum of the periods' likelihoods, given the ``whole`` one in which ``term`` has a constant effect."""

    def __init__(self, view: View, whole: CoxLikelihood, term: Term) -> None:
        periods = range(len(view.parameters.periods) + 1)
        columns = whole.design.columns
        self.layout: list[tuple[Column, int | None]] = [(column, None) for column in columns if column.term != term]
        """The column and the period of each joint parameter; ``None`` for all periods."""
        self.layout += [(column, period) for column in columns if column.term == term for period in periods]
        self.design = replace(whole.design, columns=tuple(column for column, _ in self.layout))
        position_of = {entry: position for position, entry in enumerate(self.layout)}
        self._periods = []
        for period in periods:
            if likelihood := _in_period(view, whole, period):
                positions = [position_of[column, period if column.term == term else None] for column in columns]
                self._periods.append(_Period(str(period), likelihood, positions))

    @override
    def ask(self, parameters: Floats, interim: Memory) -> Mapping[str, StudySum]:
        joint = super().ask(parameters, interim)
        sums: dict[str, Any] = {}
        for name, likelihood, positions in self._periods:
            own = likelihood.ask(parameters[positions], within(interim, name))
            sums |= prefixed(name, _without_derivatives(own))
            if "loss" in own:
                sums |= joint
        return sent.periods.added_to(sums)

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        sums: dict[str, Any] = {}
        parts = []
        for name, likelihood, positions in self._periods:
            own = likelihood.contribute(parameters[positions], within(interim, name), frame)
            sums |= prefixed(name, _without_derivatives(own))
            if "loss" in own:
                parts.append((positions, Derivatives(own["loss"], own["score"][0], own["information"][0])))
        return sums | self._joint(parts)._asdict() if parts else sums

    @override
    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives | Memory:
        parts = []
        after: dict[str, Any] = {}
        for name, likelihood, positions in self._periods:
            # The rows' derivatives are in the joint totals, so each period adds only those of its events.
            size = len(positions)
            zeros = {"loss": 0.0, "score": np.zeros((1, size)), "information": np.zeros((1, size, size))}
            own = likelihood.combine(parameters[positions], within(interim, name), within(totals, name) | zeros)
            if not isinstance(own, Derivatives):
                after |= prefixed(name, own)
            elif np.isinf(own.loss):
                return self._joint([(positions, own)])
            else:
                parts.append((positions, own))
                after |= prefixed(name, within(interim, name))  # it repeats its round if another period is behind
        if len(parts) < len(self._periods):
            return after
        of_rows = Derivatives(float(totals["loss"]), totals["score"], totals["information"])
        return self._joint([*parts, (list(range(len(parameters))), of_rows)])

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        joint = np.zeros((len(frame), len(parameters)))
        for name, likelihood, positions in self._periods:
            for rows, scores in likelihood.scores(parameters[positions], within(interim, name), frame):
                joint[rows, positions] += scores
        yield slice(None), joint

    def _joint(self, parts: Sequence[tuple[list[int], Derivatives]]) -> Derivatives:
        size = len(self.design)
        score = np.zeros(size)
        information = np.zeros((size, size))
        for positions, part in parts:
            score[positions] += part.score
            information[np.ix_(positions, positions)] += part.information
        return Derivatives(sum(part.loss for _, part in parts), score, information)


def _in_period(view: View, whole: CoxLikelihood, period: int) -> CoxLikelihood | None:
    """Return the likelihood of one period; ``None`` if that is known to have no events."""
    cuts = view.parameters.periods
    timeline = None
    grid = None
    if isinstance(whole, AcrossSites):
        strata, times, events, tolerance = whole.timeline
        # Nearly tied events share a time in the timeline, and must stay together.
        cuts = tuple(cut + tolerance for cut in cuts)
        chosen = period_of(times, cuts) == period
        if not chosen.any():
            return None
        timeline = Timeline(strata[chosen], times[chosen], events[chosen], tolerance)
        grid = view.parameters.time_grid
    main = view.outcome
    outcome = _PeriodOutcome(main.variable, main.model, main.levels, main.events, cuts=cuts, period=period, grid=grid)
    return with_other_events(whole, outcome, timeline)


def _without_derivatives(sums: Memory) -> Memory:
    return {name: value for name, value in sums.items() if name not in DERIVATIVES}
