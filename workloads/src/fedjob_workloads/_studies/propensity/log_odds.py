"""Measure the arms' overlap by the log odds of treatment, from sums that the sites send anyway.

The log odds are linear in the columns of the treatment's model. So each arm's mean follows from its column means, and
the variance of all rows from the columns' products, which the fit's first step has. A variance for each arm would need
those products by arm, which count smaller groups.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.regression.fit import NewtonFit
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.schemas.propensity import LogOdds
from fedjob_workloads._tables.newton.steps import Derivatives

FAR_APART: Final = 1.2
"""With normal log odds d deviations apart, weighting one arm to the other keeps exp(-d²) of its size: here 24 %."""
VARIANCE: Final = "log-odds-variance"
_PRODUCTS: Final = "products"
_ROUNDING: Final = 1e-12


@dataclass(frozen=True)
class TreatmentFit(NewtonFit):
    """A logistic fit of an intercept and centred columns, which also leaves the `VARIANCE` of its log odds."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return sent.weights.added_to(super().ask(memory))

    @override
    def _step(self, memory: Memory, parameters: Floats, derivatives: Derivatives) -> Memory:
        changes = super()._step(memory, parameters, derivatives)
        information = derivatives.information  # at the start, all rows have the same weight in it
        products = memory[_PRODUCTS] if _PRODUCTS in memory else information / information[0, 0]
        if "estimate" not in changes:
            return {**changes, _PRODUCTS: products}
        slopes = changes["estimate"][1:]
        return {**changes, VARIANCE: slopes @ products[1:, 1:] @ slopes}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        after = super().update(memory, totals)
        return {name: value for name, value in after.items() if name != _PRODUCTS or VARIANCE not in after}


def log_odds(rows: Floats, means: Floats, variance: float) -> LogOdds:
    """Compare the arms, given their rows and means, and the variance of all rows."""
    untreated, treated = means.tolist()
    total = rows.sum()
    between = rows.prod() / total**2 * (treated - untreated) ** 2
    within = (variance - between) * total / max(total - 2, 1)
    deviation = math.sqrt(within) if within > _ROUNDING else 0.0
    difference = (treated - untreated) / deviation if deviation else 0.0
    return LogOdds(means=(untreated, treated), deviation=deviation, difference=difference)
