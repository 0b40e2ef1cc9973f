"""Negative binomial regression, for counts that vary more than Poisson's, with the figures of R's ``MASS::glm.nb``.

A count with the mean m has the variance ``m + alpha m²``. With m = 4 and alpha = 0.5 that is 12, where Poisson's is 4.
R reports ``theta = 1 / alpha``. Apart from a constant, the log-likelihood of the count y is::

    y log m - (y + 1 / alpha) log(1 + alpha m) + the sum of log(1 + alpha j) for j from 0 to y - 1

A fit has two stages. The *search* takes Newton's steps in the coefficients and the square root of alpha. Counts without
overdispersion then have an ordinary maximum at 0, which is Poisson's model. The second stage holds alpha fixed, and
takes the errors from the expected information, as R does.

A *predictor* is log m. A *curve* is an array ``(3, rows)``: a function of alpha, and its first two derivatives.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from numpy.polynomial import Polynomial
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod, built_in
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.regression.fit import Estimates, Estimator, Likelihood, NewtonFit, has_converged
from fedjob_workloads._studies.regression.glm import START, PooledRate, site_intercept
from fedjob_workloads._studies.regression.model import Model
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._tables.newton.steps import Derivatives, basis_of
from fedjob_workloads._tables.schemas.estimates import Effect

NO_OVERDISPERSION: Final = "the counts vary no more than a Poisson model assumes"
_LARGEST_PREDICTOR: Final = 45.0
"""A cap that keeps the sums finite after a step that has gone too far."""
_NEGLIGIBLE: Final = 1e-7
"""The size of alpha, in standard errors, below which it is 0."""
_CAUTIOUS_STEP: Final = 0.7
"""The largest share by which a step changes the root of alpha where the likelihood is not concave."""
_SUMMED_TERMS: Final = 1024
"""Beyond this count, the formula of Euler and Maclaurin gives the rest of the sum over j, to about 1e-12."""
_SERIES: Final = Polynomial([(-1) ** power / (power + 1) for power in range(12)])
"""``log(1 + z) / z`` for z below `_SMALL`, where the formulas for its derivatives would cancel."""
_SMALL: Final = 0.02


@built_in("negbin")
class NegativeBinomialModel(Model):
    """A negative binomial regression. Each fit has its own theta, so their deviances cannot be compared."""

    traits = ModelTraits(
        title="Negative binomial regression",
        minimum=0,
        is_count=True,
        allows_overdispersion=True,
        link=Link.LOG,
        methods=(StudyMethod.EFFECTS, StudyMethod.SITE_INTERCEPTS),
        ratio="rate ratio",
        predictor="log rate",
    )
    has_comparable_deviances = False

    @override
    def preparations(self) -> Mapping[str, Task]:
        return {START: PooledRate(self.view.standardisation.design, self.view.outcome)}

    @override
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        if self.view.formula.has_site_intercepts:
            return replace(self.within_sites(design), is_robust=is_robust)
        intercept = float(self.view.memory(START)["intercept"])
        return NegativeBinomialFit(design, self.view.outcome, self.view.rows, intercept, is_robust)

    @override
    def within_sites(self, design: Design) -> "NegativeBinomialFit":
        return NegativeBinomialFit(design, self.view.outcome, self.view.rows, site_intercepts=self.view.site_count)

    @override
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        outcome = self.view.outcome
        intercept = site_intercept(frame, replace(outcome, model="poisson"), design.offset(frame)) or 0.0
        return NegativeBinomialFit(design, outcome, len(frame), intercept, is_robust)

    @override
    def warnings(self, estimates: Estimates) -> Iterator[str]:
        if estimates.theta and estimates.theta.reason:
            yield f"{NO_OVERDISPERSION}, so theta is infinite and these are its estimates; use the model poisson"


@dataclass(frozen=True)
class NegativeBinomialFit(Estimator):
    """The task with both stages. Its memory is that of a `NewtonFit`, and has ``alpha`` once the search has ended."""

    design: Design
    outcome: Outcome
    rows: int
    first_intercept: float = 0.0
    is_robust: bool = False
    site_intercepts: int = 0
    """The number of sites, if each fits an intercept of its own and keeps it."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return self._stage(memory).ask(memory)

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return self._stage(memory).contribute(memory, frame)

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        after = self._stage(memory).update(memory, totals)
        if "alpha" in memory or DONE not in after:
            return after
        *coefficients, root = after.get("estimate", after["at"])
        directions = after["directions"]
        found = {
            "alpha": root**2,
            "alpha_information": totals["alpha_information"],
            "at": np.array(coefficients),
            "directions": directions[:-1, directions[-1] == 0],  # those in which alpha has no part
            "causes": after["causes"][:, :-1],
        }
        return found if has_converged(after) else {**found, "loss": after["loss"], DONE: 1}

    @override
    def estimates(self, memory: Memory) -> Estimates:
        alpha = float(memory["alpha"])
        z_value = alpha * math.sqrt(max(memory["alpha_information"], 0))
        if z_value < _NEGLIGIBLE:
            theta = Effect(reason=NO_OVERDISPERSION)
        else:  # a number and its inverse have the same relative error
            theta = Effect(estimate=1 / alpha, standard_error=1 / alpha / z_value)
        return replace(self._stage(memory).estimates(memory), theta=theta)

    def _stage(self, memory: Memory) -> NewtonFit:
        if "alpha" not in memory:
            return NewtonFit(_Search(self), self.rows)
        return NewtonFit(_FixedAlpha(self, float(memory["alpha"])), self.rows, self.is_robust, self.site_intercepts)


