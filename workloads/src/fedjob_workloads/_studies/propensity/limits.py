"""Decide whether weighted sums may leave a site, since a sum with one large weight is nearly one patient's row.

The server chooses the coefficients from which the weights follow. So a site judges the weights themselves, by their
*effective size*, (Σw)² / Σw². Ten equal weights have the size 10. If one of them grows ninefold, it is 3.6. Each arm
needs the size ``min_cell``, with all rows of a patient as one weight. Two further sums could show a patient:

- The unweighted sums can be subtracted, which leaves the weights w - 1. These must pass too.
- Robust errors sum squares of weights, of which no patient may have more than `MAX_SHARE_OF_SQUARES`.

The frame's ``consent`` has the permissions of the site's policy.
"""

from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.propensity.estimands import WeightedRows
from fedjob_workloads._studies.survival.times import combinations, exact_times, local_strata

MAX_SHARE_OF_SQUARES: Final = 0.9
_ROUNDING: Final = 1e-9
"""Five equal weights must count as five."""


def has_small_arm(frame: Frame, rows: WeightedRows) -> bool:
    """Return whether a few patients carry the weight of an arm. An arm without any row shows nobody."""
    if frame.consent.clearance and frame.consent.clearance.is_exception:  # a person has allowed small groups
        return False
    return _has_small_group(frame, rows.weights, rows.is_treated.astype(np.int64), frame.consent.min_cell)


def has_small_step(frame: Frame, rows: WeightedRows, outcome: Outcome) -> bool:
    """Return whether sums by time would show a few patients, without the site's consent to that.

    The sums at two neighbouring times differ by the weights of those who have left, with an event or without one.
    """
    selection = frame.selection
    grid = selection.parameters.time_grid
    if selection.formula.time is None or frame.consent.event_times:
        return False
    if grid is None:
        return True
    times = exact_times(frame, outcome.values(frame)).rounded(grid)
    columns = [times.stop, times.has_event, rows.is_treated, local_strata(frame)]
    if selection.by:
        columns.append(frame.values[selection.by.key].data)
    least = max(frame.consent.min_cell, 2)  # a site that allows small groups has not thereby allowed single events
    return _has_small_group(frame, rows.weights, combinations(columns, len(frame)), least)


def _has_small_group(frame: Frame, weights: Floats, groups: Any, least: int) -> bool:
    if least == 1:  # the site allows small groups
        return False
    return any(is_concentrated(sizes, groups, frame.patients, least) for sizes in (weights, np.abs(weights - 1)))


def is_concentrated(weights: Floats, groups: Any, patients: Any, least: int) -> bool:
    """Return whether the weights of some group rest on too few patients. ``groups`` numbers each row's group from 0."""
    if not np.isfinite(weights).all():
        return True
    if patients is not None:
        pairs = combinations([groups, patients], len(weights))
        _, first_rows = np.unique(pairs, return_index=True)
        weights = np.asarray(np.bincount(pairs, weights), dtype=float)
        groups = groups[first_rows]
    totals = np.bincount(groups, weights)
    squares = np.bincount(groups, weights**2)
    is_small = totals**2 < (least - _ROUNDING) * squares
    is_dominant = weights**2 > MAX_SHARE_OF_SQUARES * squares[groups]
    return bool(is_small.any() or is_dominant.any())
