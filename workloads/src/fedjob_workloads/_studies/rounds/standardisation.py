"""Find the mean and the standard deviation of each column of a study's model, in one round before any fit.

Fits then use ``(x - centre) / scale``, since products of uncentred columns would lose digits. For the ages 40 and 60,
the sites' sums are 100 and, of the squares, 5200. So the centre is 50, and the scale is the root of 2600 - 2500, or 10.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task


@dataclass(frozen=True)
class Standardisation(Task):
    """The task that leaves ``centre`` and ``scale`` in its memory, each of the shape ``(columns,)``."""

    design: Design
    """The columns before their standardisation."""
    rows: int
    """The number of analysed rows of all sites."""
    centres: bool
    """True if the model has an intercept or a baseline. Without one, subtracting the means would change the fit."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        return {
            "moments": sent.before_fit.sum(
                (2, len(self.design)), about="the sum of each column of the model, and of its squares"
            )
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        by_block = (np.stack([x.sum(axis=0), (x * x).sum(axis=0)]) for _, x in self.design.blocks(frame))
        return {"moments": sum(by_block)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        mean, mean_square = totals["moments"] / self.rows
        # The intercept, the only column without factors, must stay 1.
        is_centred = [self.centres and bool(column.factors) for column in self.design.columns]
        centre = mean * is_centred
        variance = mean_square - centre**2
        # A constant column leaves only rounding errors, which must not be magnified.
        variance = np.where(variance > 1e-14 * mean_square, variance, mean_square)
        scale = np.sqrt(np.where(variance > 0, variance, 1.0))
        return {DONE: 1, "centre": centre, "scale": scale}

    def standardised(self, memory: Memory) -> Design:
        """Return the design with the centres and scales from the finished task's memory."""
        figures = zip(self.design.columns, memory["centre"].tolist(), memory["scale"].tolist(), strict=True)
        columns = tuple(Column(column.factors, centre, scale) for column, centre, scale in figures)
        return replace(self.design, columns=columns)
