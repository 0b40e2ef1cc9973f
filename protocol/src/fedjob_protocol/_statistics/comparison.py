"""The comparison of sites under secure sums: each holds its table against the totals, and adds flags to a sum."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, TypeAlias

from pydantic import Field
from typing_extensions import override

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import EXAMPLES, SCHEMA, Inquiry, StatisticSite, SurveyCheck
from fedjob_protocol._statistics.survey import shared_schema
from fedjob_protocol._survey.flags import flag_layout, flagged, pooled_columns, site_flags
from fedjob_protocol._survey.mismatches import Findings
from fedjob_protocol._survey.rules import PooledColumn
from fedjob_protocol._survey.totals import total_summary
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import MAX_COLUMNS, Basis, Question, SiteSummary, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError, Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_protocol.wire import Message


class PooledFigures(Message):
    """The question of a comparison."""

    columns: tuple[PooledColumn, ...] = Field(min_length=1, max_length=MAX_COLUMNS + 1)
    """The outcome, then the declared columns."""


ComparisonState: TypeAlias = Inquiry[PooledFigures, Findings]


class Comparison(SurveyCheck[PooledFigures]):
    """Finds what a plain survey would, without the names of the sites."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.COMPARISON
    title = "the comparison of the sites"
    omission = "the sites were not compared, and a wrong unit or code would go unnoticed"
    question_type = PooledFigures

    @override
    def question_after(self, survey: TableSurvey, preparation: Preparation) -> PooledFigures | None:
        return PooledFigures(columns=pooled_columns(survey.sites[0].summary)) if survey.basis is Basis.TOTALS else None

    @override
    def ask(self, state: ComparisonState) -> Mapping[str, Channel]:
        return {EXAMPLES: Each(), SCHEMA: Each(), **dict.fromkeys(flag_layout(_schema(state)), Sum())}

    @override
    def check_disclosure(self, state: ComparisonState, site: StatisticSite) -> None:
        if site.has_noise or not state.is_masked:
            raise DisclosureError(
                "sites compare themselves only with secure aggregation, and without differential privacy"
            )
        if len(state.question.columns) != len(site.summary(Question()).columns) + 1:
            raise DisclosureError("the pooled figures are not those of privacy.columns")

    @override
    def contribute(self, state: ComparisonState, site: StatisticSite) -> Mapping[str, Any]:
        (blank, sums), summary = site.summary_sums(), site.summary(Question())
        declared = total_summary(blank, defaultdict(int, sums))  # with the manifest's spelling, as in the totals
        outcome, *columns = (
            part.model_copy(update={"signs": told.signs, "coding": told.coding})
            for part, told in zip(
                (declared.outcome, *declared.columns), (summary.outcome, *summary.columns), strict=True
            )
        )
        own = summary.model_copy(update={"outcome": outcome, "columns": tuple(columns)})
        flags, warnings = site_flags(own, state.question.columns)
        if not own.is_partition:
            site.tell_owner(self.title, warnings)
        return {EXAMPLES: own.rows, SCHEMA: blank, **flags}

    @override
    def agreed(self, state: ComparisonState) -> tuple[object, ...]:
        # With other figures for its peers, a server could silence their flags and read those of one site.
        return _schema(state), state.question

    @override
    def update(self, state: ComparisonState, totals: Totals) -> ComparisonState:
        findings = flagged(_schema(state), state.question.columns, totals.values, len(totals.weights))
        return replace(state, result=findings)


def _schema(state: ComparisonState) -> SiteSummary:
    first = shared_schema(state.schemas)
    if first is None or len(first.columns) + 1 != len(state.question.columns):
        raise AlgorithmError("a site reads privacy.columns differently than in the survey; start the job again")
    return first
