"""The form in which a study declares a sum: its words on the consent screen, its consent, and its listing.

A task asks for ``sent.quartiles.sum(shape, about=…)`` in place of a plain `Sum`. `sent` has the kinds, and a site's
gate, `fedjob_workloads._studies.rounds.gate`, refuses every sum that has none.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import TypeAlias

from fedjob_protocol.algorithms._channels import Shape, Sum
from fedjob_workloads._studies.consent.facts import StudyAtSite

Wording: TypeAlias = Callable[[StudyAtSite], Iterable[str]]


class Need(Enum):
    """The consent without which a site does not send a sum."""

    NOTHING = auto()
    QUANTILES = auto()
    TIMES = auto()
    """``allowEventTimes``, or a ``timeGrid``, whose width the site checks against its rows."""
    SCORE_GROUPS = auto()
    """``allowQuantiles``, with ``allowSmallGroups`` or a project's exception."""
    SITE_ESTIMATES = auto()

    def may_be_met(self, facts: StudyAtSite) -> bool:
        """Return whether a policy gives this consent, or leaves it to a project's exception."""
        consents = facts.consents
        return {
            Need.NOTHING: True,
            Need.QUANTILES: consents.quantiles,
            Need.TIMES: consents.event_times or bool(facts.settings.time_grid),
            Need.SCORE_GROUPS: consents.quantiles,
            Need.SITE_ESTIMATES: consents.site_estimates,
        }[self]


class Listed(Enum):
    """How a project judges the groups over which a sum runs. The first three are lists of ``site/project/lists.py``."""

    REQUIRED = auto()
    OPTIONAL = auto()
    FITTED = auto()
    BY_SITE = auto()
    """No listing has them, so each site's own rules must decide. ``form.by_site_advice`` sends a study that way."""
    BY_EXCEPTION = auto()
    """No rule can judge them, so a person at each site must."""
    WHOLE_COHORT = auto()
    """Its only group is the cohort, whatever the analysis."""
    NOWHERE = auto()
    """It is sent only outside projects."""


@dataclass(frozen=True, kw_only=True)
class StudySum(Sum):
    """A sum with its declaration. It leaves a site only if each of its kinds may."""

    kinds: tuple["SumKind", ...]


@dataclass(frozen=True, eq=False)
class SumKind:
    """Sums that the same lines of the consent screen describe."""

    wording: Wording
    """Yields those lines; none if a model's settings ask for no such sum."""
    needs: Need
    listed: Listed
    declined: str = ""
    """The line of a site that lacks the consent, if it then sends `Task.declined` and the study goes on."""

    def lines(self, facts: StudyAtSite) -> list[str]:
        """Return what the consent screen says of this kind for one model."""
        lines = list(self.wording(facts))
        if self.needs.may_be_met(facts):
            return lines
        return [self.declined] if lines and self.declined else []

    def sum(self, shape: Shape = (), *, about: str) -> StudySum:
        """Declare a sum of this kind."""
        return StudySum(shape, about=about, kinds=(self,))

    def added_to(self, sums: Mapping[str, StudySum]) -> dict[str, StudySum]:
        """Add this kind to the sums of another computation, such as a fit that runs without one site."""
        return {name: self._with_this_kind(each) for name, each in sums.items()}

    def _with_this_kind(self, each: StudySum) -> StudySum:
        is_declared = isinstance(each, StudySum) and each.kinds  # any other sum has to reach the gate as it is
        return replace(each, kinds=(*each.kinds, self)) if is_declared else each


def sum_kind(needs: Need, listed: Listed, declined: str = "") -> Callable[[Wording], SumKind]:
    """Turn the function that words some sums into their kind."""
    return partial(SumKind, needs=needs, listed=listed, declined=declined)


def lines_of(*kinds: SumKind) -> Wording:
    """Return the ``lines`` of an `Output` that consists of some kinds."""
    return lambda facts: [line for kind in kinds for line in kind.lines(facts)]
