"""Compare the arms before and after weighting, in each column of the treatment's model, from one round of sums.

The *standardised difference* is the treated mean less the untreated one, divided by a standard deviation. That is
unweighted both before and after, so the difference shrinks only if the means draw closer. It is the root of the arms'
mean variance, or for the estimand ATT that of the treated. The ages 65 and 60, each with a deviation of 10, give 0.5. A
share p has the variance p (1 - p). All arrays have the untreated arm first.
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
from fedjob_workloads._studies.design.model_matrix import Column, Design, Factor
from fedjob_workloads._studies.propensity.weights import PropensityWeights
from fedjob_workloads._studies.rounds.task import Memory, Task
from fedjob_workloads._studies.schemas.propensity import CovariateBalance
from fedjob_workloads._tables.formula.functions import operands

BALANCE: Final = "balance"
IMBALANCED: Final = 0.1
"""The usual limit for a standardised difference."""
_ROUNDING: Final = 1e-13
"""The share of a mean square below which a variance may be only rounding."""


@dataclass(frozen=True)
class Balance(Task):
    """The task that keeps its totals as its memory."""

    weights: PropensityWeights

    @cached_property
    def _design(self) -> Design:
        _intercept, *columns = self.weights.treatment.standardisation.design.columns
        compared = (each for column in columns for each in _compared(column))
        return Design(tuple(dict.fromkeys(compared)))

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        about = "by arm: the sum of each column of the treatment's model, that of its squares, and its weighted sum"
        return {
            "sizes": sent.balance.sum(
                (3, 2), about="by arm: the rows, the sum of their weights, and that of the squares"
            ),
            "moments": sent.balance.sum((3, 2, len(self._design)), about=about),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        site = self.weights.rows(frame)
        arms = np.stack([~site.is_treated, site.is_treated]).astype(float)
        weighted = arms * site.weights
        moments = np.zeros((3, 2, len(self._design)))
        for rows, x in self._design.blocks(frame):
            moments += np.stack([arms[:, rows] @ x, arms[:, rows] @ (x * x), weighted[:, rows] @ x])
        return {"sizes": np.stack([arms, weighted, weighted**2]).sum(axis=2), "moments": moments}

    def covariates(self, memory: Memory) -> Iterator[CovariateBalance]:
        """Yield the comparison of each column, once the task is done."""
        rows, total_weights, _ = memory["sizes"]
        for position, column in enumerate(self._design.columns):
            sums, squares, weighted_sums = memory["moments"][..., position]
            is_binary = bool((sums == squares).all())
            before = sums / rows
            after = weighted_sums / total_weights
            variances = squares / rows - before**2
            variances[variances < _ROUNDING * squares / rows] = 0
            if not is_binary:
                variances *= rows / np.maximum(rows - 1, 1)
            yield CovariateBalance(
                parts=column.parts,
                is_binary=is_binary,
                before=tuple(before.tolist()),
                after=tuple(after.tolist()),
                deviations=tuple(np.sqrt(variances).tolist()),
                difference_before=self._difference(before, variances),
                difference_after=self._difference(after, variances),
            )

    def mean_log_odds(self, memory: Memory) -> Floats:
        """Return each arm's mean log odds of treatment, once the task is done."""
        treatment = self.weights.treatment
        _intercept, *columns = treatment.standardisation.design.columns
        positions = [self._design.columns.index(column) for column in columns]
        rows, _, _ = memory["sizes"]
        sums, _, _ = memory["moments"]
        coefficients = treatment.estimates.values
        return np.asarray(coefficients[0] + sums[:, positions] @ coefficients[1:] / rows)

    def _difference(self, means: Floats, variances: Floats) -> float | None:
        untreated, treated = means
        _, variance = variances
        if self.weights.view.parameters.estimand != "ATT" or not variance:
            variance = variances.mean()
        return float(treated - untreated) / math.sqrt(variance) if variance else None


def _compared(column: Column) -> Iterator[Column]:
    """Yield a column. Before the first one of a factor comes its reference level, and before a spline its number."""
    factor, *others = column.factors
    if not others and factor.is_contrast and factor.position == 1 and len(factor.levels) > 2:
        yield Column((factor._replace(position=0),))
    if not others and factor.variable.is_call("ns"):
        number = operands(factor.variable)[0]
        if number.kind == "Column":
            yield Column((Factor(number),))
    yield column
