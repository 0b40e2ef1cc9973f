"""The stored results of a time to an event beyond its curves: follow-up, stated times, periods and competing risks.

They are fields of `StudyResult`, so counts are true, and levels are normalised spellings. The studied and the competing
event are the two *causes*. A *group* is a level of ``by``, or ``None`` for all rows.
"""

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol.wire import Answer, Line
from fedjob_workloads._tables.schemas.estimates import Effect, Part


class ProbabilityAt(Answer):
    """A group's survival or cumulative incidence at a stated time. It has no estimate if no row is at risk then."""

    group: Line | None = None
    time: float
    at_risk: int
    estimate: float | None = None
    standard_error: float | None = None
    low: float | None = None
    high: float | None = None


class MedianFollowUp(Answer):
    """The median of the reverse Kaplan-Meier curve. Without the times of censoring, only its bounds are known."""

    median: float | None = None
    at_least: float | None = None
    """``None`` if the median is not reached."""
    at_most: float | None = None


class SurvivalSummary(Answer):
    """The figures that a paper states beside its curves."""

    follow_up: MedianFollowUp | None = None
    stated: tuple[ProbabilityAt, ...] = ()
    stratified_log_rank: HypothesisTest | None = None


class HazardEffect(Answer):
    """A coefficient of a further Cox model."""

    parts: tuple[Part, ...]
    effect: Effect
    period: int | None = None
    """The period in which it holds, from 0; ``None`` for all."""


class PeriodModel(Answer):
    """The model in which one term has an effect for each period, or the reason why there is none."""

    coefficients: tuple[HazardEffect, ...] = ()
    test: HypothesisTest | None = None
    """The test that the term has the same effect in all periods."""
    reason: Line | None = None


class IncidencePoint(Answer):
    """A cumulative incidence from one time on."""

    time: float
    estimate: float
    standard_error: float | None = None
    low: float | None = None
    high: float | None = None


class IncidenceCurve(Answer):
    """The cumulative incidence of one cause in one group."""

    group: Line | None = None
    events: int
    points: tuple[IncidencePoint, ...]
    at_risk: tuple[int, ...]
    """At `CompetingRisks.ticks`."""


class Cause(Answer):
    """The results for one cause."""

    levels: tuple[Line, ...]
    curves: tuple[IncidenceCurve, ...] = ()
    stated: tuple[ProbabilityAt, ...] = ()
    gray: HypothesisTest | None = None
    hazards: tuple[HazardEffect, ...] = ()
    """The Cox model in which the other cause is censored."""


class CompetingRisks(Answer):
    """The studied event and the competing one."""

    causes: tuple[Cause, Cause]
    ticks: tuple[float, ...] = ()
    """Round times from 0, for the axis and the numbers at risk."""
