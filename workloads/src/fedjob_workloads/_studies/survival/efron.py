"""Cox's partial likelihood with Efron's method for ties, split into a part of the rows and a part of the events.

Each event contributes its row's risk, divided by the sum of the risks of all rows that are still followed. Take five
patients with the risks 1, 1, 1, 2 and 3, of whom the last two die on the same day. The first death is compared with all
five, whose sum is 8. It is unknown who died first, so for the second, each of the two counts half: 3 + 5/2. The day
contributes 2 · 3 / (8 · 5.5) (Efron, JASA 72, 1977).

A slot's rows are summed in up to two cells: the tied events (here 5), and the rest (3). A single event needs no cell of
its own. A cell's *hazard* is the number of events that a row with the risk 1 expects there: 1/8 + 1/5.5 for the rest,
and 1/8 + 0.5/5.5 for the tied.

`RowTerms` runs at a site, and gives the sums of the cells. From their totals, `EventTerms` gives the hazards, with
which the rows compute their derivatives. For p columns, the score is ``(weightings, p)`` and the information
``(weightings, p, p)``. A fit has one *weighting* of the slots, all ones; the test of proportional hazards has three.

Rows may have *weights*, which multiply their risks and their events. As in R, each of some tied events then counts with
their mean weight.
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
_LOWEST_PREDICTOR: Final = -LARGEST_PREDICTOR - 40
"""A risk that is exp(40) times below that of any event is lost in the rounding of their sum."""
DERIVATIVES: Final = ("loss", "score", "information")


class RowTerms:
    """A site's rows at some centred linear predictors. ``sets`` tells which rows are at risk in which cell."""

    def __init__(
        self, frame: Frame, design: Design, sets: RiskSets, predictors: Floats, weights: Floats | None = None
    ) -> None:
        self._frame = frame
        self._design = design
        self._sets = sets
        self._predictors = np.clip(predictors, _LOWEST_PREDICTOR, LARGEST_PREDICTOR)
        self._weights = np.ones(len(predictors)) if weights is None else weights
        self._event_weights = self._weights[sets.has_event]
        self.risks = self._weights * np.exp(self._predictors)
        # An event overflows in either direction, but a censored row only upwards: clipping it below changes no sum.
        sizes = np.where(sets.has_event, np.abs(predictors), predictors)
        self.overflows = bool((sizes[sets.is_compared] > LARGEST_PREDICTOR).any())

    def cell_sums(self) -> Floats:
        """Return ``(1 + p, cells)``: the sums of the risks, and then of their products with each column."""
        columns = (Design((column,)).matrix(self._frame)[:, 0] for column in self._design.columns)
        risk_sums = self._sets.by_cell(self.risks)
        column_sums = [self._sets.by_cell(self.risks * x) for x in columns]
        return np.stack([risk_sums, *column_sums])

    def event_weights(self) -> Floats:
        """Return ``(slots,)``: the sums of the weights of the events."""
        slots = len(self._sets.timeline.times)
        return np.asarray(np.bincount(self._sets.event_slots, self._event_weights, minlength=slots), dtype=float)

    def derivatives(self, hazards: Floats, weightings: Floats) -> dict[str, Any]:
        """Return the rows' part of loss, score and information, given ``(cells,)`` and ``(weightings, slots)``."""
        sets = self._sets
        size = len(self._design)
        cell_weightings = weightings[:, sets.timeline.cells]
        expected_events = [self.risks * sets.by_row(hazards * weights) for weights in cell_weightings]
        # The score is each column's sum over the observed events, less that over the expected ones.
        residuals = -np.stack(expected_events)
        residuals[:, sets.has_event] += weightings[:, sets.event_slots] * self._event_weights
        score = np.zeros((len(weightings), size))
        information = np.zeros((len(weightings), size, size))
        for rows, x in self._design.blocks(self._frame):
            score += residuals[:, rows] @ x
            information += np.stack([(x.T * events[rows]) @ x for events in expected_events])
        loss = -(self._event_weights * self._predictors[sets.has_event]).sum()
        return {"loss": loss, "score": score, "information": information}

    def score_residuals(self, hazards: Floats, centres: Memory) -> Floats:
        """Return each row's share of the score as ``(rows, p)``, for robust errors (Lin and Wei, JASA 84, 1989)."""
        sets = self._sets
        # That is (x - mean at risk) at the row's own event, less risk · hazard · (x - mean at risk) in all its cells.
        residuals = self._design.matrix(self._frame)
        residuals *= (self._weights * sets.has_event - self.risks * sets.by_row(hazards))[:, None]
        for column, means, weighted in zip(residuals.T, centres["means"], centres["weighted-means"], strict=True):
            column[:] += self.risks * sets.by_row(weighted)
            column[sets.has_event] -= self._event_weights * means[sets.event_slots]
        return residuals


