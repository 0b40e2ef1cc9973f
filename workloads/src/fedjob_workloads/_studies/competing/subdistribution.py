"""The risk sets of Fine and Gray (JASA 94, 1999), in which a row *lingers* after its competing event.

It would have been censored some day, so its weight fades with G, the Kaplan-Meier curve of censoring in its stratum.
If G is 0.8 before a death on day 30, and 0.6 before day 90, that row counts 0.6 / 0.8 at a relapse on day 90. The
weight is a factor of the row times one of the *slot*, a stratum and time with events, so sums still take linear time.

G is an estimate. Each censoring moves it, and with it the score: by the *sensitivity* q of the paper's section 4,
divided by the rows then at risk. That adds a term to each row's residual in the robust errors.
"""

from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.survival.causes import CENSORED, COMPETING, EVENT
from fedjob_workloads._studies.survival.exits import Exits
from fedjob_workloads._studies.survival.risk_sets import RiskSets, Timeline, spans, untied
from fedjob_workloads._studies.survival.times import Times


class BreslowTimeline(Timeline):
    """A timeline whose tied events stay with the other rows at risk. That turns Efron's method into Breslow's."""

    __slots__ = ()

    @property
    @override
    def cells(self) -> Any:
        return np.arange(len(self.times))


class SubdistributionSets(RiskSets):
    """A site's rows with their weights in the slots, given the ``exits`` of all rows that are compared."""

    def __init__(self, exits: Exits, strata: Any, times: Times, causes: Any) -> None:
        events = exits.of(EVENT)
        super().__init__(untied(events), strata, times)
        self.timeline = BreslowTimeline(*events)
        self._strata = strata
        self._stops = times.stop
        self._is_censored = causes == CENSORED
        self._censorings = exits.of(CENSORED)
        ends = exits.of(CENSORED, EVENT, COMPETING)
        self._followed = spans(self._censorings, ends.strata, until=ends.times).by_cell(ends.events)
        """The rows of all sites that are at risk at each time of censoring."""

        self._lingers_after = np.where(causes == COMPETING, times.stop, np.inf)
        self._lingering = spans(events, strata, after=self._lingers_after)
        self._row_factors = 1 / self._uncensored_before(strata, times.stop)
        self._slot_factors = self._uncensored_before(events.strata, events.times)
        self.is_compared |= self._lingering.is_compared

    @override
    def by_cell(self, by_row: Floats) -> Floats:
        return super().by_cell(by_row) + self._slot_factors * self._lingering.by_cell(self._row_factors * by_row)

    @override
    def by_row(self, by_cell: Floats) -> Floats:
        return super().by_row(by_cell) + self._row_factors * self._lingering.by_row(self._slot_factors * by_cell)

    def sensitivity(self, x: Floats, risks: Floats, hazards: Floats, weighted_means: Floats) -> Floats:
        """Return the site's part of q, as ``(p, times of censoring)``.

        That is weight · risk · hazard · (x - mean at risk), summed over the competing events before each time and the
        slots from then on. ``x`` is ``(rows, p)``, and ``weighted_means``, the means times the hazards, ``(p, slots)``.
        """
        censorings = self._censorings
        earlier = spans(censorings, self._strata, after=self._lingers_after)
        later = spans(self.timeline, censorings.strata, after=self._just_before(censorings.times))
        weighted_risks = risks * self._row_factors
        earlier_risks = earlier.by_cell(weighted_risks)
        later_hazards = later.by_row(self._slot_factors * hazards)
        sensitivity = np.zeros((x.shape[1], len(censorings.times)))
        for out, column, means in zip(sensitivity, x.T, weighted_means, strict=True):
            out[:] = earlier.by_cell(weighted_risks * column) * later_hazards
            out[:] -= earlier_risks * later.by_row(self._slot_factors * means)
        return sensitivity

    def censoring_residuals(self, sensitivity: Floats) -> Floats:
        """Return ``(rows, p)``: the effect of each row's own censoring on the score, less the expected effect."""
        censorings = self._censorings
        followed = spans(censorings, self._strata, until=self._stops)
        own_slots = censorings.slots_up_to(self._strata, self._stops)[self._is_censored] - 1
        residuals = np.zeros((len(sensitivity), len(self._stops)))
        for out, effects in zip(residuals, sensitivity / self._followed, strict=True):
            out[:] = -followed.by_row(effects * censorings.events / self._followed)
            out[self._is_censored] += effects[own_slots]
        return residuals.T

    def _uncensored_before(self, strata: Any, times: Floats) -> Floats:
        """Return G just before some times."""
        shares = self._censorings.events / self._followed
        logarithms = np.log1p(-np.where(shares < 1, shares, 0))  # no time comes after that of the last rows
        return np.exp(spans(self._censorings, strata, until=self._just_before(times)).by_row(logarithms))

    def _just_before(self, times: Floats) -> Floats:
        return times - 2 * self.timeline.tolerance
