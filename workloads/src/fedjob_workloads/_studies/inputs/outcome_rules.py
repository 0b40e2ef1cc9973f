"""Decide whether an outcome is missing more often in one arm or at one site, and whether a site lacks a cause.

A *cause* is the event, the competing event, or neither. Each site sends rounded counts of its patients and gaps in each
arm, which are compared in total. For the comparison of sites it sends only *flags*, such as "the competing event is
surely in more than 10 % of my patients". Another site's "I have none, although 10 % would show" then makes a finding.
So one exchange is enough, also under secure aggregation.

A site also flags each common value that counts as neither cause: it has it *beside* a cause, or *instead* of it. A
value that sites only have instead of the event may be their word for it.

An entry's name begins with the position of its outcome in the question, as in ``0/competing/lacks/0.1``.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final, NamedTuple

from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.schemas.outcomes import MANY_GAPS, AskedOutcome
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.survey.rules import BEYOND_CHANCE, binomial_deviance, differ_beyond_chance

CAUSES: Final = ("event", "competing", "neither")
SHARES: Final = (0.02, 0.05, 0.1, 0.2, 0.4)
"""The shares of a cause at which sites are compared."""
GAP_DIFFERENCE: Final = 0.1
"""The difference between the arms' shares of gaps from which they can bias a comparison."""


class Tally(NamedTuple):
    """Some patients, and those of them who have a gap or a cause. Both numbers are rounded down."""

    patients: int
    having: int
    slack: int
    """The number of patients that rounding takes from each count, on average."""


def arm_variables(selection: Selection) -> tuple[Node, ...]:
    """Return the treatment, or the variables that may be one if the study names none."""
    named = distinct([selection.by, selection.treatment])
    return named or distinct(term[0] for term in selection.formula.terms if len(term) == 1)


def count_names(position: int, outcome: AskedOutcome) -> list[str]:
    """Return the entries with the `Tally` of each arm."""
    return [f"{position}/{arm}/{field}" for arm in range(len(outcome.arms)) for field in Tally._fields]


def flag_names(position: int, outcome: AskedOutcome) -> list[str]:
    """Return the entries with flags."""
    of_arms = [f"{arm}/uneven" for arm in range(len(outcome.arms))]
    of_causes = [f"{cause}/{flag}/{share}" for cause in CAUSES for flag in ("has", "lacks") for share in SHARES]
    of_values = map("/".join, product(CAUSES[:2], ("beside", "instead"), map(str, range(len(outcome.values)))))
    return [f"{position}/{name}" for name in ("missing", *of_arms, *of_causes, *of_values)]


def pooled_arms(position: int, outcome: AskedOutcome, totals: Mapping[str, int]) -> list[Tally]:
    """Read the totals of `count_names`."""
    arms = range(len(outcome.arms))
    return [Tally(*(totals.get(f"{position}/{arm}/{field}", 0) for field in Tally._fields)) for arm in arms]


def uneven_arms(outcome: AskedOutcome, tallies: Sequence[Tally]) -> Iterator[int]:
    """Yield the positions of the arms with many more gaps than the other levels of their variable."""
    for position, (arm, tally) in enumerate(zip(outcome.arms, tallies, strict=True)):
        others = [
            each
            for other, each in zip(outcome.arms, tallies, strict=True)
            if other.variable == arm.variable and other != arm
        ]
        if others and _has_more(tally, Tally(*map(sum, zip(*others, strict=True)))):
            yield position


def _has_more(high: Tally, low: Tally) -> bool:
    """Compare two shares by size and by the G-test. The slack counts against a difference, so rounding makes none."""
    high_patients = high.patients + high.slack
    low_having = low.having + low.slack
    if not MIN_CELL <= high.having <= high_patients or not 0 <= low_having < low.patients:
        return False
    if high.having / high_patients - low_having / low.patients < GAP_DIFFERENCE:
        return False
    return differ_beyond_chance((high.having, high_patients), (low_having, low.patients))


def has_many_gaps(gaps: Tally) -> bool:
    """Return whether a site surely lacks more than `MANY_GAPS` of its outcomes."""
    return _is_above(gaps, MANY_GAPS, errors=BEYOND_CHANCE)


def cause_flags(cause: Tally, min_cell: int) -> Iterator[str]:
    """Yield the flags of a site for one cause. One with fewer patients than ``min_cell`` is taken to have the most."""
    hidden = min_cell - 1
    for share in SHARES:
        if _is_above(cause, share, errors=2):
            yield f"has/{share}"
        is_far_below = not cause.having and 2 * hidden < share * cause.patients
        if is_far_below and binomial_deviance(hidden, cause.patients, share) > BEYOND_CHANCE**2:
            yield f"lacks/{share}"


def _is_above(tally: Tally, share: float, errors: float) -> bool:
    patients = tally.patients + tally.slack
    is_larger = tally.having >= max(MIN_CELL, share * patients)
    return is_larger and binomial_deviance(tally.having, patients, share) > errors**2
