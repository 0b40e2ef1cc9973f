"""Compare a model's predictions with the outcomes at some sites, in three stages.

1. *checks*: each site only flags whether it cannot take part. If any does, no site sends a sum.
2. *sums*: the predictions, outcomes and squared errors, the ordered pairs within each site, and the tenths of risk.
3. Side by side: the fits of the calibration *intercept* and *slope*, and the *histogram* for pairs across sites.
   The slope's fit of a Cox model has no intercept, so for a curve, a fit of its *level* follows.

A Cox model is assessed at a *horizon*. `measures` turns the totals into the results.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import count_patients, has_repeats
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.prediction import concordance, limits, recalibration
from fedjob_workloads._studies.prediction.risk_model import Observed, RiskModel, observed
from fedjob_workloads._studies.regression.fit import Estimates, NewtonFit
from fedjob_workloads._studies.regression.links import link_of
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.validation import RiskGroup

TENTHS: Final = 10
STEEP: Final = "steep"
OBSTACLES: Final = {
    "extreme": "some predictions are too extreme to compute; check the coefficients and the units of the columns",
    STEEP: "at some site, the predictions single out a few patients; check the coefficients and the columns' units",
    "rare": (
        "its errors would show the outcomes of a rare combination of factors at some site; merge levels, use a model "
        "with a measurement such as age, or ask for allowSmallGroups or, in a project, an exception"
    ),
    "short": "some site has followed no patient until that time; state an earlier one",
    "few": "some site has too few patients with or without the event by that time; state another one",
    "repeats": "some patients have several rows, for which its errors do not allow; keep one with a subset",
}
_MOST_REFUSALS: Final = 6


@dataclass(frozen=True, kw_only=True)
class Assessment:
    """The tasks of one comparison, whose names begin with ``name``."""

    view: View
    name: str
    models: Mapping[int, RiskModel]
    """The model that scores the rows of each client that takes part."""
    horizon: float | None
    has_groups: bool = False
    """True if outcomes by risk are sent, which needs all sites' consent."""
    has_curve: bool = False
    """True if the slope's regression is drawn in place of those groups."""

    def memory(self, stage: str) -> Memory:
        """Return the memory of one of the tasks."""
        return self.view.memory(f"{self.name}-{stage}")

    @property
    def obstacle(self) -> str | None:
        """The reason why the checks have failed, if they have."""
        return next((reason for flag, reason in OBSTACLES.items() if self.memory("checks").get(flag)), None)

    def tasks(self) -> dict[str, Task]:
        """Return the tasks of the current stage."""
        return {f"{self.name}-{stage}": task for stage, task in self._stage().items()}

    @property
    def total(self) -> RiskGroup:
        """The sums of all rows, after the second stage."""
        return risk_group(self.memory("sums")["groups"].sum(axis=0))

    @property
    def fits(self) -> dict[str, NewtonFit]:
        """The fits of intercept and slope. Equal predictions have no slope, and equal outcomes have neither."""
        model = self.view.outcome.model
        total = self.total
        if not total.events or not total.others:
            return {}
        fits = {"intercept": recalibration.intercept_fit(model, round(total.rows))}
        mean, deviation = self.spread
        if deviation:
            fits["slope"] = recalibration.slope_fit(model, round(total.rows), mean, deviation)
        return fits

    def estimates(self, name: str) -> Estimates | None:
        """Return the result of one of the `fits`, if it has ended with all its estimates."""
        memory = self.memory(name)
        if DONE not in memory or STEEP in memory:
            return None
        estimates = self.fits[name].estimates(memory)
        return estimates if estimates.has_converged and not estimates.reasons else None

    def scored(self, frame: Frame) -> tuple[Floats, Observed]:
        """Return a site's predictors and outcomes; raise `DisclosureError` if the server has ignored its flags."""
        flags = self._flags(frame)
        for flag, reason in OBSTACLES.items():
            if flags[flag]:
                raise DisclosureError(f"validation: {reason}")
        return self._unchecked(frame)

    def _stage(self) -> Mapping[str, Task]:
        if DONE not in self.memory("checks"):
            flag = sent.validation.sum(about="whether the site's rows rule out a validation, or figures of its own")
            return {"checks": Summation(dict.fromkeys((*OBSTACLES, "small"), flag), self._flags, np.sign)}
        if self.obstacle:
            return {}
        if DONE not in self.memory("sums"):
            return {"sums": Summation(self._channels, self._sums)}
        tasks: dict[str, Task] = {name: _Recalibration(self, fit) for name, fit in self.fits.items()}
        if self.has_curve and self.view.outcome.family.has_baseline_hazard and (slope := self.estimates("slope")):
            tasks["level"] = _Recalibration(self, self.fits["intercept"], tilt=float(slope.values[-1]))
        has_several_sites = len(self.models) > 1 and self.view.site_count > 1
        if self.has_groups and has_several_sites and self.view.outcome.family.is_binary and "slope" in tasks:
            channels = {
                "counts": sent.risk_groups.sum(
                    (2, concordance.BINS), about="the rows with and without the event, by rounded risk"
                ),
                "leads": sent.risk_groups.sum(
                    about="the rightly less the wrongly ordered pairs within the site, by rounded risk"
                ),
            }
            tasks["histogram"] = Summation(channels, self._histogram)
        return tasks

    @property
    def spread(self) -> tuple[float, float]:
        """The mean and the standard deviation of the predictors."""
        mean, mean_square = (self.memory("sums")["moments"] / self.total.rows).tolist()
        variance = mean_square - mean**2
        return mean, math.sqrt(variance) if variance > 1e-14 * mean_square else 0.0

    def _unchecked(self, frame: Frame) -> tuple[Floats, Observed]:
        predictors = self.models[frame.client].predictors(frame, self.horizon)
        return predictors, observed(frame, self.view.outcome, self.horizon)

    def _flags(self, frame: Frame) -> dict[str, float]:
        outcome = self.view.outcome
        predictors, seen = self._unchecked(frame)
        least = frame.consent.least_patients
        sizes = [count_patients(cell, frame.patients) for cell in limits.outcome_cells(outcome, seen)]
        flags = {
            "extreme": not np.abs(predictors).max() <= link_of(outcome.model).largest_predictor,
            STEEP: limits.is_concentrated(frame, outcome, predictors),
            "rare": limits.has_rare_combination(frame, outcome, self.models[frame.client]),
            "short": not seen.reaches_horizon,
            "few": outcome.family.has_baseline_hazard and any(0 < size < least for size in sizes),
            "repeats": has_repeats(frame.patients),
            # A site's own figures are published, so the default limit holds even if its policy has a lower one.
            "small": min(sizes) < max(least, MIN_CELL),
        }
        return {name: float(is_raised) for name, is_raised in flags.items()}

    @property
    def _channels(self) -> dict[str, StudySum]:
        kind = sent.risk_groups if self.has_groups else sent.validation
        groups = (TENTHS if self.has_groups else 1, len(RiskGroup.model_fields))
        return {
            "groups": kind.sum(
                groups, about="the rows, events, outcomes and predictions, also by tenth of risk if allowed"
            ),
            "moments": sent.validation.sum(2, about="the sum of the linear predictors, and of their squares"),
            "errors": sent.validation.sum(about="the squared errors of the predictions"),
            "variance": sent.validation.sum(about="the variance of the number of events, if some rows are censored"),
            "pairs": sent.validation.sum(
                (2, concordance.PAIR_SUMS), about="the comparable and rightly ordered pairs within the site"
            ),
        }

    def _blocks(self, frame: Frame, predictors: Floats, seen: Observed) -> Any:
        return limits.blocks(frame, predictors, limits.outcome_cells(self.view.outcome, seen))

    def _sums(self, frame: Frame) -> Memory:
        outcome = self.view.outcome
        predictors, seen = self.scored(frame)
        predictions = link_of(outcome.model).inverse(predictors)
        y = seen.y
        weights = seen.weights
        ones = np.ones(len(y))
        cells = limits.outcome_cells(outcome, seen)
        by_row = (ones, *cells, predictions, weights, weights**2, weights * y, weights * y**2)  # as in RiskGroup
        if self.has_groups:
            tenths = limits.quantile_groups(self._blocks(frame, predictors, seen), TENTHS)
            groups = np.array([np.bincount(tenths, values, TENTHS) for values in by_row]).T
        else:
            groups = np.array([[values.sum() for values in by_row]])
        pairs = np.zeros((2, concordance.PAIR_SUMS))
        if outcome.events:
            pairs[0] = concordance.pair_sums(ones, y, predictors, weights)
        if seen.times is not None:
            pairs[1] = concordance.pair_sums(seen.times, y, predictors, ones)
        return {
            "groups": groups,
            "moments": [predictors.sum(), predictors @ predictors],
            "errors": weights @ (y - predictions) ** 2,
            "variance": seen.variance,
            "pairs": pairs,
        }

    def _histogram(self, frame: Frame) -> Memory:
        """Count each row at the mean predictor of those in its block that have its outcome."""
        predictors, seen = self.scored(frame)
        cells = 2 * self._blocks(frame, predictors, seen) + seen.y.astype(int)
        means = np.bincount(cells, predictors)[cells] / np.bincount(cells)[cells]
        mean, deviation = self.spread
        counts = concordance.histogram((means - mean) / deviation, seen.y)
        return {"counts": counts, "leads": concordance.binned_pair_sums(counts)[0]}


