"""The quantiles of a column over all sites, by bisection. Sites send only counts of the values up to a threshold."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from fedjob_protocol.algorithms import (
    AlgorithmError,
    Analysis,
    Channel,
    DisclosureError,
    Result,
    Site,
    State,
    Sum,
    Table,
    Text,
    Totals,
)


@dataclass(frozen=True, kw_only=True)
class Quantiles(Analysis):
    """Find the first point of a grid up to which a share of the values lie. The fields are ``strategy.parameters``.

    For values on the grid, this is type 1 of R's ``quantile``, and NumPy's method ``inverted_cdf``.
    """

    column: str
    low: float
    high: float
    step: float = 1.0
    probabilities: Sequence[float] = (0.25, 0.5, 0.75)
    by: str | None = None
    """A category, for the quantiles of each of its levels."""

    def __post_init__(self) -> None:
        if not 0 < self.step <= self.high - self.low:
            raise ValueError("step must be above 0, and at most high - low")
        if not self.probabilities or not all(0 < share < 1 for share in self.probabilities):
            raise ValueError("probabilities must lie between 0 and 1; a minimum or maximum would be one row's value")

    def ask(self, state: State) -> Mapping[str, Channel]:
        """Ask for one count for each group and probability."""
        groups = len(self._groups(state))
        return {
            "values": Sum(groups, about=f"the number of values of {self.column} in each group"),
            "below": Sum((groups, len(self.probabilities)), about="how many of them are at most some thresholds"),
        }

    def check_disclosure(self, state: State, site: Site) -> None:  # noqa: ARG002 - the same in every step
        """Refuse a group so small that fewer than minCell of its patients lie beyond its own outermost quantile."""
        tail = min(min(share, 1 - share) for share in self.probabilities)
        least = math.ceil(round(site.min_cell / tail, 9))
        patients = np.arange(len(site.table)) if site.table.patients is None else site.table.patients
        sizes = [len(np.unique(patients[members])) for members in self._members(site).T]
        if site.min_cell > 1 and any(0 < size < least for size in sizes):
            problem = f"these quantiles need {least} values of {self.column} in each group"
            raise DisclosureError(f"statistics.minCell: {problem}; use fewer groups, or probabilities nearer to 0.5")

    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        """Count the values up to the middle of each bracket."""
        values, members = site.table.numbers(self.column), self._members(site)
        lower, upper = self._brackets(state)
        is_below = values[:, None, None] <= self._point((lower + upper) // 2)
        return {"values": members.sum(axis=0), "below": (is_below & members[:, :, None]).sum(axis=0)}

    def update(self, state: State, totals: Totals) -> State:
        """Keep the half of each bracket that has the quantile."""
        lower, upper = self._brackets(state)
        middle, counts = (lower + upper) // 2, totals["values"]
        is_reached = totals["below"] >= np.outer(counts, self.probabilities)
        lower, upper = np.where(is_reached, lower, middle), np.where(is_reached, middle, upper)
        state = state.with_arrays(lower=lower, upper=upper, counts=counts)
        if (upper - lower > 1).any():
            return state
        if ((upper < 0) | (upper > self._last))[counts > 0].any():
            raise AlgorithmError(f"a quantile of {self.column} is not within {self.low} to {self.high}; widen these")
        return state.complete(f"found the quantiles of {self.column}")

    def report(self, state: State) -> Sequence[Result]:
        """Return a row for each group."""
        counts = state.arrays["counts"]
        quantiles = np.where(counts[:, None] > 0, self._point(state.arrays["upper"]), np.nan)
        rows = [(name, int(counts[at]), *quantiles[at]) for at, name in enumerate(self._groups(state))]
        columns = (self.by or "rows", "n", *(f"{100 * share:g} %" for share in self.probabilities))
        method = f"Quantiles are rounded up to steps of {self.step:g}."
        method += " Rows with a missing value in these columns are left out."
        return [Table(title=f"Quantiles of {self.column}", columns=columns, rows=rows), Text(title="Note", text=method)]

    @property
    def _last(self) -> int:
        return math.ceil((self.high - self.low) / self.step)

    def _point(self, position: Any) -> Any:
        """Return points of the grid, as the numbers that a file with these decimals has."""
        return np.round(self.low + position * self.step, 6 - math.floor(math.log10(self.step)))

    def _brackets(self, state: State) -> tuple[Any, Any]:
        """Return positions on the grid with lower < quantile <= upper. At first they reach beyond both ends."""
        ones = np.ones((len(self._groups(state)), len(self.probabilities)))
        return state.arrays.get("lower", -2 * ones), state.arrays.get("upper", (self._last + 1) * ones)

    def _groups(self, state: State) -> Sequence[str]:
        return state.levels(self.by) if self.by else ("all",)

    def _members(self, site: Site) -> Any:
        """Return for each row and group whether the row is in it, and has a value."""
        has_value = ~np.isnan(site.table.numbers(self.column))[:, None]
        return has_value & (site.table.indicators(self.by) == 1) if self.by else has_value
