"""The exchange that compares a study's outcomes, and the rows that lack them, between arms and between sites.

The survey sees only complete rows, and round 1 counts the missing values of all arms together. So neither shows an arm
that has lost its outcomes, or a site that records no deaths. This exchange follows the survey, and refuses the latter.
`outcome_rules` names its entries. Reports print its warnings, so they state no count.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeAlias

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.sums import is_blinded
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import BLINDED, EXAMPLES, Findings, Inquiry, StatisticSite, SurveyCheck
from fedjob_protocol._tables.preparation import OTHER, Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_workloads._studies.inputs import outcome_rules as rules
from fedjob_workloads._studies.schemas.outcomes import (
    MANY_GAPS,
    MAX_ARMS,
    Arm,
    AskedOutcome,
    AskedOutcomes,
    OutcomeCounts,
)
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.survey.statistic import distinct_names
from fedjob_workloads._tables.survey.warnings import CONFIRM, RECODE, SOME_SITE

_LEFT_OUT: Final = "these rows are left out, which can bias the estimates"
OutcomeState: TypeAlias = Inquiry[AskedOutcomes, Findings]


@dataclass(frozen=True, kw_only=True)
class OutcomeComparison(SurveyCheck[AskedOutcomes]):
    """Adds the sites' rounded counts and flags, and words the findings."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.OUTCOME_COMPARISON
    title = "the comparison of the study's outcomes"
    omission = "missing outcomes are not compared between arms or sites"
    question_type = AskedOutcomes
    answer_type = OutcomeCounts
    max_clients = 8  # in one response of a process with many clients, since a plan has many entries

    study: StudyParameters | None = None
    site_names: Mapping[int, str] = field(default_factory=dict)

    @override
    def question_after(self, survey: TableSurvey, preparation: Preparation) -> AskedOutcomes | None:
        if self.study is None:
            return None
        clearance = preparation.design.clearance
        outcomes: dict[object, AskedOutcome] = {}
        for model, selection in self.study.selections(feature.key for feature in preparation.features).items():
            if withheld.refusal_of(withheld.for_model(clearance, model)):
                continue
            formula = selection.formula
            study = selection.parameters
            subject = (label((formula.outcome,)), formula.time, study.positive, study.competing, study.by, study.effect)
            levels = (feature.levels for feature in preparation.features if formula.outcome.columns == {feature.key})
            values = tuple(level for level in next(levels, None) or () if level != OTHER)[:MAX_ARMS]
            outcomes.setdefault(subject, AskedOutcome(model=model, arms=_arms(selection, preparation), values=values))
        return AskedOutcomes(outcomes=tuple(outcomes.values()))

    @override
    def ask(self, state: OutcomeState) -> Mapping[str, Channel]:
        if not state.is_masked:
            return {self.answer_channel: Each(about="rounded counts and flags of each outcome")}
        names = []
        for position, outcome in enumerate(state.question.outcomes):
            names += [*rules.count_names(position, outcome), *rules.flag_names(position, outcome)]
        return {EXAMPLES: Each(), **dict.fromkeys(names, Sum())}

    @override
    def check_disclosure(self, state: OutcomeState, site: StatisticSite) -> None:
        if site.has_noise:
            raise DisclosureError("this job has differential privacy, so no figures come from its tables")

    @override
    def contribute(self, state: OutcomeState, site: StatisticSite) -> Mapping[str, Any]:
        counts: OutcomeCounts = site.describe(state.question)
        if not state.is_masked:
            return {self.answer_channel: counts}
        answer: dict[str, Any] = {EXAMPLES: counts.analysed, **counts.entries}
        if counts.blinded:
            answer[BLINDED] = list(counts.blinded)
        return answer

    @override
    def update(self, state: OutcomeState, totals: Totals) -> OutcomeState:
        if state.is_masked:
            readable = {name: total for name, total in totals.values.items() if total and not is_blinded(total)}
            senders = {name: [SOME_SITE] for name in readable}
            findings = self._findings(state.question, readable, senders, len(totals.weights))
            return replace(state, result=findings)
        answers = totals[self.answer_channel]
        sites = {name: answers[client] for client, name in distinct_names(self.site_names, answers).items()}
        return replace(state, result=self.plain_findings(state.question, sites))

    def plain_findings(self, question: AskedOutcomes, sites: Mapping[str, OutcomeCounts]) -> Findings:
        """Without secure aggregation: return the findings, given the answers by the names of their sites."""
        totals = Counter[str]()
        senders: dict[str, list[str]] = {}
        for site, answer in sites.items():
            totals.update(answer.entries)
            for name in answer.entries:
                senders.setdefault(name, []).append(site)
        return self._findings(question, totals, senders, len(sites))

    def _findings(
        self, question: AskedOutcomes, totals: Mapping[str, int], senders: Mapping[str, list[str]], site_count: int
    ) -> Findings:
        assert self.study is not None
        warnings: dict[str, str] = {}
        errors: dict[str, str] = {}
        for position, outcome in enumerate(question.outcomes):
            selection = self.study.plan[outcome.model].selection()
            prefix = f"{position}/"
            sites = {name.removeprefix(prefix): names for name, names in senders.items() if name.startswith(prefix)}
            if totals.get(f"{prefix}missing") == site_count:  # no site stands out, and round 1 warns of the total
                sites.pop("missing")
            uneven = list(rules.uneven_arms(outcome, rules.pooled_arms(position, outcome, totals)))
            for line in _gap_warnings(selection, outcome, uneven, sites):
                warnings.setdefault(line, in_model(outcome.model, line))
            for line in [*_other_words(selection, outcome, sites)] or _lacking_causes(selection, sites):
                errors.setdefault(line, in_model(outcome.model, line))
        return Findings(warnings=list(warnings.values()), errors=list(errors.values()))


