"""Integrate one site's logistic likelihood over its random intercept, with the derivatives for Newton's method.

A site does this in each round of a logistic model with ``(1 | .site)``. Its intercept is ``deviation * u``, with an
unknown, standard normal u. The integral over u becomes a weighted sum over a few *nodes*, by adaptive Gauss-Hermite
quadrature (Liu and Pierce, Biometrika 81, 1994). The nodes are centred on the *mode*, the most likely u given the rows,
and their *width* is one over the root of the curvature there.

A row with the probability q has the *residual* y - q and the *weight* q (1 - q). Take 12 rows with 6 events, predictors
of 0, and the deviation 1. The mode is 0, the curvature is 1 + 12 / 4, and the width is 1/2. So the three-point rule
0, ±1.73 has its nodes at 0 and ±0.87.

Mode and width depend on the p parameters, and the derivatives include that. If they took the nodes as fixed, the score
would not be the loss's gradient at a site without events. At a huge site, the information would be the difference of
two nearly equal numbers, and lose its digits.
"""

import math
from collections.abc import Iterator
from functools import cache
from typing import Any, NamedTuple

import numpy as np
from numpy.polynomial.hermite_e import hermegauss

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import BLOCK_ROWS, Design
from fedjob_workloads._studies.regression.roots import root_of_score
from fedjob_workloads._tables.newton.steps import Derivatives


class _Expansion(NamedTuple):
    """A function of the parameters, with its gradient ``(p,)`` and its second derivatives ``(p, p)``."""

    value: float
    gradient: Floats
    hessian: Floats


