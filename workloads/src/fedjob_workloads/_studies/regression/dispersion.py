"""Test whether counts vary more than a Poisson model allows, beside the last steps of its fit.

The deviance misses that if most counts are 0. So the sites also add up Pearson's statistic, in Farrington's form
(Journal of the Royal Statistical Society B 58, 1996): a row with the mean m and the residual r adds (r² - r) / m. That
is 1 on average, like r² / m, but a single event in a very short follow-up does not blow it up.

The sum takes no round of its own. The fit's memory keeps it only if it is the sole sign of overdispersion, so the
checkpoints of any other study have the digests that they have without the test.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.strategies._diagnostics import OVERDISPERSED
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.regression.fit import Estimator, has_converged
from fedjob_workloads._studies.rounds.task import Memory, Task

PEARSON: Final = "pearson"
"""The name of the sum, and of the memory's entry that marks overdispersion."""
_NEAR: Final = 0.01
"""The squared length of a step, in standard errors, after which the next may be the last.

Earlier steps weight the rows differently, so their sums together could be solved for the squares of a small group.
"""
_LARGEST_TERM: Final = 1e12


class _Residuals(Protocol):
    def start(self) -> Floats: ...

    def residuals(self, parameters: Floats, frame: Frame) -> Iterator[tuple[Floats, Floats]]: ...


def is_too_large(statistic: float, residual_degrees: int) -> bool:
    """Judge a deviance or Pearson's statistic. The 10 further degrees of freedom allow for chance in small studies."""
    return statistic > OVERDISPERSED * (residual_degrees + 10)


@dataclass(frozen=True)
class DispersionCheck(Task):
    """The steps of a fit, with Pearson's statistic in those that may be the last."""

    fit: Estimator
    likelihood: _Residuals
    rows: int
    has_terms: bool
    """Without terms, the first step may be the last."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        sums = dict(self.fit.ask(memory))
        if self._is_due(memory):
            sums[PEARSON] = sent.pearson.sum(about="Pearson's statistic, rounded to a whole number")
        return sums

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        sums = dict(self.fit.contribute(memory, frame))
        if self._is_due(memory):
            blocks = self.likelihood.residuals(memory.get("at", self.likelihood.start()), frame)
            sums[PEARSON] = float(round(sum(_statistic(residuals, means) for residuals, means in blocks)))
        return sums

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        after = self.fit.update(memory, {name: total for name, total in totals.items() if name != PEARSON})
        if PEARSON not in totals or not has_converged(after):
            return after
        estimates = self.fit.estimates(after)
        degrees = self.rows - estimates.rank
        is_only_sign = is_too_large(totals[PEARSON], degrees) and not is_too_large(estimates.deviance, degrees)
        return {**after, PEARSON: totals[PEARSON]} if is_only_sign else after

    def _is_due(self, memory: Memory) -> bool:
        if "gain" not in memory:
            return not self.has_terms
        is_plain_from_deviance = is_too_large(2 * memory["loss"] - 2 * _NEAR, self.rows)
        return bool(memory["gain"] < _NEAR) and not is_plain_from_deviance


def _statistic(residuals: Floats, means: Floats) -> float:
    """Add up the terms of some rows. A mean can vanish, as in a group without events."""
    excess = residuals * (residuals - 1)
    return float((excess / np.maximum(means, np.abs(excess) / _LARGEST_TERM + 1e-300)).sum())
