"""Estimate combinations of a model's coefficients, and differences and ratios of means.

A *contrast* c of the coefficients b has the estimate c'b and the variance c'Vc. In ``y ~ arm * sex``, the effect in men
has a 1 for ``arm`` and for ``arm:sex``. By the *delta method*, a smooth function of b has that variance with its
gradient for c. All vectors here refer to the standardised columns of the design.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.regression.fit import Estimates
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.newton.steps import are_unbounded
from fedjob_workloads._tables.schemas.estimates import Effect

ALIASED: Final = "it needs a coefficient that cannot be told apart from others, as if a group lacks an arm (collinear)"
UNBOUNDED: Final = "it needs a coefficient without a finite estimate, as if a group has no events (separation)"


@dataclass(frozen=True)
class Fitted:
    """A fit that has converged, with the memory of its task."""

    design: Design
    estimates: Estimates
    memory: Memory

    @cached_property
    def _from_units(self) -> Floats:
        return np.linalg.inv(self.design.to_units).astype(np.float64)

    @cached_property
    def coefficients(self) -> Floats:
        """The coefficients, without further parameters such as thresholds."""
        return self._from_units @ self.estimates.values[: len(self.design)]

    @cached_property
    def covariance(self) -> Floats:
        """The covariance of `coefficients`, which is robust if their errors are."""
        size = len(self.design)
        return self._from_units @ self.estimates.covariance[:size, :size] @ self._from_units.T

    @property
    def is_robust(self) -> bool:
        """True if the fit has taken the round of the sandwich."""
        return "variance" in self.memory

    def obstacle(self, contrast: Floats) -> str | None:
        """Return why the rows do not determine a contrast, if they do not."""
        estimates = self.estimates
        used = set(np.flatnonzero(contrast).tolist())
        reasons = {reason for position, reason in estimates.reasons.items() if position in used}
        # A coefficient from which an aliased one follows has absorbed its effect.
        absorbing = np.flatnonzero(estimates.aliased_dependents).tolist()
        if reasons - {SEPARATED} or used.intersection(absorbing):
            return ALIASED
        return UNBOUNDED if reasons and self._is_unbounded(contrast) else None

    def _is_unbounded(self, contrast: Floats) -> bool:
        """Return false if infinite coefficients cancel, as for the men if only the treated women have no event."""
        if "flat" not in self.memory:
            return True
        size = len(self.design)
        return bool(are_unbounded(self.memory["directions"][:size], self.memory["flat"][:size], contrast[None])[0])

    def effect(self, contrast: Floats) -> Effect:
        """Return the estimate of a contrast."""
        if reason := self.obstacle(contrast):
            return Effect(reason=reason)
        variance = contrast @ self.covariance @ contrast
        degrees = self.estimates.between_sites(np.flatnonzero(contrast)) or self.estimates.degrees_of_freedom
        return _effect(float(contrast @ self.coefficients), float(variance), degrees)


def compared(means: Floats, covariance: Floats, degrees: int | None = None) -> dict[str, Any]:
    """Return the standardised figures of a `Comparison`, given the arms' means and their covariance."""

    def effect(estimate: float, gradient: Floats) -> Effect:
        return _effect(estimate, float(gradient @ covariance @ gradient), degrees)

    unit = np.eye(len(means))
    differences = []
    log_ratios = []
    for arm in range(1, len(means)):
        differences.append(effect(means[arm] - means[0], unit[arm] - unit[0]))
        if min(means[arm], means[0]) > 0:
            log_ratios.append(effect(math.log(means[arm] / means[0]), unit[arm] / means[arm] - unit[0] / means[0]))
        else:
            log_ratios.append(Effect(reason="a ratio needs two positive means"))
    return {"means": tuple(map(effect, means, unit)), "differences": differences, "log_ratios": log_ratios}


def not_compared(arms: Sequence[str], reason: str) -> dict[str, Any]:
    """Return the same fields as `compared`, with a reason in place of each estimate."""
    missing = [Effect(reason=reason)] * len(arms)
    return {"means": missing, "differences": missing[1:], "log_ratios": missing[1:]}


def _effect(estimate: float, variance: float, degrees: int | None) -> Effect:
    return Effect(estimate=estimate, standard_error=math.sqrt(max(variance, 0)), degrees_of_freedom=degrees)