class SiteIntegral:
    """A site's likelihood at some parameters: the coefficients, and last the deviation, whose sign does not matter."""

    def __init__(self, frame: Frame, design: Design, y: Floats, parameters: Floats) -> None:
        self._frame = frame
        self._design = design
        self._signs = 2 * y - 1  # 1 for an event, otherwise -1
        self._predictors = design.predictors(frame, parameters[:-1])
        self._deviation = float(parameters[-1])
        self._deviation_axis = np.eye(len(parameters))[-1]  # (0, ..., 0, 1), the gradient of the deviation

    def derivatives(self, points: int) -> Derivatives:
        """Return loss, score and information by a rule with some points. One point gives Laplace's approximation."""
        deviation = self._deviation
        mode, log_width = self._mode_and_log_width()
        grid, log_weights = _gauss_hermite(points)
        distances = math.exp(log_width.value) * grid
        nodes = mode.value + distances

        # The integral is the width times a sum with one term for each node.
        log_terms = log_weights - nodes**2 / 2 - self._losses(nodes)
        log_sum = np.logaddexp.reduce(log_terms)
        shares = np.exp(log_terms - log_sum)
        shares /= shares.sum()

        # The gradient of log_sum is the mean gradient of log_terms, by these shares. Gradients are (nodes, p).
        scores, weighted_columns, products = self._node_sums(nodes, shares)
        # The last column is the constant 1, so its sums are those of the residuals and weights themselves.
        residuals = scores[:, -1]
        weights = weighted_columns[:, -1]
        is_coefficient = 1 - self._deviation_axis
        node_gradients = mode.gradient + np.outer(distances, log_width.gradient)
        intercept_gradients = np.outer(nodes, self._deviation_axis) + deviation * node_gradients
        term_gradients = scores * is_coefficient + residuals[:, None] * intercept_gradients
        term_gradients -= nodes[:, None] * node_gradients
        score = shares @ term_gradients

        # Its information is the mean information of the terms, less the variance of their gradients.
        crossed = ((weighted_columns * is_coefficient).T * shares) @ intercept_gradients
        of_coefficients = products * np.outer(is_coefficient, is_coefficient)
        of_rows = of_coefficients + crossed + crossed.T + _products(intercept_gradients, shares * weights)
        of_prior = _products(node_gradients, shares)
        # Intercepts and nodes are not linear in the parameters, which adds their own second derivatives.
        of_intercepts = self._cross_terms(shares * residuals @ node_gradients)
        term_slopes = shares * (deviation * residuals - nodes)  # with respect to u
        of_mode = term_slopes.sum() * mode.hessian
        of_width = term_slopes @ distances * (log_width.hessian + np.outer(log_width.gradient, log_width.gradient))
        variance = _products(term_gradients - score, shares)
        information = of_rows + of_prior - of_intercepts - of_mode - of_width - variance
        return Derivatives(
            loss=-log_sum - log_width.value,
            score=score + log_width.gradient,
            information=information - log_width.hessian,
        )

    def _mode_and_log_width(self) -> tuple[_Expansion, _Expansion]:
        """Return the mode, and the logarithm of the width."""
        deviation = self._deviation
        axis = self._deviation_axis
        mode = root_of_score(self._posterior)
        residuals, weights = self._residuals(mode)
        sums, products = self._weight_sums(residuals, weights)
        weighted_columns, _ = sums
        weight, weight_slope = sums[:, -1]  # of the constant column, and so the totals of all rows
        curvature = 1 + deviation**2 * weight

        # Differentiate the equation of the mode twice: it equals the deviation times the sum of the residuals.
        # A decline is the negative gradient of that sum.
        decline_at_fixed_mode = weighted_columns * (1 - axis) + weight * mode * axis
        mode_gradient = (residuals.sum() * axis - deviation * decline_at_fixed_mode) / curvature
        intercept_gradient = mode * axis + deviation * mode_gradient
        chain = np.vstack([np.eye(len(axis))[:-1], intercept_gradient])  # from a row to the gradient of its predictor
        residual_decline, weight_gradient = sums @ chain
        slope_products, bend_products = chain.T @ products @ chain
        mode_cross_terms = self._cross_terms(residual_decline + deviation * weight * mode_gradient)
        mode_hessian = -(mode_cross_terms + deviation * slope_products) / curvature

        # Differentiate the curvature twice, relative to its size.
        intercept_hessian = self._cross_terms(mode_gradient) + deviation * mode_hessian
        weight_hessian = bend_products + weight_slope * intercept_hessian
        gradient = (2 * deviation * weight * axis + deviation**2 * weight_gradient) / curvature
        curvature_cross_terms = self._cross_terms(weight * axis + 2 * deviation * weight_gradient)
        hessian = (curvature_cross_terms + deviation**2 * weight_hessian) / curvature
        log_width = _Expansion(
            value=-math.log(curvature) / 2, gradient=-gradient / 2, hessian=(np.outer(gradient, gradient) - hessian) / 2
        )
        return _Expansion(mode, mode_gradient, mode_hessian), log_width

    def _weight_sums(self, residuals: Floats, weights: Floats) -> tuple[Floats, Floats]:
        """Sum the columns by weight and by slope, ``(2, p)``, and their products by slope and by bend, ``(2, p, p)``.

        A row's *slope* and *bend* are the first and second derivatives of its weight with respect to its predictor.
        """
        slopes = weights * (2 * residuals - self._signs)  # the weight times 1 - 2 q
        bends = weights * (1 - 6 * weights)
        weights_and_slopes = np.stack([weights, slopes])
        size = len(self._deviation_axis)
        sums = np.zeros((2, size))
        products = np.zeros((2, size, size))
        for rows, x in self._blocks():
            sums += weights_and_slopes[:, rows] @ x
            products += [_products(x, slopes[rows]), _products(x, bends[rows])]
        return sums, products

    def _posterior(self, u: float) -> tuple[float, float]:
        """Return the score and the information of u, from the rows and its normal prior."""
        residuals, weights = self._residuals(u)
        return self._deviation * residuals.sum() - u, 1 + self._deviation**2 * weights.sum()

    def _losses(self, nodes: Floats) -> Any:
        """Return the logistic loss of all rows at each node."""
        blocks = (slice(begin, begin + BLOCK_ROWS) for begin in range(0, len(self._frame), BLOCK_ROWS))
        margins = (self._margins(nodes[:, None], rows) for rows in blocks)
        # A row's loss is log(1 + exp(-margin)), here in a form that cannot overflow.
        return sum((np.log1p(np.exp(-np.abs(block))) - np.minimum(block, 0)).sum(axis=1) for block in margins)

    def _node_sums(self, nodes: Floats, shares: Floats) -> tuple[Floats, Floats, Floats]:
        """Sum the columns by residual and by weight, each ``(nodes, p)``, and their weighted products, ``(p, p)``.

        The products are averaged over the nodes by their shares.
        """
        size = len(self._deviation_axis)
        scores = np.zeros((len(nodes), size))
        weighted = np.zeros((len(nodes), size))
        products = np.zeros((size, size))
        for rows, x in self._blocks():
            residuals, weights = self._residuals(nodes[:, None], rows)
            scores += residuals @ x
            weighted += weights @ x
            products += _products(x, shares @ weights)
        return scores, weighted, products

    def _residuals(self, u: Any, rows: slice = slice(None)) -> tuple[Floats, Floats]:
        """Return residuals and weights, with one exponential for each row and node. The general model takes four."""
        odds = np.exp(np.minimum(self._margins(u, rows), 300))  # capped against overflow
        other = 1 / (1 + odds)  # the probability of the outcome that the row does not have
        return self._signs[rows] * other, odds * other * other

    def _margins(self, u: Any, rows: slice) -> Any:
        """Return the log odds of the outcome that each row has."""
        return self._signs[rows] * (self._predictors[rows] + self._deviation * u)

    def _blocks(self) -> Iterator[tuple[slice, Floats]]:
        """Yield the columns, and last a 1 for the site's intercept."""
        return ((rows, np.column_stack([x, np.ones(len(x))])) for rows, x in self._design.blocks(self._frame))

    def _cross_terms(self, gradient: Floats) -> Floats:
        """Return the mixed derivatives of the deviation times a function with this gradient."""
        return np.outer(self._deviation_axis, gradient) + np.outer(gradient, self._deviation_axis)


def _products(rows: Floats, weights: Floats) -> Floats:
    """Return the weighted sum of each row's outer product with itself, X' W X."""
    return (rows.T * weights) @ rows


@cache
def _gauss_hermite(points: int) -> tuple[Floats, Floats]:
    """Return the nodes, and the logarithms of their weights for a function that includes the normal density."""
    grid, weights = hermegauss(points)
    return grid, np.log(weights / weights.sum()) + grid**2 / 2
