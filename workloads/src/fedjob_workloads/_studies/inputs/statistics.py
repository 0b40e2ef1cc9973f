"""The two exchanges that compare a study's subset, dates and computed terms between the sites.

The operator runs them after the survey. Without secure aggregation, `InputSurvey` collects the outlines and compares
them. With it, answers are masked and the operator sees only their totals. So in `InputComparison` each site compares
itself with these, and adds its flags to a second sum.

In each exchange, `ask` names the values to send, `contribute` computes them at a site, and `update` reads the totals.
They are apart from the survey, so that they change neither its sums nor the encoding of rows that follows from them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeAlias

from typing_extensions import override

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import BLINDED, EXAMPLES, Findings, Inquiry, StatisticSite, SurveyCheck
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import SiteSummary, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError, Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_workloads._studies.inputs.findings import described, masked_findings, plain_findings
from fedjob_workloads._studies.inputs.flags import InputFlag, flag_layout, flags_against_totals
from fedjob_workloads._studies.inputs.totals import (
    PooledOutline,
    blinded_sums,
    outline_layout,
    outline_sums,
    pooled_outline,
)
from fedjob_workloads._studies.schemas.inputs import AskedInputs, InputKind, StudyInput, plan_inputs
from fedjob_workloads._studies.schemas.outline import SiteOutline
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.survey.comparison import may_compare
from fedjob_workloads._tables.survey.flags import THIS_SITE
from fedjob_workloads._tables.survey.statistic import distinct_names

_OMISSION: Final = "the sites were not compared in the subset, dates and computed terms"


@dataclass(slots=True, kw_only=True)
class _OnlyTotals(Findings):
    """The result under masks, where the findings take a further exchange."""

    pooled: PooledOutline


OutlineState: TypeAlias = Inquiry[AskedInputs, Findings]
FlagState: TypeAlias = Inquiry[PooledOutline, Findings]


@dataclass(frozen=True, kw_only=True)
class InputSurvey(SurveyCheck[AskedInputs]):
    """Compares the sites' outlines; under masks, adds them up for `InputComparison`."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.INPUT_SURVEY
    title = "the survey of the study's inputs"
    omission = _OMISSION
    question_type = AskedInputs
    answer_type = SiteOutline
    max_clients = 8  # in one response of a process with many clients, since outlines are large

    study: StudyParameters | None = None
    site_names: Mapping[int, str] = field(default_factory=dict)

    @override
    def question_after(self, survey: TableSurvey, preparation: Preparation) -> AskedInputs | None:
        if self.study is None:
            return None
        surveyed = {feature.key for feature in preparation.features}
        numeric = {feature.key for feature in preparation.features if feature.levels is None}
        inputs = []
        is_in_project = preparation.design.clearance is not None
        compared = _compared_in_all_rows(survey.sites[0].summary) if is_in_project else set()
        selections = {
            model: selection
            for model, selection in self.study.selections(surveyed).items()
            if not withheld.refusal_of(withheld.for_model(preparation.design.clearance, model))
        }
        for study_input, (node, _) in plan_inputs(selections, is_in_project=is_in_project).items():
            if study_input.kind in (InputKind.SUBSET_COLUMN, InputKind.SUBSET):
                is_needed = node.columns.isdisjoint(compared)
            elif study_input.kind is InputKind.EVENT:
                is_needed = node.columns <= numeric  # as in status == 2, where other codes count as censored
            else:  # a term, or a possible date or duration; the survey keeps only columns without dates
                is_needed = study_input.kind is InputKind.TERM or node.columns.isdisjoint(surveyed)
            if is_needed:
                inputs.append(study_input)
        return AskedInputs(inputs=tuple(inputs)) if inputs else None

    @override
    def ask(self, state: OutlineState) -> Mapping[str, Channel]:
        if not state.is_masked:
            return {self.answer_channel: Each(about="flags and rounded quartiles of each input")}
        return {EXAMPLES: Each(), **dict.fromkeys(outline_layout(state.question.inputs), Sum())}

    @override
    def check_disclosure(self, state: OutlineState, site: StatisticSite) -> None:
        if site.has_noise:
            raise DisclosureError("this job has differential privacy, so no figures come from its tables")

    @override
    def contribute(self, state: OutlineState, site: StatisticSite) -> Mapping[str, Any]:
        outline: SiteOutline = site.describe(state.question)
        if not state.is_masked:
            return {self.answer_channel: outline}
        answer: dict[str, Any] = {EXAMPLES: outline.analysed, **outline_sums(outline)}
        if blinded := blinded_sums(state.question.inputs, outline):
            answer[BLINDED] = blinded
        return answer

    @override
    def update(self, state: OutlineState, totals: Totals) -> OutlineState:
        inputs = state.question.inputs
        if state.is_masked:
            return replace(state, result=_OnlyTotals(pooled=pooled_outline(inputs, totals.values)))
        answers = totals[self.answer_channel]
        sites = {name: answers[client] for client, name in distinct_names(self.site_names, answers).items()}
        for name, outline in sites.items():
            if len(outline.inputs) != len(inputs):
                raise AlgorithmError(f"{name}: describes other inputs than the study has")
        return replace(state, result=plain_findings(inputs, sites))

    @override
    def further_checks(self, findings: Findings) -> Sequence[SurveyCheck[Any]]:
        return [InputComparison(pooled=findings.pooled)] if isinstance(findings, _OnlyTotals) else []


@dataclass(frozen=True, kw_only=True)
class InputComparison(SurveyCheck[PooledOutline]):
    """Each site holds its outline against the totals, which all parties sign, and adds flags to a secure sum."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.INPUT_COMPARISON
    title = "the comparison of the study's inputs"
    omission = _OMISSION
    question_type = PooledOutline

    pooled: PooledOutline | None = None

    @override
    def question_after(self, survey: TableSurvey, preparation: Preparation) -> PooledOutline | None:
        return self.pooled

    @override
    def ask(self, state: FlagState) -> Mapping[str, Channel]:
        return {EXAMPLES: Each(), **dict.fromkeys(flag_layout(_inputs(state)), Sum())}

    @override
    def check_disclosure(self, state: FlagState, site: StatisticSite) -> None:
        if site.has_noise or not state.is_masked:
            raise DisclosureError(
                "sites compare themselves only with secure aggregation, and without differential privacy"
            )

    @override
    def contribute(self, state: FlagState, site: StatisticSite) -> Mapping[str, Any]:
        inputs = _inputs(state)
        outline: SiteOutline = site.describe(AskedInputs(inputs=tuple(inputs)))
        flags = flags_against_totals(outline, state.question)
        if not outline.is_partition:  # sites that divide one file differ by design
            # The job fails if two sites are nearly far. This site cannot see the other, so it always tells its owner.
            logged = {flag.replace(InputFlag.NEARLY_FAR, InputFlag.FAR): THIS_SITE for flag in flags}
            findings = described(inputs, logged)
            site.tell_owner(self.title, [*findings.errors, *findings.warnings])
        return {EXAMPLES: outline.analysed, **dict.fromkeys(flags, 1)}

    @override
    def update(self, state: FlagState, totals: Totals) -> FlagState:
        return replace(state, result=masked_findings(_inputs(state), totals.values))


def _inputs(state: FlagState) -> list[StudyInput]:
    return [pooled.input for pooled in state.question.inputs]


def _compared_in_all_rows(totals: SiteSummary) -> set[str]:
    """Return the keys of the columns in which the sites of a project have compared their exact figures already."""
    return {column.key for column in totals.columns if may_compare(totals) and not column.hides_values}
