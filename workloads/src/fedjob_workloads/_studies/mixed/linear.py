"""A linear model with random intercepts, by restricted maximum likelihood (REML).

Given the ratio r of the variances between and within sites, it is a fit by least squares in which the mean of a site
with n rows has the weight n / (1 + n r). What remains is the minimum of a function of r, the profiled criterion of
Bates et al., Journal of Statistical Software 67, 2015. With sites of unequal size it can have several minima.

So after ordinary least squares, one round scans all ratios, one interpolates around the best, and one fits the model.
A *point* is log(1 + N r) for N rows in all. On this scale the criterion is smooth for any data, also at r = 0.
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

_SCAN: Final = 28
"""Whole points from 0. Beyond them, the means of the sites would vanish in the rounding of the other products."""
_NODES: Final = 14
_MAX_VALUES: Final = 1 << 19
"""Of one round. A model with over a hundred columns spreads its points over several."""


@dataclass(frozen=True)
class RestrictedFit(Estimator):
    """Its memory has the ``points`` of all stages so far, and the ``criteria`` of those that have been asked."""

    design: Design
    outcome: Outcome
    rows: int

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        if not memory:
            return self._ordinary.ask(np.zeros(len(self.design)), {})
        count, size = len(self._open(memory)), memory["directions"].shape[1] + 1
        return {
            "products": Sum((count, size, size), about="the products of columns and residuals, for some variances"),
            "determinants": Sum(count, about="a function of the number of rows, for the same variances"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not memory:
            return self._ordinary.contribute(np.zeros(len(self.design)), {}, frame)
        # Orthonormal columns and residuals keep their digits, whatever the mean of the outcome is.
        directions, start = memory["directions"], memory["start"]
        y = response(frame, self.design, self.outcome)
        blocks = (np.column_stack([x @ directions, y[rows] - x @ start]) for rows, x in self.design.blocks(frame))
        mean, scatter = mean_and_scatter(blocks)
        inflation = np.expm1(self._open(memory)) * (len(frame) / self.rows)
        between = np.multiply.outer(len(frame) / (1 + inflation), np.outer(mean, mean))
        return {"products": scatter + between, "determinants": np.log1p(inflation)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if not memory:
            basis = basis_of(totals["information"], self.rows)
            start = basis.directions @ (totals["score"] @ basis.directions)
            search = {"points": np.arange(_SCAN), "criteria": np.zeros(0)}
            return {**basis._asdict(), **search, "start": start, "rounding": 1e-26 * totals["loss"]}
        products, points, freedom = totals["products"], memory["points"], self.rows - memory["directions"].shape[1]
        information, score = products[:, :-1, :-1], products[:, :-1, -1]
        change = np.linalg.solve(information, score[..., None])[..., 0]
        squares = products[:, -1, -1] - (change * score).sum(axis=1)
        if squares.min() <= memory["rounding"]:
            raise self._perfect_fit()
        determinants = totals["determinants"] + np.linalg.slogdet(information).logabsdet
        criteria = np.append(memory["criteria"], determinants + freedom * (1 + np.log(math.tau * squares / freedom)))
        if len(criteria) > _SCAN + _NODES:
            fit = {"change": change[0], "inverse": np.linalg.inv(information[0]), "variance": squares[0] / freedom}
            return {**memory, **fit, "criteria": criteria, DONE: 1}
        if len(criteria) == len(points):
            points = np.append(points, self._next_points(points, criteria))
        return {**memory, "points": points, "criteria": criteria}

    @override
    def estimates(self, memory: Memory) -> Estimates:
        names, directions, variance = self._ordinary.names, memory["directions"], float(memory["variance"])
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

    def _open(self, memory: Memory) -> Floats:
        return np.asarray(memory["points"][len(memory["criteria"]) :][: _MAX_VALUES // (len(self.design) + 1) ** 2])

    def _next_points(self, points: Floats, criteria: Floats) -> Any:
        if len(points) == _SCAN:
            if (best := int(criteria.argmin())) == _SCAN - 1:
                raise self._perfect_fit()
            return max(best, 1) + chebpts2(_NODES)
        nodes = points[_SCAN:]
        curve = Chebyshev.fit(nodes, criteria[_SCAN:] - criteria.min(), _NODES - 1)
        candidates = np.clip([nodes[0], *curve.deriv().roots().real], nodes[0], nodes[-1])
        return candidates[curve(candidates).argmin()]

    def _perfect_fit(self) -> AlgorithmError:
        problem = f"within sites, the terms leave almost no variance of {self.outcome.variable.text}"
        return AlgorithmError(f"{problem}; check its units at each site, or use .site for (1 | .site)")