class EventTerms:
    """The denominators of all events, given `RowTerms.cell_sums` of all rows that are compared."""

    def __init__(self, timeline: Timeline, sums: Floats, event_weights: Floats | None = None) -> None:
        slots = len(timeline.events)
        self._events = timeline.events
        self._event_weights = timeline.events if event_weights is None else event_weights
        self._tied_slots = timeline.cells[slots:]

        # Both are (1 + p, slots), with the risks in row 0. They are divided by each slot's whole risk, so that their
        # squares cannot overflow.
        rest = sums[:, :slots]
        tied = np.zeros((len(sums), slots))
        tied[:, self._tied_slots] = sums[:, slots:]
        self._totals = rest[0] + tied[0]
        rest = rest / self._totals
        tied = tied / self._totals
        rest_risks = rest[0]
        tied_risks = tied[0]
        self._rest_columns = rest[1:]
        self._tied_columns = tied[1:]

        # These have an entry for each event. Three tied ones count their cell with the shares 1, 2/3 and 1/3.
        event_slots = np.repeat(np.arange(slots), self._events)
        remaining_events = np.cumsum(self._events)[event_slots] - np.arange(len(event_slots))
        shares = remaining_events / self._events[event_slots]
        denominators = rest_risks[event_slots] + shares * tied_risks[event_slots]
        mean_weights = (self._event_weights / self._events)[event_slots]
        self._loss = (mean_weights * np.log(denominators)).sum() + self._event_weights @ np.log(self._totals)

        # All derivatives follow from these sums by slot, so no array needs a column for each event.
        numerators = [mean_weights * shares**power for power in range(3)]
        self._inverses = [np.bincount(event_slots, numerator / denominators) for numerator in numerators[:2]]
        """By slot, the sums of 1 / d and share / d over its events' denominators d: for the rest, and for the tied."""
        self._inverse_squares = [np.bincount(event_slots, numerator / denominators**2) for numerator in numerators]
        """Likewise the sums of 1 / d², share / d² and share² / d²."""

    @property
    def hazards(self) -> Floats:
        """For each cell, the events that a row with the risk 1 expects there."""
        return self._by_cell(*self._inverses)

    @property
    def hazard_slopes(self) -> Floats:
        """For each cell, how fast its slot's hazard falls as its risk grows. Without weights, that is the variance."""
        plain, by_share, _ = self._inverse_squares
        return self._by_cell(plain / self._totals, by_share / self._totals)

    def derivatives(self, weightings: Floats) -> dict[str, Any]:
        """Return the events' part of loss and information.

        An event's information is the covariance of the columns among the rows at risk: the mean of their products,
        which `RowTerms` gives, less the product of their means, which is subtracted here.
        """
        rest, tied = self._weighted_means()
        products = [
            (rest * weights) @ self._rest_columns.T + (tied * weights) @ self._tied_columns.T for weights in weightings
        ]
        return {"loss": self._loss, "score": 0.0, "information": -np.stack(products)}

    def centres(self) -> dict[str, Floats]:
        """Return the columns' means among the rows at risk, ``(p, slots)``, and times the hazards, ``(p, cells)``."""
        return {
            "means": self._blend(*self._inverses) / self._event_weights,
            "weighted-means": self._by_cell(*self._weighted_means()),
        }

    def _weighted_means(self) -> tuple[Floats, Floats]:
        """Sum the columns' means at each event, weighted by its part of the hazard of the rest, and of the tied."""
        plain, by_share, by_squared_share = self._inverse_squares
        return self._blend(plain, by_share), self._blend(by_share, by_squared_share)

    def _blend(self, rest_weights: Any, tied_weights: Any) -> Any:
        return rest_weights * self._rest_columns + tied_weights * self._tied_columns

    def _by_cell(self, rest: Any, tied: Any) -> Floats:
        """Arrange two arrays by slot as one by cell, and return from shares to the units of the risks."""
        return np.concatenate([rest / self._totals, (tied / self._totals)[..., self._tied_slots]], axis=-1)
