"""The exchange of counts between the sites, and the verdict in which it ends.

Every site runs the same generator, a `Dialogue`. It yields its own counts, and receives their totals by secure
aggregation. The next question and the verdict depend only on these totals, so all sites take the same branches.
"""

from collections.abc import Generator, Hashable, Mapping
from dataclasses import dataclass
from typing import TypeAlias, TypeVar

from fedjob_workloads._tables.pooled.ledger import Ledger

_Result = TypeVar("_Result")
Dialogue: TypeAlias = Generator[list[int], list[int], _Result]
Counts: TypeAlias = dict[Hashable, int]
"""Counts and flags, by the question that each answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The sites' common decision on an analysis."""

    ledger: Ledger
    """The ledger that has to be stored before any sum leaves. A refusal leaves it unchanged."""
    refusal: str | None = None
    """The message for the researcher, with cause and remedy. It names no count and no site."""
    is_pooled: bool = True
    """False if each site has judged the analysis on its own patients."""
    withheld: tuple[str, ...] = ()
    """The names of the optional figures that no site may send."""
    is_paused: bool = False
    """True if the cause of the refusal is a change of the cohort, and not this analysis."""
    last_epoch: int | None = None
    """Set if the analysis is accepted only without the rows that were added after this epoch."""


class RuleError(Exception):
    """A refusal, which all sites raise at the same step.

    With ``allows_retry_by_site``, the analysis is still accepted if it passes at each site alone; see `by_site`.
    """

    def __init__(self, message: str, *, allows_retry_by_site: bool = False) -> None:
        super().__init__(message)
        self.allows_retry_by_site = allows_retry_by_site


def add_up(counts: Mapping[Hashable, int]) -> Dialogue[Counts]:
    """Return the total of each count over all sites. Without any count, nothing is sent."""
    if not counts:
        return {}
    totals = yield [int(count) for count in counts.values()]
    return dict(zip(counts, totals, strict=True))
