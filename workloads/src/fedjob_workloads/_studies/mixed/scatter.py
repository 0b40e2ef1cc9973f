"""Check, in one round before a model with ``(1 | .site)`` is fitted, that the rows can tell the sites' variance.

The *scatter* of a site is the sum of the products of its rows' deviations from their mean. For the values 1 and 3 it is
2, the part *within* the site. The part *between* sites is the rows times the squared mean, 8, and both add up to the
plain squares, 10. For p columns and the outcome, each part has the shape ``(p + 1, p + 1)``. The rank that is lost
within sites counts the columns that only tell sites apart. If they are as many as the sites, no variance is left.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.rounds.task import DONE, Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._tables.newton.steps import ALIASED, basis_of

SCATTER: Final = "scatter"


def mean_and_scatter(blocks: Iterable[Floats]) -> tuple[Floats, Floats]:
    """Return the mean row and the products of the deviations from it, in one pass that loses no digits."""
    rows = 0
    # The first block broadcasts these to their full shapes.
    mean = np.zeros(1)
    scatter = np.zeros((1, 1))
    for block in blocks:
        centre = block[0] + (block - block[0]).mean(axis=0)  # exact for a constant column
        deviations = block - centre
        shift = centre - mean
        share = len(block) / (rows + len(block))
        # Merging two groups adds their scatters, and a part for the distance between their means.
        scatter = scatter + deviations.T @ deviations + rows * share * np.outer(shift, shift)
        rows = rows + len(block)
        mean = mean + share * shift
    return mean, scatter


def response(frame: Frame, design: Design, outcome: Outcome) -> Floats:
    """Return the outcome; for a linear model, less its offset."""
    return outcome.values(frame) - (design.offset(frame) if outcome.family.is_linear else 0.0)


@dataclass(frozen=True)
class Scatter(Task):
    """The task that makes this check. If it passes, the memory says whether each column ``varies`` within sites."""

    view: View

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        size = len(self.view.design) + 1  # with the outcome last
        shape = (size, size)
        return {
            "within": sent.random_intercept.sum(
                shape, about="the products of the columns and the outcome around their means"
            ),
            "between": sent.random_intercept.sum(shape, about="the products of these means, times the rows"),
        }

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        design = self.view.design
        y = response(frame, design, self.view.outcome)
        mean, scatter = mean_and_scatter(np.column_stack([x, y[rows]]) for rows, x in design.blocks(frame))
        return {"within": scatter, "between": len(frame) * np.outer(mean, mean)}

    @override
    def update(self, memory: Memory, totals: Memory) -> Memory:
        view = self.view
        within = totals["within"]
        outcome_scatter = within[-1, -1]
        if outcome_scatter == 0:
            problem = f"the outcome {view.outcome.variable.text} does not vary within any site"
            raise AlgorithmError(f"{problem}, so (1 | .site) would explain all of it; check the outcome")
        products = within + totals["between"]
        rank = _rank_of_columns(products, view.rows)
        rank_within = _rank_of_columns(within, view.rows)
        if rank - rank_within >= view.site_count:
            problem = "the other terms tell all sites apart, so (1 | .site) has no variance to estimate"
            raise AlgorithmError(f"{problem}; remove it, or terms that are constant at each site, such as .site")
        if view.rows <= rank_within + view.site_count:
            raise AlgorithmError("(1 | .site) needs more rows than sites and coefficients together; use fewer terms")
        column_scatters = np.diagonal(within)[:-1]
        rounding = ALIASED * view.rows
        return {DONE: 1, "varies": column_scatters > rounding}


def _rank_of_columns(products: Floats, rows: int) -> int:
    without_outcome = products[:-1, :-1]
    return int(basis_of(without_outcome, rows).directions.shape[1])
