"""Fit a linear model with a random intercept for each site, by restricted maximum likelihood (REML).

Given the ratio r of the variances between and within sites, it is a fit by least squares in which the mean of a site
with n rows has the weight n / (1 + n r). With r = 0.1, the means of 10 and of 1,000 rows weigh 5 and 9.9; with r = 0,
they weigh 10 and 1,000. It remains to minimise a function of r, the profiled *criterion* of Bates et al., Journal of
Statistical Software 67, 2015. With sites of unequal size it can have several minima.

So after ordinary least squares, one round scans all ratios, one interpolates around the best, and one fits the model. A
*point* is log(1 + N r) for N rows in all. On this scale the criterion is smooth for any data, also at r = 0. For k
independent columns, a site sends weighted products of the shape ``(points, k + 1, k + 1)``, with the residual last. The
memory is empty in the first round.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.polynomial.chebyshev import Chebyshev, chebpts2
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.mixed.scatter import mean_and_scatter, response
from fedjob_workloads._studies.regression.fit import Estimates, Estimator
from fedjob_workloads._studies.regression.glm import GlmLikelihood
from fedjob_workloads._studies.rounds.task import DONE, Memory
from fedjob_workloads._tables.newton.reasons import aliasing_reasons
from fedjob_workloads._tables.newton.steps import basis_of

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
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if not memory:
            return self._ordinary.ask(np.zeros(len(self.design)), interim={})
        count = len(self._points_of_round(memory))
        size = _rank(memory) + 1
        return {
            "products": sent.random_intercept.sum(
                (count, size, size), about="the products of columns and residuals, for some variances"
            ),
            "determinants": sent.random_intercept.sum(
                count, about="a function of the number of rows, for the same variances"
            ),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not memory:
            return self._ordinary.contribute(np.zeros(len(self.design)), interim={}, frame=frame)
        # Orthonormal columns and residuals keep their digits, whatever the mean of the outcome is.
        directions = memory["directions"]
        start = memory["start"]
        y = response(frame, self.design, self.outcome)
        blocks = (np.column_stack([x @ directions, y[rows] - x @ start]) for rows, x in self.design.blocks(frame))
        mean, scatter = mean_and_scatter(blocks)  # the scatter is the products of the deviations from the mean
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

        degrees = self.rows - _rank(memory)
        log_determinants = totals["determinants"] + np.linalg.slogdet(information).logabsdet
        new_criteria = log_determinants + degrees * (1 + np.log(math.tau * residual_squares / degrees))
        criteria = np.append(memory["criteria"], new_criteria)
        is_final_fit = len(criteria) > _SCAN_POINTS + _NODES
        if is_final_fit:  # its only point is the minimum
            return {
                **memory,
                "change": change[0],
                "inverse": np.linalg.inv(information[0]),
                "variance": residual_squares[0] / degrees,
                "criteria": criteria,
                DONE: 1,
            }
        points = memory["points"]
        is_stage_complete = len(criteria) == len(points)
        if is_stage_complete:
            points = np.append(points, self._next_points(points, criteria))
        return {**memory, "points": points, "criteria": criteria}

    @override
    def estimates(self, memory: Memory) -> Estimates:
        names = self._ordinary.names
        directions = memory["directions"]
        variance = float(memory["variance"])
        to_units = self.design.to_units @ directions
        # The criterion has the log-determinant of the information, so it must be converted to the files' units too.
        # Without collinear columns the conversion is triangular, and its determinant is the product of its diagonal.
        is_estimable = directions.any(axis=1)
        log_determinant = np.log(np.diagonal(to_units[is_estimable])).sum()
        return Estimates(
            names=names,
            values=self.design.to_units @ memory["start"] + to_units @ memory["change"],
            covariance=variance * to_units @ memory["inverse"] @ to_units.T,
            reasons=aliasing_reasons(names, directions, memory["causes"]),
            deviance=float(memory["criteria"][-1] - 2 * log_determinant),
            rank=_rank(memory),
            residual_deviation=math.sqrt(variance),
            site_deviation=math.sqrt(variance * math.expm1(memory["points"][-1]) / self.rows),
        )

    @property
    def _ordinary(self) -> GlmLikelihood:
        return GlmLikelihood(self.design, self.outcome)

    def _after_ordinary_fit(self, totals: Memory) -> Memory:
        basis = basis_of(totals["information"], self.rows)
        return {
            "directions": basis.directions,
            "causes": basis.causes,  # the columns from which each collinear one follows
            "points": np.arange(_SCAN_POINTS),
            "criteria": np.zeros(0),
            "start": basis.directions @ (totals["score"] @ basis.directions),
            "rounding": 1e-26 * totals["loss"],  # a smaller sum of squared residuals counts as 0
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
            centre = max(best, 1)  # the nodes reach 1 to each side, and no point may be negative
            return centre + chebpts2(_NODES)
        nodes = points[_SCAN_POINTS:]
        curve = Chebyshev.fit(nodes, criteria[_SCAN_POINTS:] - criteria.min(), deg=_NODES - 1)
        turning_points = curve.deriv().roots().real
        candidates = np.clip([nodes[0], *turning_points], nodes[0], nodes[-1])  # the lowest node may be r = 0
        return candidates[curve(candidates).argmin()]

    def _perfect_fit(self) -> AlgorithmError:
        problem = f"within sites, the terms leave almost no variance of {self.outcome.variable.text}"
        return AlgorithmError(f"{problem}; check its units at each site, or use .site for (1 | .site)")


def _rank(memory: Memory) -> int:
    """Return k, the number of independent columns."""
    return int(memory["directions"].shape[1])
