"""The *screening*: before any other sum, the sites of a project decide together whether an analysis may run.

The rules are the sites' own. The operator only adds up, and sends back the *transcript* of all results so far:

1. `Screening` collects each site's *terms*: its limits, and the digest of the project's history.
2. `Screening` sends the transcript. The sites answer alike: they need a further sum, refuse, or accept.
3. `Counting` adds their masked counts and flags. The total joins the transcript, and step 2 follows again.

All sites sign the transcript in each sum, and its digest in the survey that follows. So none of them sends a figure
unless all have judged the same totals. These statistics are no checks of the survey, since those may be left out.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import reduce
from typing import Any, Final, TypeAlias

from typing_extensions import override

from fedjob_protocol._messages.screening_api import COUNTINGS, AskedCounts, ScreeningStep, ScreeningTerms, Transcript
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._statistics.interface import EXAMPLES, Inquiry, Statistic, StatisticSite
from fedjob_protocol.algorithms import AlgorithmError, Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_protocol.declaration import STUDY

SCREENING_PURPOSES: Final = frozenset({Purpose.SCREENING, *COUNTINGS})

ScreeningState: TypeAlias = Inquiry[Transcript, ScreeningStep]
CountingState: TypeAlias = Inquiry[AskedCounts, Transcript]


def is_screened(project: str | None, privacy: Privacy | None) -> bool:
    """Return whether a job needs a screening: it is in a project, whose sites are enough to mask their sums."""
    return project is not None and secure_aggregation(privacy) is not None


def hides_rows(project: str | None, algorithm: str, privacy: Privacy | None) -> bool:
    """Return whether masks also hide each site's number of rows. Its answers have the weight 1, or 0 without a row."""
    return (project is not None or algorithm == STUDY) and secure_aggregation(privacy) is not None


class Screening(Statistic[Transcript, ScreeningStep]):
    """Asks the sites for their terms, or for the step that follows from a transcript."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.SCREENING
    title = "the screening of the analysis"
    question_type = Transcript
    answer_type = ScreeningStep

    @override
    def is_masked(self, privacy: Privacy | None) -> bool:
        return False

    @override
    def ask(self, state: ScreeningState) -> Mapping[str, Channel]:
        return {self.answer_channel: Each(about="the site's limits, or the verdict that follows from the totals")}

    @override
    def contribute(self, state: ScreeningState, site: StatisticSite) -> Mapping[str, Any]:
        return {self.answer_channel: site.screener.next_step(state.question)}

    @override
    def update(self, state: ScreeningState, totals: Totals) -> ScreeningState:
        steps: list[ScreeningStep] = list(totals[self.answer_channel].values())
        terms = [step.terms for step in steps if step.terms]
        if len(terms) == len(steps):
            return replace(state, result=ScreeningStep(terms=reduce(ScreeningTerms.joined, terms)))
        if any(step != steps[0] for step in steps):
            raise AlgorithmError("the sites judge the analysis differently; let all of them run the same version")
        return replace(state, result=steps[0])


class Counting(Statistic[AskedCounts, Transcript]):
    """Adds up the counts and flags that the sites need next, and appends the totals to the transcript."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    title = "the counting of the analysis's groups"
    question_type = AskedCounts

    @override
    def ask(self, state: CountingState) -> Mapping[str, Channel]:
        return {EXAMPLES: Each(), **dict.fromkeys(map(str, range(state.question.size)), Sum())}

    @override
    def check_disclosure(self, state: CountingState, site: StatisticSite) -> None:
        # Under another purpose, a party would help to unmask a second sum of the same counts.
        is_in_turn = COUNTINGS.index(self.purpose) == len(state.question.transcript.totals)
        if not (state.is_masked and is_in_turn):
            raise DisclosureError("project: counts leave only with secure aggregation, and in their order")

    @override
    def contribute(self, state: CountingState, site: StatisticSite) -> Mapping[str, Any]:
        counts = site.screener.counts(state.question)
        return {EXAMPLES: 1, **{str(position): count for position, count in enumerate(counts)}}

    @override
    def update(self, state: CountingState, totals: Totals) -> CountingState:
        earlier = state.question.transcript
        added = tuple(totals[name] for name in self.layout(state))
        return replace(state, result=Transcript(terms=earlier.terms, totals=(*earlier.totals, added)))


def _counting(own_purpose: Purpose) -> Counting:
    class NumberedCounting(Counting):
        purpose = own_purpose

    return NumberedCounting()


COUNTING_STATISTICS: Final = tuple(map(_counting, COUNTINGS))
