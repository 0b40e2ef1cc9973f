"""The partial likelihood, split into sums over rows and sums over events.

Ties: Efron, "The Efficiency of Cox's Likelihood Function for Censored Data", JASA 72, 1977. Score and information have
a first axis for several weightings of the slots, since the test of proportional hazards weights them by time.
"""

from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline

LARGEST_PREDICTOR: Final = 300.0
"""Keeps risks, their inverses and their sums within float64."""
DERIVATIVES: Final = ("loss", "score", "information")


class RowTerms:
    """A site's rows at some linear predictors, which are centred."""

    def __init__(self, frame: Frame, design: Design, sets: RiskSets, predictors: Floats) -> None:
        self._frame, self._design, self._sets = frame, design, sets
        self._predictors = np.clip(predictors, -LARGEST_PREDICTOR - 40, LARGEST_PREDICTOR)
        self._risks = np.exp(self._predictors)
        # A censored row may be lower: beside any event, it has no weight either way.
        sizes = np.where(sets.has_event, np.abs(predictors), predictors)
        self.overflows = bool((sizes[sets.is_compared] > LARGEST_PREDICTOR).any())

    def cell_sums(self) -> Floats:
        """Return for each cell the sum of the risks, and then of their products with each column."""
        columns = (Design((column,)).matrix(self._frame)[:, 0] for column in self._design.columns)
        return np.stack([self._sets.by_cell(self._risks), *(self._sets.by_cell(self._risks * x) for x in columns)])

    def derivatives(self, hazards: Floats, weightings: Floats) -> dict[str, Any]:
        """Return the rows' part of `DERIVATIVES`."""
        sets, size = self._sets, len(self._design)
        expected = [self._risks * sets.by_row(hazards * weights) for weights in weightings[:, sets.timeline.cells]]
        residuals = -np.stack(expected)
        residuals[:, sets.has_event] += weightings[:, sets.event_slots]
        score, information = np.zeros((len(weightings), size)), np.zeros((len(weightings), size, size))
        for rows, x in self._design.blocks(self._frame):
            score += residuals[:, rows] @ x
            information += np.stack([(x.T * each[rows]) @ x for each in expected])
        return {"loss": -self._predictors[sets.has_event].sum(), "score": score, "information": information}

    def score_residuals(self, hazards: Floats, centres: Memory) -> Floats:
        """Return each row's share of the score (Lin and Wei, JASA 84, 1989)."""
        sets, residuals = self._sets, self._design.matrix(self._frame)
        residuals *= (sets.has_event - self._risks * sets.by_row(hazards))[:, None]
        for column, means, weighted in zip(residuals.T, centres["means"], centres["weighted-means"], strict=True):
            column[:] += self._risks * sets.by_row(weighted)
            column[sets.has_event] -= means[sets.event_slots]
        return residuals


class EventTerms:
    """The events, given `RowTerms.cell_sums` of all rows that are compared.

    The j-th of d tied events sees the first cell of its slot, and the share j / d of the second.
    """

    def __init__(self, timeline: Timeline, sums: Floats) -> None:
        self._events, count = timeline.events, len(timeline.events)
        self._tied = timeline.cells[count:]
        first, second = sums[:, :count], np.zeros((len(sums), count))
        second[:, self._tied] = sums[:, count:]
        self._totals = first[0] + second[0]
        first, second = first / self._totals, second / self._totals
        self._first, self._second = first[1:], second[1:]
        slots = np.repeat(np.arange(count), self._events)
        shares = (np.cumsum(self._events)[slots] - np.arange(len(slots))) / self._events[slots]
        seen = first[0, slots] + shares * second[0, slots]
        self._loss = np.log(seen).sum() + self._events @ np.log(self._totals)
        self._linear = [np.bincount(slots, shares**power / seen) for power in range(2)]
        self._square = [np.bincount(slots, shares**power / seen**2) for power in range(3)]

    @property
    def hazards(self) -> Floats:
        """For each cell, the events that a row with the risk 1 expects there."""
        return self._by_cell(*self._linear)

    def derivatives(self, weightings: Floats) -> dict[str, Any]:
        """Return the events' part of `DERIVATIVES`."""
        first, second = self._mixed(*self._square[:2]), self._mixed(*self._square[1:])
        products = [(first * weights) @ self._first.T + (second * weights) @ self._second.T for weights in weightings]
        return {"loss": self._loss, "score": 0.0, "information": -np.stack(products)}

    def centres(self) -> dict[str, Floats]:
        """Return the columns' means among the rows at risk: by slot, and times the hazard by cell."""
        return {
            "means": self._mixed(*self._linear) / self._events,
            "weighted-means": self._by_cell(self._mixed(*self._square[:2]), self._mixed(*self._square[1:])),
        }

    def _mixed(self, first: Any, second: Any) -> Any:
        return first * self._first + second * self._second

    def _by_cell(self, first: Any, second: Any) -> Floats:
        return np.concatenate([first / self._totals, (second / self._totals)[..., self._tied]], axis=-1)
