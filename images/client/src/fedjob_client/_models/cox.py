"""Cox's proportional hazards: the hazard is proportional to exp(x · w), with a baseline for each client.

Rows are only compared with those of the same client, or of the same batch. Ties: Efron, "The Efficiency of Cox's
Likelihood Function for Censored Data", JASA 72, 1977. Parameter ``w`` (features,), float64.

For example, let three patients with the risks a, b and c, each exp(x · w), be under observation when the first two have
their events on the same day. Their order is unknown, so Efron's method removes half of both for the second event: the
likelihood is ``a / (a + b + c) · b / (a/2 + b/2 + c)``. ``x`` is ``(rows, features)``; ``y`` is ``(rows,)``, and holds
both time and event, see `survival_labels`.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._models.family import Family
from fedjob_client._models.model import Sums
from fedjob_client.trainer import Array, Params
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod, built_in

SMALLEST_EXPONENT: Final = -600.0
"""A floor on each log risk, relative to the largest. If a coefficient grows without bound, as when one group has all
events, a sum of risks would otherwise underflow to 0."""


def survival_labels(times: Array, has_event: Array) -> Array:
    """Return one label per row: the rank of its time from 1, negative if the observation ended without the event."""
    _, time_index = np.unique(times, return_inverse=True)
    ranks = time_index + 1.0
    return np.where(has_event, ranks, -ranks)


class PartialLikelihood:
    """The negative logarithm of the partial likelihood at some linear predictors, and its derivatives."""

    def __init__(self, predictors: Array, y: Array) -> None:
        _, self._time = np.unique(np.abs(y), return_inverse=True)
        """For each row, the position of its time among the distinct times."""
        self._has_event = y > 0
        # A common shift cancels in each ratio of risks, and keeps exp from overflowing.
        shifted = np.maximum(predictors - predictors.max(), SMALLEST_EXPONENT)
        self._risks = np.exp(shifted)
        event_times = np.sort(self._time[self._has_event])
        self._event_times = event_times
        rank_among_ties = np.arange(len(event_times)) - np.searchsorted(event_times, event_times)
        tie_sizes = np.bincount(event_times)[event_times]
        self._tie_shares = rank_among_ties / tie_sizes
        """For each event, the share of its ties that Efron takes to have happened before it."""
        self._totals = self._at_risk(self._risks)
        """For each event, its denominator in the likelihood."""
        self.loss = float(np.log(self._totals).sum() - shifted[self._has_event].sum())
        # The step of the baseline hazard at each time, and the part of it to which that time's events are not exposed.
        hazard = np.bincount(event_times, weights=1.0 / self._totals, minlength=len(y))
        unexposed = np.bincount(event_times, weights=self._tie_shares / self._totals, minlength=len(y))
        cumulative_hazard = np.cumsum(hazard)[self._time] - self._has_event * unexposed[self._time]
        self._expected = self._risks * cumulative_hazard
        """For each row, its expected number of events."""

    def _at_risk(self, values: Array) -> Array:
        """Return for each event the sum of the values over the rows that are at risk."""
        by_time = np.bincount(self._time, weights=values)
        from_then_on = np.cumsum(by_time[::-1])[::-1]
        of_events = np.bincount(self._time, weights=values * self._has_event)
        return np.asarray(from_then_on[self._event_times] - self._tie_shares * of_events[self._event_times])

    def score(self, x: Array) -> Array:
        """Return the gradient of the log-likelihood: the sum of ``(observed - expected events) · x``."""
        return np.asarray((self._has_event - self._expected) @ x)

    def residuals(self, column: Array) -> Array:
        """Return each row's part of the score of one input (Therneau and Grambsch, 2000, sections 4.5 and 7.2)."""
        means = self._at_risk(self._risks * column) / self._totals

        def by_time(values: Array) -> Array:
            return np.bincount(self._event_times, weights=values, minlength=len(column))

        mean_of_ties = by_time(means) / np.maximum(by_time(np.ones(len(means))), 1)
        exposed = np.cumsum(by_time(means / self._totals))[self._time]
        exposed = exposed - self._has_event * by_time(self._tie_shares * means / self._totals)[self._time]
        observed = self._has_event * (column - mean_of_ties[self._time])
        return np.asarray(observed - self._expected * column + self._risks * exposed)

    def information(self, x: Array) -> Array:
        """Return the Hessian of the loss: the risk-weighted covariance of x among those at risk, summed over events."""
        means = np.stack([self._at_risk(self._risks * column) / self._totals for column in x.T])
        return np.asarray((x.T * self._expected) @ x - means @ means.T)


@built_in("cox")
class CoxRegression(Family):
    """Cox regression in float64, for a ``table`` with ``time`` and ``event``.

    It uses Efron's method for ties, and a separate baseline hazard for each client.
    """

    traits = ModelTraits(
        title="Cox regression",
        outcome=Outcome.SURVIVAL,
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        methods=(StudyMethod.EFFECTS, StudyMethod.VALIDATION, StudyMethod.PROPENSITY),
        ratio="hazard ratio",
        assumptions=(
            "It was stratified by site, with Efron's method for ties; proportional hazards were assumed, not tested."
        ),
    )

    @override
    def derivatives(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Params:
        x = x - x.mean(axis=0)  # the likelihood is the same for centred features, and rounding errors are smaller
        partial = PartialLikelihood(x @ at, y)
        return {"loss": np.array(partial.loss), "score": partial.score(x), "information": partial.information(x)}

    @override
    def row_scores(self, x: Array, y: Array, at: Array, class_weights: Sequence[float] | None = None) -> Array:
        partial = PartialLikelihood(x @ at, y)
        return np.column_stack([partial.residuals(column) for column in x.T])

    @override
    def gradient(self, params: Params, x: Array, y: Array, out: Params) -> Sums:
        likelihood = PartialLikelihood(self.outputs(params, x), y)
        out["w"][...] = -likelihood.score(x) / len(y)
        return Sums(likelihood.loss)

    @override
    def score(self, params: Params, x: Array, y: Array) -> Sums:
        return Sums(PartialLikelihood(self.outputs(params, x), y).loss)

    @override
    def outputs(self, params: Params, x: Array) -> Array:
        return np.asarray(x @ params["w"])
