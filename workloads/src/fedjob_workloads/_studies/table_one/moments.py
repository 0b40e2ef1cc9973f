"""Counts, means and standard deviations by group."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.table_one.samples import Samples


@dataclass(frozen=True)
class Moments(Task):
    """Asks what the sites withhold; then for counts and sums; then for the squares about the means.

    If one site withholds a figure, no site sends it. Otherwise a subtraction would isolate that site despite the masks.
    """

    variables: Sequence[Samples]

    def tables(self, memory: Memory) -> list[Floats]:
        """Return for each variable a row per group: the counts of its levels, or count, sum and squared deviations."""
        shapes = self._shapes(memory)
        ends = np.cumsum([rows * width for rows, width in shapes])
        return [part.reshape(shape) for part, shape in zip(np.split(memory["cells"], ends[:-1]), shapes, strict=True)]

    @override
    def ask(self, memory: Memory) -> Mapping[str, Sum]:
        if not memory:
            about = "for each variable of Table 1, whether it has a small cell, and other numbers than 0 and 1"
            return {"flags": Sum((len(self.variables), 3), about=about)}
        size = sum(rows * width for rows, width in self._shapes(memory))
        return {"cells": Sum(size, about="counts, sums and squares of the variables of Table 1, by group")}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if not memory:
            return {"flags": np.array([_flags(each, frame) for each in self.variables], dtype=float)}
        cells, earlier = [np.zeros(0)], self.tables(memory) if "cells" in memory else None
        for at, (samples, (rows, width)) in enumerate(zip(self.variables, self._shapes(memory), strict=True)):
            for group in range(rows):
                values = samples.values(frame, group)
                if samples.levels:
                    cells.append(np.bincount(values.astype(int), minlength=width).astype(np.float64))
                else:
                    mean = earlier[at][group, 1] / max(earlier[at][group, 0], 1) if earlier else values
                    cells.append(np.array([len(values), values.sum(), np.square(values - mean).sum()]))
        return {"cells": np.concatenate(cells)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if not memory:
            overall, by_group, is_measured = totals["flags"].T > 0
            rows = np.where(overall, 0, np.where(by_group, 1, 1 + len(self.variables[0].groups)))
            return {"rows": rows, "is_measured": is_measured} | ({} if rows.any() else {"cells": [], DONE: 1})
        return {**memory, **totals} | ({DONE: 1} if "cells" in memory else {})

    def _shapes(self, memory: Memory) -> list[tuple[int, int]]:
        return [(int(rows), len(each.levels) or 3) for each, rows in zip(self.variables, memory["rows"], strict=True)]


def _flags(samples: Samples, frame: Frame) -> tuple[bool, bool, bool]:
    overall, by_group = samples.withholds(frame)
    return overall, by_group, not (overall or samples.levels or np.isin(samples.values(frame, 0), (0, 1)).all())