def _arms(selection: Selection, preparation: Preparation) -> tuple[Arm, ...]:
    """Return the levels of the treatment. If none is named, the first term may be it, or any with two levels."""
    arms: list[Arm] = []
    for position, variable in enumerate(rules.arm_variables(selection)):
        levels = _levels(variable, preparation)
        may_be_treatment = len(levels) == 2 or (len(levels) > 2 and (position == 0 or variable == selection.by))
        if may_be_treatment and len(arms) + len(levels) <= MAX_ARMS:
            arms += [Arm(variable=variable.key, level=level) for level in levels]
    return tuple(arms)


def _levels(variable: Node, preparation: Preparation) -> tuple[str, ...]:
    """Return a variable's levels, or the two codes that the mean and spread of a column of numbers allow."""
    features = {feature.key: feature for feature in preparation.features}
    try:
        levels = functions.levels(variable, {key: feature.levels for key, feature in features.items()}.get)
    except FormulaError:  # round 1 reports it
        return ()
    if levels is not None:
        return tuple(level for level in levels if level != OTHER)
    feature = features.get(functions.source_column(variable) or "")
    if feature is None or not 0 < feature.mean < 2 or feature.scale > 0.6:
        return ()
    return ("0", "1") if feature.mean < 1 else ("1", "2")


def _gap_warnings(
    selection: Selection, outcome: AskedOutcome, uneven: list[int], sites: Mapping[str, list[str]]
) -> Iterator[str]:
    """Word the findings about missing outcomes, given the arms that stand out in total, and the sites by flag."""
    formula = selection.formula
    name = " or ".join(node.text for node in (formula.time, formula.outcome) if node)
    texts = {variable.key: variable.text for variable in rules.arm_variables(selection)}
    for position, arm in enumerate(outcome.arms):
        group = f"{texts.get(arm.variable, arm.variable)}={arm.level}"
        problem = f"{name} is missing much more often with {group} than in the other rows; {_LEFT_OUT}"
        if position in uneven:
            yield problem
        elif where := shortened(sites.get(f"{position}/uneven", ()), 5):
            yield f"{where}: {problem}"
    if where := shortened(sites.get("missing", ()), 5):
        yield f"{where}: {name} is missing in more than {MANY_GAPS:.0%} of the rows there; {_LEFT_OUT}"


def _other_words(selection: Selection, outcome: AskedOutcome, sites: Mapping[str, list[str]]) -> Iterator[str]:
    """Yield an error for each value that only the sites without some cause have."""
    for cause, event, setting in (("event", "the event", "positive"), ("competing", "a competing event", "competing")):
        beside = [f"{cause}/beside/{at}" in sites for at in range(len(outcome.values))]
        for at, value in enumerate(outcome.values):
            where = shortened(sites.get(f"{cause}/instead/{at}", ()), 5)
            if where and any(beside) and not beside[at]:
                name = repr(min(selection.formula.outcome.columns))
                problem = f"few or no rows count as {event}, and column {name} has {value!r}, unlike the other sites"
                remedy = f"in {RECODE}, map it under values, or {CONFIRM} if it means something else"
                yield f"{where}: {problem}; add it to {setting}, or {remedy}"


def _lacking_causes(selection: Selection, sites: Mapping[str, list[str]]) -> Iterator[str]:
    name = selection.formula.outcome.text
    descriptions = {
        "event": f"has the event of {name}",
        "competing": f"has the competing event of {name}",
        "neither": "is censored" if selection.formula.time else f"is without the event of {name}",
    }
    for cause, description in descriptions.items():
        shares = [share for share in rules.SHARES if f"{cause}/has/{share}" in sites]
        lacking = dict.fromkeys(site for share in shares for site in sites.get(f"{cause}/lacks/{share}", ()))
        if where := shortened(list(lacking), 5):
            problem = f"hardly any row {description}, which is frequent at another site"
            remedy = f"in {RECODE}, correct its column, or {CONFIRM} for it if the difference is real"
            yield f"{where}: {problem}; check how the outcome is recorded there; {remedy}"
