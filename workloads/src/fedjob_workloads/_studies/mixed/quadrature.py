"""Integrate one site's logistic likelihood over its random intercept (Liu and Pierce, Biometrika 81, 1994).

The intercept is ``deviation * u`` with a standard normal u. The nodes of the Gauss-Hermite rule are centred on the
mode of u, and spaced by its curvature. Both depend on the parameters, and the derivatives follow them. With fixed
nodes, the score would disagree with the loss at sites without events, and the information would cancel at huge ones.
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
from fedjob_workloads._studies.regression.fit import Derivatives
from fedjob_workloads._studies.regression.roots import root_of_score


class _Expansion(NamedTuple):
    """A function of the parameters, to the second order."""

    value: float
    gradient: Floats
    hessian: Floats


class SiteIntegral:
    """A site's term at some parameters: the coefficients, and last the deviation, whose sign does not matter."""

    def __init__(self, frame: Frame, design: Design, y: Floats, at: Floats) -> None:
        self._frame, self._design, self._signs = frame, design, 2 * y - 1
        self._predictors, self._deviation = design.predictors(frame, at[:-1]), float(at[-1])
        self._last = np.eye(len(at))[-1]

    def derivatives(self, points: int) -> Derivatives:
        """Return them for a rule with some points. One point gives Laplace's approximation."""
        (mode, log_width), (grid, log_weights) = self._placement(), _rule(points)
        spacing, deviation = math.exp(log_width.value) * grid, self._deviation
        nodes = mode.value + spacing
        logs = log_weights - nodes**2 / 2 - self._losses(nodes)
        total = np.logaddexp.reduce(logs)
        shares = np.exp(logs - total)
        shares /= shares.sum()
        scores, weighted, products = self._node_sums(nodes, shares)

        moves = mode.gradient + np.outer(spacing, log_width.gradient)  # the gradient of each node
        shifts = np.outer(nodes, self._last) + deviation * moves  # and of its intercept
        residuals, weights, columns = scores[:, -1], weighted[:, -1], 1 - self._last
        gradients = scores * columns + residuals[:, None] * shifts - nodes[:, None] * moves
        score, pulls = shares @ gradients, shares * (deviation * residuals - nodes)
        crossed = ((weighted * columns).T * shares) @ shifts
        information = (
            (products * np.outer(columns, columns) + crossed + crossed.T + _products(shifts, shares * weights))
            + _products(moves, shares)
            - self._with_last(shares * residuals @ moves)
            - pulls.sum() * mode.hessian
            - pulls @ spacing * (log_width.hessian + np.outer(log_width.gradient, log_width.gradient))
            - _products(gradients - score, shares)
        )
        return Derivatives(-total - log_width.value, score + log_width.gradient, information - log_width.hessian)

    def _placement(self) -> tuple[_Expansion, _Expansion]:
        """Return the mode, which is the deviation times the residuals there, and the logarithm of the spacing."""
        deviation, last, mode = self._deviation, self._last, root_of_score(self._posterior)
        residuals, weights = self._residuals(mode)
        slopes = weights * (2 * residuals - self._signs)
        by_order = np.stack([weights, slopes, weights * (1 - 6 * weights)])  # with their first two derivatives
        sums, products = np.zeros((2, len(last))), np.zeros((2, len(last), len(last)))
        for rows, x in self._blocks():
            sums += by_order[:2, rows] @ x
            products += [_products(x, each) for each in by_order[1:, rows]]
        weight, slope = sums[:, -1]
        curvature = 1 + deviation**2 * weight

        move = (residuals.sum() * last - deviation * (sums[0] * (1 - last) + weight * mode * last)) / curvature
        chain = np.vstack([np.eye(len(last))[:-1], mode * last + deviation * move])  # from a row to its gradient
        sums, products = sums @ chain, chain.T @ products @ chain
        bend = -(self._with_last(sums[0] + deviation * weight * move) + deviation * products[0]) / curvature

        weight_hessian = products[1] + slope * (self._with_last(move) + deviation * bend)
        gradient = (2 * deviation * weight * last + deviation**2 * sums[1]) / curvature
        hessian = (self._with_last(weight * last + 2 * deviation * sums[1]) + deviation**2 * weight_hessian) / curvature
        log_width = _Expansion(-math.log(curvature) / 2, -gradient / 2, (np.outer(gradient, gradient) - hessian) / 2)
        return _Expansion(mode, move, bend), log_width

    def _posterior(self, u: float) -> tuple[float, float]:
        residuals, weights = self._residuals(u)
        return self._deviation * residuals.sum() - u, 1 + self._deviation**2 * weights.sum()

    def _losses(self, nodes: Floats) -> Any:
        blocks = (slice(begin, begin + BLOCK_ROWS) for begin in range(0, len(self._frame), BLOCK_ROWS))
        margins = (self._margins(nodes[:, None], rows) for rows in blocks)
        return sum((np.log1p(np.exp(-np.abs(each))) - np.minimum(each, 0)).sum(axis=1) for each in margins)

    def _node_sums(self, nodes: Floats, shares: Floats) -> tuple[Floats, Floats, Floats]:
        """Return by node the rows times their residuals and times their weights, and the mean weighted products."""
        size = len(self._last)
        scores, weighted, products = np.zeros((len(nodes), size)), np.zeros((len(nodes), size)), np.zeros((size, size))
        for rows, x in self._blocks():
            residuals, weights = self._residuals(nodes[:, None], rows)
            scores += residuals @ x
            weighted += weights @ x
            products += _products(x, shares @ weights)
        return scores, weighted, products

    def _residuals(self, u: Any, rows: slice = slice(None)) -> tuple[Floats, Floats]:
        """Return residuals and weights. The family would take four exponentials for each row and node."""
        odds = np.exp(np.minimum(self._margins(u, rows), 300))
        other = 1 / (1 + odds)
        return self._signs[rows] * other, odds * other * other

    def _margins(self, u: Any, rows: slice) -> Any:
        return self._signs[rows] * (self._predictors[rows] + self._deviation * u)

    def _blocks(self) -> Iterator[tuple[slice, Floats]]:
        """Yield the columns, and last a 1 for the site's intercept."""
        return ((rows, np.column_stack([x, np.ones(len(x))])) for rows, x in self._design.blocks(self._frame))

    def _with_last(self, gradient: Floats) -> Floats:
        """Return the mixed derivatives of the deviation times a function with this gradient."""
        return np.outer(self._last, gradient) + np.outer(gradient, self._last)


def _products(rows: Floats, weights: Floats) -> Floats:
    return (rows.T * weights) @ rows


@cache
def _rule(points: int) -> tuple[Floats, Floats]:
    """Return the nodes, and the logarithms of their weights for a function that includes the normal density."""
    grid, weights = hermegauss(points)
    return grid, np.log(weights / weights.sum()) + grid**2 / 2
