"""A model under validation, and a site's rows as that model scores them.

At the horizon, a row has had the event, has been followed that long, or was censored earlier. Rows of the first two
kinds also stand for the third, so their *weight* is one over the probability of being uncensored (Graf et al.,
Statistics in Medicine 18, 1999). Each site estimates that from its own rows, and so sends no time. If one of four
patients is censored before any event, the other three weigh 4/3 each.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.survival.baseline_hazard import baseline_hazard
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.times import tolerance_at


@dataclass(frozen=True)
class RiskModel:
    """Coefficients for some columns, in the units of the files."""

    design: Design
    coefficients: tuple[float, ...]
    log_baselines: Mapping[float | None, float] = field(default_factory=dict)
    """For a Cox model, by horizon: the logarithm of the cumulative hazard at a linear predictor of 0."""
    notes: tuple[str, ...] = ()

    def summands(self, frame: Frame) -> Iterator[Floats]:
        """Yield the offset, and each column times its coefficient."""
        yield self.design.offset(frame)
        for column, coefficient in zip(self.design.columns, self.coefficients, strict=True):
            yield coefficient * Design((column,)).matrix(frame)[:, 0]

    def predictors(self, frame: Frame, horizon: float | None) -> Floats:
        """Return each row's linear predictor, with its offset and baseline."""

        def compute() -> Floats:
            # A product of matrices may round equal rows differently, which would break their ties.
            return sum(self.summands(frame), start=np.zeros(len(frame)))

        scores = frame.once(("risk scores", self.design, self.coefficients), compute)
        return scores + self.log_baselines.get(horizon, 0.0)


def fitted_model(view: View, estimates: Estimates, fit: Memory) -> RiskModel:
    """Return the model of a finished fit of all columns; raise `AlgorithmError` if it cannot predict."""
    if not estimates.has_converged:
        raise AlgorithmError(NOT_CONVERGED)
    if estimates.reasons:
        name = estimates.names[min(estimates.reasons)]
        raise AlgorithmError(f"{name} has no estimate; remove its term, or join levels")
    design = Design(tuple(Column(column.factors) for column in view.design.columns), view.design.offsets)
    log_baselines: dict[float | None, float] = {}
    if view.outcome.family.has_baseline_hazard and (baseline := baseline_hazard(view, fit)):
        times = view.parameters.times
        for time, hazard in zip(times, baseline.cumulative(np.array(times)), strict=True):
            if not hazard:
                raise AlgorithmError(f"no event has occurred by {time:g}; state later times")
            log_baselines[time] = math.log(hazard) - baseline.centre
    return RiskModel(design, tuple(estimates.values.tolist()), log_baselines)


class Observed(NamedTuple):
    """The outcomes of a site's rows. Each array has the shape ``(rows,)``."""

    y: Floats
    weights: Floats
    times: Floats | None = None
    """The times of a Cox model, cut off at the horizon."""
    variance: float = 0.0
    """For a Cox model: Greenwood's variance of the weighted number of events."""
    reaches_horizon: bool = True


def observed(frame: Frame, outcome: Outcome, horizon: float | None) -> Observed:
    """Return a site's outcomes, or raise `DisclosureError` if it sends no sums by time."""
    if horizon is None:
        return Observed(outcome.values(frame), np.ones(len(frame)))
    times = shared_times(frame, outcome)
    return frame.once(("observed", outcome, horizon), lambda: _at_horizon(times.stop, times.has_event, horizon))


def _at_horizon(stops: Floats, has_event: Any, horizon: float) -> Observed:
    tolerance = tolerance_at(horizon)
    has_event = has_event & (stops <= horizon + tolerance)
    is_followed = stops >= horizon - tolerance
    is_censored = ~has_event & ~is_followed
    stops = np.where(is_followed, horizon, stops)
    ordered = np.unique(stops)
    distinct = ordered[np.diff(ordered, prepend=-np.inf) > tolerance]
    slots = np.searchsorted(distinct, stops, "right") - 1

    at_risk = np.bincount(slots)[::-1].cumsum()[::-1]
    events = np.bincount(slots, has_event)
    survivors = np.maximum(at_risk - events, 1)  # at the same time, events precede censoring
    uncensored = np.cumprod(np.append(1, 1 - np.bincount(slots, is_censored) / survivors))
    survival = np.prod(1 - events / at_risk)
    return Observed(
        y=has_event.astype(float),
        weights=~is_censored / uncensored[slots],
        times=distinct[slots],
        variance=float((len(stops) * survival) ** 2 * (events / (at_risk * survivors)).sum()),
        reaches_horizon=bool(uncensored[-1] > 0),
    )