def risk_group(sums: Floats) -> RiskGroup:
    """Name the sums of one group."""
    return RiskGroup(**dict(zip(RiskGroup.model_fields, sums.tolist(), strict=True)))


@dataclass(frozen=True)
class Summation(Task):
    """Keeps the totals of a single round."""

    channels: Mapping[str, StudySum]
    at_site: Callable[[Frame], Memory]
    kept: Callable[[Any], Any] = np.positive

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return self.channels

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return self.at_site(frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        return {DONE: 1, **{name: self.kept(total) for name, total in totals.items()}}


@dataclass(frozen=True)
class _Recalibration(Task):
    """Runs a fit on the scored rows. A step whose predictors would single out patients counts as one too far."""

    assessment: Assessment
    fit: NewtonFit
    tilt: float = 0.0
    """A slope less 1, by which the predictors are first stretched around their mean."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if not memory.get("is-checked", not self.tilt):  # the first stage has checked the plain predictors
            return {STEEP: sent.validation.sum(about="whether the next step would put the weight on a few patients")}
        return sent.validation.added_to(self.fit.ask(memory))

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        given, seen = self.assessment.scored(frame)
        mean, _ = self.assessment.spread
        scored = recalibration.scored_frame(frame, given + self.tilt * (given - mean), seen)
        likelihood = self.fit.likelihood
        predictors = likelihood.design.predictors(scored, memory.get("at", likelihood.start()))
        is_steep = limits.is_concentrated(frame, self.assessment.view.outcome, predictors)
        if STEEP in self.ask(memory):
            return {STEEP: float(is_steep)}
        if is_steep:
            raise DisclosureError(f"validation: {OBSTACLES[STEEP]}")
        return self.fit.contribute(memory, scored)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        # The check has a round of its own, since zeros from one site would take the others' cover away.
        if STEEP not in totals:
            return {**self.fit.update(memory, totals), "is-checked": 0}
        if not totals[STEEP]:
            return {**memory, "is-checked": 1}
        refusals = memory.get("refusals", 0) + 1
        if refusals > _MOST_REFUSALS or "accepted" not in memory:
            return {DONE: 1, STEEP: 1}
        return {**memory, "refusals": refusals, "at": (memory["at"] + memory["accepted"]) / 2}