class _Counts:
    """A site's rows at some parameters. All arrays are ``(rows,)``, and derivatives are by the predictor."""

    def __init__(self, fit: NegativeBinomialFit, frame: Frame, coefficients: Floats, alpha: float) -> None:
        self._fit = fit
        self._frame = frame
        self.y = fit.outcome.values(frame)
        predictors = fit.design.predictors(frame, coefficients)
        if fit.site_intercepts:
            predictors = predictors + _own_intercept(self.y, predictors, alpha)
        self.means = _means(predictors)
        self.scores, self.observed_weights = _by_predictor(self.y, self.means, alpha)

    def blocks(self, weights: Floats) -> Iterator[tuple[slice, Floats]]:
        """Yield the model matrix. Centring it removes the information that a site's own intercept takes."""
        design = self._fit.design
        centres: Floats | float = 0.0
        if self._fit.site_intercepts:
            centres = sum(weights[rows] @ x for rows, x in design.blocks(self._frame)) / weights.sum()
        for rows, x in design.blocks(self._frame):
            yield rows, x - centres


class _FixedAlpha(Likelihood):
    """The likelihood of the coefficients alone, with the expected information."""

    def __init__(self, fit: NegativeBinomialFit, alpha: float) -> None:
        self.design = fit.design
        self._fit = fit
        self._alpha = alpha

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        counts = _Counts(self._fit, frame, parameters, self._alpha)
        weights = self._expected_weights(counts)
        score = np.zeros(len(parameters))
        information = np.zeros((len(parameters), len(parameters)))
        for rows, x in counts.blocks(weights):
            score += counts.scores[rows] @ x
            information += (x.T * weights[rows]) @ x
        y = counts.y
        losses = y * np.log(np.maximum(y, 1) / counts.means)
        losses += _scaled_log(y, counts.means, self._alpha)[0] - _scaled_log(y, y, self._alpha)[0]
        return {"loss": losses.sum(), "score": score, "information": information}

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        counts = _Counts(self._fit, frame, parameters, self._alpha)
        for rows, x in counts.blocks(self._expected_weights(counts)):
            yield rows, x * counts.scores[rows, None]

    def _expected_weights(self, counts: _Counts) -> Floats:
        return counts.means / (1 + self._alpha * counts.means)


