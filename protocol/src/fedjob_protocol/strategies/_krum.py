"""Krum and Multi-Krum, which select the updates that are nearest to the others.

Blanchard et al., "Machine Learning with Adversaries: Byzantine Tolerant Gradient Descent", NeurIPS 2017. Distances are
in float64; equal scores are ordered by the clients' indices. Updates are not weighted by examples, since a malicious
client can claim any number of them. With ``flowerArithmetic``, Multi-Krum weights them and may select all, as the
library Flower does.

The aggregator calls `select` once in a round, and then `combine` for each slice of the selected updates, with an array
of shape (updates, elements). A *byzantine* client may send anything.
"""

from collections.abc import Sequence
from typing import Annotated

import numpy as np
from pydantic import Field
from typing_extensions import override

from fedjob_protocol.aggregator_api import Verdict
from fedjob_protocol.declaration import MAX_COMPARED, ComparingParameters, FlowerArithmetic, built_in
from fedjob_protocol.strategies.strategy import Finding, Floats, RobustStrategy, Selection, Updates, Values
from fedjob_protocol.wire import Whole


@built_in("Krum", ComparingParameters)
class Krum(ComparingParameters, RobustStrategy):
    """Take the one update that is nearest to the others: Blanchard et al., NeurIPS 2017, the definition of Krum.

    An update's score is the sum of its squared distances to the n - f - 2 nearest of the n updates; n >= 2f + 3, with f
    = `byzantine`.
    """

    def averaged(self, count: int) -> int:  # noqa: ARG002 - for `MultiKrum`
        """Return how many of ``count`` updates are averaged."""
        return 1

    @override
    def select(self, updates: Updates) -> Selection:
        scores = krum_scores(updates.squared_distances, self.byzantine)
        order = [int(position) for position in np.argsort(scores, kind="stable")]
        num_kept = self.averaged(len(updates.clients))
        kept = sorted(order[:num_kept])
        rejected = order[num_kept:]
        limit = float(scores[kept].max())
        findings = {
            position: Finding(verdict=Verdict.REJECTED, evidence={"score": float(scores[position]), "limit": limit})
            for position in rejected
        }
        return Selection(kept=tuple(kept), findings=findings)

    @override
    def combine(self, values: Values) -> Floats:
        mean: Floats = values.mean(axis=0, dtype=np.float64)
        return mean


class MultiKrumParameters(ComparingParameters):
    """``strategy.parameters`` of MultiKrum."""

    most: Annotated[int, Whole(1, MAX_COMPARED)] | None = Field(default=None, alias="select")
    """Number of updates to average (MultiKrum)."""
    flower_arithmetic: FlowerArithmetic = False


@built_in("MultiKrum", MultiKrumParameters)
class MultiKrum(MultiKrumParameters, Krum):
    """Take the mean of the m updates with the best scores: Blanchard et al., NeurIPS 2017, "Multi-Krum".

    m = `select`, or n - f if it is not given; never more than n - f.
    """

    @override
    def averaged(self, count: int) -> int:
        honest = count - self.byzantine
        if self.most is None:
            return honest
        limit = count if self.flower_arithmetic else honest
        return min(self.most, limit)

    @override
    def combine_weighted(self, values: Values, examples: Sequence[int]) -> Floats:
        if not self.flower_arithmetic or not any(examples):
            return self.combine(values)
        mean: Floats = np.average(values, axis=0, weights=np.array(examples, np.float64))
        return mean


def krum_scores(squared_distances: Floats, byzantine: int) -> Floats:
    """Return the score of each of n updates, from the (n, n) matrix of their squared distances. Lower is better.

    With the updates 0, 1, 2, 3 and 50, and one byzantine client, the 5 - 1 - 2 = 2 nearest others count. The scores are
    5, 2, 2, 5 and 47² + 48², so Krum takes the update 1.
    """
    count = squared_distances.shape[0]
    others = squared_distances.copy()
    np.fill_diagonal(others, np.inf)  # an update is not its own neighbour
    num_neighbours = count - byzantine - 2
    nearest = np.sort(others, axis=1)[:, :num_neighbours]
    scores: Floats = nearest.sum(axis=1)
    return scores
