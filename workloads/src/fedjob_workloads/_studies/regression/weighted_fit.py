"""A weighted fit whose robust errors allow for the estimation of its weights.

A row moves the p coefficients in two ways: by its own weighted *score* u, and by its *influence* f on the q
coefficients from which all weights follow. The ``(q, p)`` *sensitivity* D is the derivative of the total score with
respect to these. So the sandwich takes ``u + f @ D`` in place of u. That is the M-estimator of both models together
(Stefanski and Boos, The American Statistician 56, 2002), and costs one more round, for D.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import BLOCK_ROWS
from fedjob_workloads._studies.regression.fit import NewtonFit, has_converged
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import Memory

_SENSITIVITY: Final = "sensitivity"


@dataclass(frozen=True, kw_only=True)
class WeightedFit(NewtonFit):
    """Newton's steps for a likelihood of independent rows that has these weights, then D, then the sandwich."""

    weights: RowWeights
    is_robust: bool = True

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if not _needs_sensitivity(memory):
            return super().ask(memory)
        about = "one sum for each coefficient of the weights with each coefficient of the model"
        return {_SENSITIVITY: sent.weighted_errors.sum(self._shape, about=about)}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not _needs_sensitivity(memory):
            return super().contribute(memory, frame)
        sensitivity = np.zeros(self._shape)
        for rows, scores in super()._scores(memory, frame):
            sensitivity += self.weights.gradients(frame, rows).T @ scores
        return {_SENSITIVITY: sensitivity}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if not _needs_sensitivity(memory):
            return super().update(memory, totals)
        return {**memory, **totals}

    @override
    def _scores(self, memory: Memory, frame: Frame) -> Iterator[tuple[slice, Floats]]:
        own_blocks = (scores for _, scores in super()._scores(memory, frame))
        for begin in range(0, len(frame), BLOCK_ROWS):
            rows = slice(begin, begin + BLOCK_ROWS)
            own = next(own_blocks, 0.0)  # a stratum without events has no scores, but has moved the weights
            yield rows, own + self.weights.influences(frame, rows) @ memory[_SENSITIVITY]

    @property
    def _shape(self) -> tuple[int, int]:
        return self.weights.coefficient_count, len(self.likelihood.names)


def _needs_sensitivity(memory: Memory) -> bool:
    return has_converged(memory) and _SENSITIVITY not in memory
