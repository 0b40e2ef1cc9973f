"""Read the times and strata of a survival study from a site's frame.

``Surv(start, stop, event)`` gives each row an interval in which it is at risk. With the parameter ``timeGrid``, both
ends are rounded up to multiples of the grid, so that no sum tells an exact time. On a grid of 30, the interval (10, 45]
becomes (30, 60], and (35, 45] becomes empty. All arrays have the shape ``(rows,)``.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame

NEARLY_TIED: Final = 2.0**-26
"""The relative distance up to which two times are tied, as in R's ``aeqSurv``."""
_ROUNDING: Final = 1e-12
"""The relative error of a computed time, such as 3 * 0.1 on a grid."""


class Times(NamedTuple):
    """The intervals of a site's rows. Each row is at risk after its start, up to and including its stop."""

    start: Floats
    """Minus infinity for ``Surv(time, event)``, whose rows are at risk at 0, too."""
    stop: Floats
    has_event: Any

    @property
    def distinct(self) -> Floats:
        """The different starts and stops, in order."""
        return np.unique(np.concatenate([self.start[self.start >= 0], self.stop]))

    def rounded(self, grid: float | None) -> "Times":
        """Round both times up. A row that lies within one step is then never at risk, and loses its event."""
        if grid is None:
            return self
        start = _rounded_up(self.start, grid)
        stop = _rounded_up(self.stop, grid)
        return Times(start, stop, self.has_event & (start < stop))


def exact_times(frame: Frame, events: Any) -> Times:
    """Return the times as the formula computes them."""
    formula = frame.selection.formula
    assert formula.time is not None
    start = frame.numbers(formula.start) if formula.start else np.full(len(frame), -np.inf)
    # No time is negative. But -0.0 must become 0.0, since the sites match event times by their bits.
    stop = np.abs(frame.numbers(formula.time))
    return Times(start, stop, has_event=events > 0)


def tolerance_at(mean_time: float) -> float:
    """Return the distance up to which two times are tied, given the mean of the distinct times."""
    return NEARLY_TIED * max(mean_time, 1.0)


def period_of(times: Floats, cuts: Sequence[float]) -> Any:
    """Return each time's period, from 0. As in R's ``survSplit``, a time at a cut belongs to the earlier one."""
    return np.searchsorted(np.multiply(cuts, 1 + _ROUNDING), times)


def combinations(columns: Iterable[Any], rows: int) -> Any:
    """Return a number from 0 for each row, which is the same for rows that are equal in all columns."""
    codes = np.zeros(rows, dtype=np.int64)
    for column in columns:
        _, column_codes = np.unique(column, return_inverse=True)
        _, codes = np.unique(codes * rows + column_codes, return_inverse=True)
    return codes


def local_strata(frame: Frame) -> Any:
    """Return each row's stratum, as the position of that stratum's first row.

    The codes of categories depend on the file's format. With them, so would the order of sums, and their last bits.
    """
    columns = (frame.values[node.key].data for node in frame.selection.formula.strata if node.columns)
    _, first_rows, codes = np.unique(combinations(columns, len(frame)), return_index=True, return_inverse=True)
    return first_rows[codes]


def steps_of(times: Floats, grid: float) -> Floats:
    """Return the number of each time's step. A step includes its end."""
    with np.errstate(over="ignore"):
        return np.ceil(np.round(times / grid, 8))  # 2.1 / 0.3 is just above 7


def _rounded_up(times: Floats, grid: float) -> Floats:
    with np.errstate(over="ignore"):
        rounded = steps_of(times, grid) * grid
    return np.where(np.isfinite(rounded), rounded, times)
