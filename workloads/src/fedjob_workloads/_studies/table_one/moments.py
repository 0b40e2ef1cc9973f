"""Pool the counts, means and standard deviations of Table 1 in three rounds.

1. Each site flags the variables in which it has too few patients, overall or in some group. If one site withholds a
   figure, no site sends it. Otherwise a subtraction would isolate that site despite the masks.
2. The sites send counts and sums. With the values 1 and 3 at one site and 8 at another, the mean is 12 / 3 = 4.
3. They send the same with the squared deviations from that mean, 10 and 16. Plain squares would lose digits.

Each variable has a *table* with a row for each group, where group 0 has all rows. The memory's ``rows`` says how many
of these each table has: none, only group 0, or all. Its ``cells`` are the entries of all tables in one flat array.

A `Samples` is one variable in all groups. A variable is *measured* if it has other numbers than 0 and 1.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.table_one.quantiles import project_allows
from fedjob_workloads._studies.table_one.samples import Samples


@dataclass(frozen=True)
class Moments(Task):
    """The task that pools the table of each variable."""

    variables: Sequence[Samples]
    checks_tails: bool = False
    """Also ask whether a site has too few values to keep its extreme ones out of the search for quartiles."""

    def tables(self, memory: Memory) -> list[Floats]:
        """Return for each variable a row per group: the counts of its levels, or count, sum and squared deviations."""
        shapes = self._shapes(memory)
        ends = np.cumsum([rows * width for rows, width in shapes])
        return [part.reshape(shape) for part, shape in zip(np.split(memory["cells"], ends[:-1]), shapes, strict=True)]

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        if _is_round_of_flags(memory):
            about = "for each variable of Table 1, whether it has a small cell, and other numbers than 0 and 1"
            sums = {"flags": sent.table_one.sum((len(self.variables), 3), about=about)}
            if self.checks_tails:
                sums["short"] = sent.table_one.sum(
                    len(self.variables), about="whether each has too few values for quartiles"
                )
            return sums
        size = sum(rows * width for rows, width in self._shapes(memory))
        return {
            "cells": sent.table_one.sum(size, about="counts, sums and squares of the variables of Table 1, by group")
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        if _is_round_of_flags(memory):
            flags = {"flags": np.array([_flags(samples, frame) for samples in self.variables], dtype=float)}
            if self.checks_tails:
                flags["short"] = np.array([not project_allows(samples, frame) for samples in self.variables], float)
            return flags
        pooled_tables = self.tables(memory) if _has_means(memory) else None
        cells = [np.zeros(0)]
        for position, samples in enumerate(self.variables):
            for group in range(int(memory["rows"][position])):
                pooled_row = pooled_tables[position][group] if pooled_tables else None
                cells.append(_table_row(samples, samples.values(frame, group), pooled_row))
        return {"cells": np.concatenate(cells)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        if _is_round_of_flags(memory):
            tails = {"short": totals["short"] > 0} if self.checks_tails else {}
            return {**self._after_flags(totals["flags"]), **tails}
        if not _has_means(memory):
            return {**memory, **totals}
        return {**memory, **totals, DONE: 1}

    def _after_flags(self, flags: Floats) -> Memory:
        withheld_overall, withheld_by_group, is_measured = flags.T > 0
        groups = len(self.variables[0].groups)  # the same for all variables
        rows = np.where(withheld_by_group, 1, 1 + groups)
        rows = np.where(withheld_overall, 0, rows)
        memory = {"rows": rows, "is_measured": is_measured}
        if not rows.any():
            return {**memory, "cells": [], DONE: 1}
        return memory

    def _shapes(self, memory: Memory) -> list[tuple[int, int]]:
        # A category has a count for each level. A number has its count, sum and squared deviations.
        widths = [len(samples.levels) or 3 for samples in self.variables]
        return [(int(rows), width) for rows, width in zip(memory["rows"], widths, strict=True)]


def _is_round_of_flags(memory: Memory) -> bool:
    return not memory


def _has_means(memory: Memory) -> bool:
    """Return whether the second round has pooled the counts and sums."""
    return "cells" in memory


def _table_row(samples: Samples, values: Floats, pooled_row: Floats | None) -> Floats:
    """Return a site's part of one row, given that row's total from the last round if there is one."""
    if samples.levels:
        return np.bincount(values.astype(int), minlength=len(samples.levels)).astype(np.float64)
    squares = 0.0
    if pooled_row is not None:
        count, total, _ = pooled_row
        mean = total / max(count, 1)
        squares = np.square(values - mean).sum()
    return np.array([len(values), values.sum(), squares])


def _flags(samples: Samples, frame: Frame) -> tuple[bool, bool, bool]:
    """Return whether a site withholds a variable overall, and by group, and has other numbers in it than 0 and 1."""
    overall, by_group = samples.withholds(frame)
    if overall or samples.levels:
        return overall, by_group, False
    values = samples.values(frame, group=0)
    if frame.consent.clearance and samples.variable.kind == "Column":
        # A flag about the analysed rows could describe a single patient, so it is about the project's whole sample.
        values = evaluate(samples.variable, frame.columns).numbers(samples.variable)
        values = values[np.isfinite(values)]
    is_binary = np.isin(values, (0, 1)).all()
    return overall, by_group, not is_binary
