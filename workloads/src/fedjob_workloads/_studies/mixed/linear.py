"""Fit a linear model with a random intercept for each site, by restricted maximum likelihood (REML).

Given the ratio r of the variances between and within sites, it is a fit by least squares in which the mean of a site
with n rows has the weight n / (1 + n r). With r = 0.1, the means of 10 and of 1,000 rows weigh 5 and 9.9; with r = 0,
they weigh 10 and 1,000. It remains to minimise a function of r, the profiled *criterion* of Bates et al., Journal of
Statistical Software 67, 2015. With sites of unequal size it can have several minima.

So after ordinary least squares, one round scans all ratios, one interpolates around the best, and one fits the model.
A *point* is log(1 + N r) for N rows in all. On this scale the criterion is smooth for any data, also at r = 0. For k
independent columns, a site sends weighted products of the shape ``(points, k + 1, k + 1)``, with the residual last.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.polynomial.chebyshev import Chebyshev, chebpts2
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.estimability import basis_of
from fedjob_protocol.algorithms import AlgorithmError, Sum
from fedjob_protocol.strategies._diagnostics import aliasing_reasons
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.mixed.scatter import mean_and_scatter, response
from fedjob_workloads._studies.regression.fit import Estimates, Estimator
from fedjob_workloads._studies.regression.glm import GlmLikelihood
from fedjob_workloads._studies.rounds.task import DONE, Memory

_SCAN_POINTS: Final = 28
"""The scan tries 0, 1, 2 and so on. Further out, the sites' means would vanish in the rounding of other products."""
_NODES: Final = 14
"""The number of Chebyshev points around the best one of the scan."""
_MAX_VALUES: Final = 1 << 19
"""The most numbers in one round. A model with over a hundred columns spreads its points over several."""


@dataclass(frozen=True)
class RestrictedFit(Estimator):
    """The task that fits the model.

    Its memory has the ordinary coefficients as ``start``, the ``directions`` that make the columns orthonormal, the
    ``points`` of all stages so far, and the ``criteria`` of those that have been evaluated.
    """

    design: Design
    outcome: Outcome
    rows: int

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        if not memory:
            return self._ordinary.ask(np.zeros(len(self.design)), {})
        count = len(self._points_of_round(memory))
        size = memory["directions"].shape[1] + 1
        return {
            "products": Sum((count, size, size), about="the products of columns and residuals, for some variances"),
            "determinants": Sum(count, about="a function of the number of rows, for the same variances"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not memory:
            return self._ordinary.contribute(np.zeros(len(self.design)), {}, frame)
        # Orthonormal columns and residuals keep their digits, whatever the mean of the outcome is.
        directions = memory["directions"]
        start = memory["start"]
        y = response(frame, self.design, self.outcome)
        blocks = (np.column_stack([x @ directions, y[rows] - x @ start]) for rows, x in self.design.blocks(frame))
        mean, scatter = mean_and_scatter(blocks)
        inflation = np.expm1(self._points_of_round(memory)) * (len(frame) / self.rows)  # n r
        between = np.multiply.outer(len(frame) / (1 + inflation), np.outer(mean, mean))
        return {"products": scatter + between, "determinants": np.log1p(inflation)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if not memory:
            return self._after_ordinary_fit(totals)
        products = totals["products"]
        information = products[:, :-1, :-1]
        score = products[:, :-1, -1]
        change = np.linalg.solve(information, score[..., None])[..., 0]
        residual_squares = products[:, -1, -1] - (change * score).sum(axis=1)
        if residual_squares.min() <= memory["rounding"]:
            raise self._perfect_fit()

        degrees = self.rows - memory["directions"].shape[1]
        log_determinants = totals["determinants"] + np.linalg.slogdet(information).logabsdet
        new_criteria = log_determinants + degrees * (1 + np.log(math.tau * residual_squares / degrees))
        criteria = np.append(memory["criteria"], new_criteria)
        if len(criteria) > _SCAN_POINTS + _NODES:  # this round had only the minimum
            return {
                **memory,
                "change": change[0],
                "inverse": np.linalg.inv(information[0]),
                "variance": residual_squares[0] / degrees,
                "criteria": criteria,
                DONE: 1,
            }
        points = memory["points"]
        if len(criteria) == len(points):
            points = np.append(points, self._next_points(points, criteria))
        return {**memory, "points": points, "criteria": criteria}

    @override
    def estimates(self, memory: Memory) -> Estimates:
        names = self._ordinary.names
        directions = memory["directions"]
        variance = float(memory["variance"])
        to_units = self.design.to_units @ directions
        # The criterion depends on the units of the columns.
        units = np.log(np.diagonal(to_units[directions.any(axis=1)])).sum()
        return Estimates(
            names=names,
            values=self.design.to_units @ memory["start"] + to_units @ memory["change"],
            covariance=variance * to_units @ memory["inverse"] @ to_units.T,
            reasons=aliasing_reasons(names, directions, memory["causes"]),
            deviance=float(memory["criteria"][-1] - 2 * units),
            rank=directions.shape[1],
            residual_deviation=math.sqrt(variance),
            site_deviation=math.sqrt(variance * math.expm1(memory["points"][-1]) / self.rows),
        )

    @property
    def _ordinary(self) -> GlmLikelihood:
        return GlmLikelihood(self.design, self.outcome)

    def _after_ordinary_fit(self, totals: Memory) -> Memory:
        basis = basis_of(totals["information"], self.rows)
        return {
            **basis._asdict(),
            "points": np.arange(_SCAN_POINTS),
            "criteria": np.zeros(0),
            "start": basis.directions @ (totals["score"] @ basis.directions),
            "rounding": 1e-26 * totals["loss"],
        }

    def _points_of_round(self, memory: Memory) -> Floats:
        waiting = memory["points"][len(memory["criteria"]) :]
        most = _MAX_VALUES // (len(self.design) + 1) ** 2
        return np.asarray(waiting[:most])

    def _next_points(self, points: Floats, criteria: Floats) -> Any:
        """After the scan, return the nodes around its best point; after these, the minimum of their polynomial."""
        if len(points) == _SCAN_POINTS:
            best = int(criteria.argmin())
            if best == _SCAN_POINTS - 1:
                raise self._perfect_fit()
            return max(best, 1) + chebpts2(_NODES)
        nodes = points[_SCAN_POINTS:]
        curve = Chebyshev.fit(nodes, criteria[_SCAN_POINTS:] - criteria.min(), _NODES - 1)
        candidates = np.clip([nodes[0], *curve.deriv().roots().real], nodes[0], nodes[-1])
        return candidates[curve(candidates).argmin()]

    def _perfect_fit(self) -> AlgorithmError:
        problem = f"within sites, the terms leave almost no variance of {self.outcome.variable.text}"
        return AlgorithmError(f"{problem}; check its units at each site, or use .site for (1 | .site)")