class _Search(Likelihood):
    """The likelihood of the coefficients and, last, the root of alpha. Sites send the derivatives by alpha itself."""

    def __init__(self, fit: NegativeBinomialFit) -> None:
        self.design = fit.design
        self._fit = fit

    @override
    def start(self) -> Floats:
        coefficients = [0.0 if column.factors else self._fit.first_intercept for column in self.design.columns]
        return np.array([*coefficients, 1.0])

    @override
    def ask(self, parameters: Floats, interim: Memory) -> Mapping[str, StudySum]:
        return {
            **super().ask(parameters, interim),
            "loss": sent.dispersion.sum(about="minus the log-likelihood"),
            "alpha_information": sent.dispersion.sum(about="the information about the overdispersion"),
        }

    @override
    def contribute(self, parameters: Floats, interim: Memory, frame: Frame) -> Mapping[str, Any]:
        alpha = float(parameters[-1] ** 2)
        counts = _Counts(self._fit, frame, parameters[:-1], alpha)
        weights = counts.observed_weights
        mixed = counts.scores * counts.means / (1 + alpha * counts.means)  # minus the score's derivative by alpha
        curve = np.zeros(3)
        score = np.zeros(len(parameters))
        information = np.zeros((len(parameters), len(parameters)))
        for rows, x in counts.blocks(weights):
            y = counts.y[rows]
            curve += (_rising_logs(y, alpha) - _scaled_log(y, counts.means[rows], alpha)).sum(axis=1)
            score[:-1] += counts.scores[rows] @ x
            information[:-1, :-1] += (x.T * weights[rows]) @ x
            information[-1, :-1] += mixed[rows] @ x
        value, slope, curvature = curve
        score[-1] = slope
        information[:-1, -1] = information[-1, :-1]
        information[-1, -1] = -curvature
        if self._fit.site_intercepts:
            information[-1, -1] -= mixed.sum() ** 2 / weights.sum()
        loss = -value - counts.y @ np.log(counts.means)
        return {"loss": loss, "score": score, "information": information, "alpha_information": -curvature}

    @override
    def combine(self, parameters: Floats, interim: Memory, totals: Memory) -> Derivatives:
        root = parameters[-1]
        chain = np.append(np.ones(len(self.design)), 2 * root)  # the chain rule, for alpha = root²
        score = totals["score"] * chain
        information = totals["information"] * np.outer(chain, chain)
        information[-1, -1] -= 2 * totals["score"][-1]

        directions = basis_of(information[:-1, :-1], self._fit.rows).directions
        shared = information[-1, :-1] @ directions
        is_concave = information[-1, -1] > 2 * shared @ shared  # with a margin, since steps at its edge are wild
        if not is_concave:  # step in the root and in the coefficients separately
            own = max(abs(information[-1, -1]), abs(2 * totals["score"][-1]) / _CAUTIOUS_STEP)
            information[-1] = information[:, -1] = 0
            information[-1, -1] = own
        return Derivatives(float(totals["loss"]), score, information)

    @override
    def scores(self, parameters: Floats, interim: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        """Yield those of the coefficients, since robust errors hold alpha fixed."""
        return _FixedAlpha(self._fit, parameters[-1] ** 2).scores(parameters[:-1], interim, frame)


def _means(predictors: Floats) -> Floats:
    return np.asarray(np.exp(np.clip(predictors, -10 * _LARGEST_PREDICTOR, _LARGEST_PREDICTOR)))


def _by_predictor(y: Floats, means: Floats, alpha: float) -> tuple[Floats, Floats]:
    """Return each row's score and observed information."""
    inflation = 1 + alpha * means
    return (y - means) / inflation, means * (1 + alpha * y) / inflation**2


def _own_intercept(y: Floats, predictors: Floats, alpha: float) -> float:
    """Return the intercept that fits a site's rows best. With only zeros, it leaves them no weight."""
    if not y.any():
        return -math.inf

    def derivatives(intercept: float) -> tuple[float, float]:
        scores, weights = _by_predictor(y, _means(predictors + intercept), alpha)
        return scores.sum(), weights.sum()

    return root_of_score(derivatives, start=math.log(y.mean()) - float(predictors.mean()))


def _log(x: Floats, alpha: float) -> Floats:
    """Return the curve ``log(1 + alpha x)``."""
    slope = x / (1 + alpha * x)
    return np.array([np.log1p(alpha * x), slope, -(slope**2)])


def _scaled_log(y: Floats, x: Floats, alpha: float) -> Floats:
    """Return the curve ``(y + 1 / alpha) log(1 + alpha x)``, also in the limit of alpha at 0."""
    is_small = alpha * x < _SMALL
    z = np.maximum(alpha * x, _SMALL)
    ratio = np.log1p(z) / z
    slope = (1 / (1 + z) - ratio) / z
    curvature = -(1 / (1 + z) ** 2 + 2 * slope) / z
    by_z = np.array([ratio, slope, curvature])
    if is_small.any():
        by_z[:, is_small] = [_SERIES.deriv(order)(alpha * x[is_small]) for order in range(3)]
    return np.asarray(y * _log(x, alpha) + by_z * [x, x**2, x**3])


def _rising_logs(y: Floats, alpha: float) -> Floats:
    """Return the curve that sums ``log(1 + alpha j)`` for j below y."""
    summed = np.clip(y, 0, _SUMMED_TERMS)
    terms = _log(np.arange(summed.max() + 1), alpha)
    curve = (terms.cumsum(axis=1) - terms)[:, summed.astype(int)]
    is_large = y > summed
    if is_large.any():
        curve[:, is_large] += _antidifference(y[is_large], alpha) - _antidifference(summed[is_large], alpha)
    return np.asarray(curve)


def _antidifference(x: Floats, alpha: float) -> Floats:
    """Return the curve that rises by ``log(1 + alpha x)`` from x to x + 1, for large x."""
    inflation = 1 + alpha * x
    curve = _scaled_log(x - 0.5, x, alpha)
    curve[0] -= x
    return np.asarray(curve + np.array([alpha / inflation, 1 / inflation**2, -2 * x / inflation**3]) / 12)
