"""The form in which the pooled rules talk to the other sites, and their result.

Every site runs the same generator. It yields its own counts, and is sent the totals of all sites, which the client adds
under masks. Which counts are asked, and the verdict, follow from the totals alone. So all sites stay in step.
"""

from collections.abc import Generator, Hashable, Mapping
from dataclasses import dataclass
from typing import TypeAlias, TypeVar

from fedjob_client._tables.pooled.ledger import Ledger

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
    """The cause and a way on. It names no count and no site."""
    is_pooled: bool = True
    withheld: tuple[str, ...] = ()
    """The names of the optional figures that no site may send."""
    withholds_new: bool = False
    """True if one of them has failed for the first time, which tells the researcher as much as a refusal."""
    is_paused: bool = False
    """True if the cause of the refusal is a change of the cohort, and not this analysis."""
    last_epoch: int | None = None
    """Set if the analysis is accepted only without the rows that were added after this epoch."""


class RuleError(Exception):
    """A rule has failed, at all sites alike. The message is the refusal."""

    def __init__(self, message: str, *, may_pass_by_site: bool = False) -> None:
        super().__init__(message)
        self.may_pass_by_site = may_pass_by_site


def add_up(counts: Mapping[Hashable, int]) -> Dialogue[Counts]:
    """Return the total of each count over all sites. Without any count, nothing is sent."""
    if not counts:
        return {}
    totals = yield [int(count) for count in counts.values()]
    return dict(zip(counts, totals, strict=True))
