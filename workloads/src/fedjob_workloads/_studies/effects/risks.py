"""Standardise a Cox model: average every row's risk over time under each arm, which gives *adjusted curves*.

A row with the linear predictor u has the risk 1 - exp(-H(t) exp(u)), where H is its stratum's baseline hazard. The mean
risk is uncertain through the p coefficients, by its *gradient*, and through each stratum's H, by its *slopes*. As in
R's ``survfit.coxph``, these two parts are independent under the model, and the covariates are fixed.

One round gives the risks, their derivatives, and once more the fit's sums over the rows at risk. Robust errors take a
second round, for the products of each row's or cluster's *influence*: the derivative of the risks by its weight.

The *timeline* has a *slot* for each stratum and time with events. A slot's rows are summed in one *cell*, and tied
events in a second one.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.effects.contrasts import Fitted
from fedjob_workloads._studies.effects.treatment import Treatment
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task, fits_into_upload, prefixed, within
from fedjob_workloads._studies.survival.baseline_hazard import BaselineHazard, accumulated
from fedjob_workloads._studies.survival.disclosure import shared_times
from fedjob_workloads._studies.survival.efron import LARGEST_PREDICTOR, EventTerms
from fedjob_workloads._studies.survival.likelihood import AcrossSites

RISKS: Final = "standardised-risks"
CURVE_POINTS: Final = 50
MAX_STRATA: Final = 100
_EXTREME: Final = 2.0**60
"""Hazards beyond this, or its inverse, come from sums that would lose digits on their way."""


@dataclass(frozen=True)
class Risks(Task):
    """The task that leaves ``risks`` as ``(times, arms)``, their ``covariance``, and which times are ``followed``."""

    treatment: Treatment
    fitted: Fitted
    likelihood: AcrossSites
    baseline: BaselineHazard

    @cached_property
    def times(self) -> Floats:
        """The stated times, and then round ones up to the last event for the curves."""
        parameters = self.treatment.view.parameters
        last_event = self.baseline.timeline.times.max() or 1.0
        unit = parameters.time_grid or 1.0
        least_step = max(last_event / CURVE_POINTS, parameters.time_grid or 0.0) / unit
        power = 10.0 ** math.floor(math.log10(least_step))
        step = unit * next(digit * power for digit in (1, 2, 5, 10) if digit * power >= least_step)
        count = math.floor(round(last_event / step, 8))
        return np.array([*parameters.times, *(float(f"{step * number:.12g}") for number in range(count + 1))])

    @property
    def obstacle(self) -> str | None:
        """The reason why the sums cannot be sent, if there is one."""
        if self._strata > MAX_STRATA or not fits_into_upload(self):
            return "the model has too many strata, columns or event times for them; use fewer, or set timeGrid"
        rises = self.baseline.rises
        if rises.max() > _EXTREME or rises.min() < 1 / _EXTREME:
            return "the hazards of the rows differ too widely; look for extreme values and groups without events"
        return None

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        times = len(self.times)
        arms = len(self.treatment.arms)
        if memory:
            return {
                "covariance": sent.adjusted_curves.sum(
                    (times, arms, arms), about="the products of the influences of rows or clusters"
                )
            }
        return {
            "size": sent.adjusted_curves.sum(about="the rows, or their weights"),
            "risks": sent.adjusted_curves.sum(
                (times, arms), about="the sum of the predicted risks under each arm, at some times"
            ),
            "gradients": sent.adjusted_curves.sum(
                (times, arms, len(self.fitted.design)), about="its derivative by each coefficient"
            ),
            "slopes": sent.adjusted_curves.sum(
                (times, arms, self._strata), about="its derivative by the hazard of each stratum"
            ),
            "followed": sent.adjusted_curves.sum(
                (times, self._strata), about="whether each stratum is followed up to these times"
            ),
            **prefixed("fit", self.likelihood.ask(self._at, interim={})),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if memory:
            return {"covariance": np.stack([each @ each.T for each in self._influences(memory, frame)])}
        ends = np.full(self._strata, -np.inf)
        stops = shared_times(frame, self.treatment.view.outcome).stop
        np.maximum.at(ends, self.likelihood.event_times.strata(frame), stops)
        return {
            **self._predictions(frame),
            "followed": 1.0 * (self.times[:, None] - self.baseline.timeline.tolerance <= ends),
            **prefixed("fit", self.likelihood.contribute(self._at, {}, frame)),
        }

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if memory:
            return {"risks": memory["risks"], "followed": memory["followed"], **totals, DONE: 1}
        timeline = self.baseline.timeline
        slots = len(timeline.times)
        event_weights = totals.get("fit.event-weights", timeline.events)
        events = EventTerms(timeline, totals["fit.risks"], event_weights)
        slopes = totals["slopes"] / totals["size"]
        # Greater coefficients lower the estimate of H, by the columns' means among the rows at risk.
        lowering = self._by_stratum(events.centres()["weighted-means"][:, :slots])
        gradients = totals["gradients"] / totals["size"] - np.einsum("tas,spt->tap", slopes, lowering)
        has_rows = totals["followed"].any(axis=0)
        after = {"risks": totals["risks"] / totals["size"], "followed": totals["followed"][:, has_rows].all(axis=1)}
        if self.likelihood.is_robust:
            by_weight = {"by-event": self.baseline.rises / event_weights, "by-risk": events.hazard_slopes}
            return {**after, **by_weight, "slopes": slopes, "gradients": gradients}
        variances = self._by_stratum(events.hazard_slopes[:slots])
        from_baseline = np.einsum("tas,st,tbs->tab", slopes, variances, slopes)
        from_coefficients = gradients @ self.fitted.covariance @ gradients.transpose(0, 2, 1)
        return {**after, "covariance": from_baseline + from_coefficients, DONE: 1}

    @property
    def _at(self) -> Floats:
        """The coefficients of the fit's last step, to which the baseline belongs."""
        return np.asarray(self.fitted.memory["at"])

    @cached_property
    def _strata(self) -> int:
        return self.treatment.view.stratum_count

    def _by_stratum(self, by_slot: Floats) -> Floats:
        """Accumulate ``(…, slots)`` to ``(strata, …, times)``."""
        timeline = self.baseline.timeline
        return np.stack([accumulated(timeline, by_slot, self.times, stratum) for stratum in range(self._strata)])

    def _relative_hazards(self, frame: Frame) -> Floats:
        predictors = self.fitted.design.predictors(frame, self._at) - self.likelihood.mean_offset
        return np.asarray(np.exp(np.minimum(predictors, LARGEST_PREDICTOR)))

    def _predictions(self, frame: Frame) -> dict[str, Any]:
        asked = self.ask(memory={})
        sums = {name: np.zeros(asked[name].shape) for name in ("risks", "gradients", "slopes")}
        weights = self.likelihood.weights.population(frame) if self.likelihood.weights else np.ones(len(frame))
        baselines = self._by_stratum(self.baseline.rises).T
        for arm, level in enumerate(self.treatment.arms):
            assigned = self.treatment.assigned(frame, level)
            strata = self.likelihood.event_times.strata(assigned)
            relative = self._relative_hazards(assigned)
            for rows, x in self.fitted.design.blocks(assigned):
                hazards = baselines[:, strata[rows]] * relative[rows]  # (times, rows)
                # Before the first event, H has no error, and its slope could be too large for a sum.
                surviving = np.exp(-hazards) * weights[rows] * (hazards > 0)
                sums["risks"][:, arm] -= np.expm1(-hazards) @ weights[rows]
                sums["gradients"][:, arm] += (surviving * hazards) @ x
                sums["slopes"][:, arm] += (surviving * relative[rows]) @ np.eye(self._strata)[strata[rows]]
        return {**sums, "size": weights.sum()}

    def _influences(self, memory: Memory, frame: Frame) -> Iterator[Floats]:
        """Yield ``(arms, rows or clusters)`` for each time."""
        likelihood = self.likelihood
        timeline = self.baseline.timeline
        fit = self.fitted.memory
        sets = likelihood.event_times.risk_sets(frame)
        strata = likelihood.event_times.strata(frame)
        weights = likelihood.weights.by_time(frame) if likelihood.weights else 1.0
        relative = self._relative_hazards(frame)
        ((_, scores),) = likelihood.scores(self._at, within(fit, "interim"), frame)
        for time, slopes, gradients in zip(self.times, memory["slopes"], memory["gradients"], strict=True):
            has_passed = timeline.times - timeline.tolerance <= time
            # A row lowers H while it is at risk, and raises it by its own event.
            on_baseline = -relative * sets.by_row(memory["by-risk"] * has_passed[timeline.cells])
            on_baseline[sets.has_event] += (memory["by-event"] * has_passed)[sets.event_slots]
            influences = slopes[:, strata] * (weights * on_baseline) + gradients @ fit["covariance"] @ scores.T
            if frame.clusters is not None:
                influences = np.stack([np.bincount(frame.clusters, of_arm) for of_arm in influences])
            yield influences
