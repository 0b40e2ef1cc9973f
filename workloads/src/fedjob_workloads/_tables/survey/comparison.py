"""Compare the sites' tables under secure aggregation, where nobody sees the summary of a single site.

After the survey, the operator sends each site the pooled figures. The site compares its own summary with them, and adds
a 1 for each finding, a *flag*, to a second secure sum. So the job learns that some site seems to have another unit or
code, and only that site's log says which.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, TypeAlias

from pydantic import Field
from typing_extensions import override

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import EXAMPLES, SCHEMA, Findings, Inquiry, StatisticSite, SurveyCheck
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import MAX_COLUMNS, Basis, ColumnSummary, Question, SiteSummary, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError, Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_protocol.wire import Message
from fedjob_workloads._tables.survey.flags import flag_layout, flagged, pooled_columns, site_flags
from fedjob_workloads._tables.survey.rules import PooledColumn, trailing_zeros
from fedjob_workloads._tables.survey.statistic import shared_schema
from fedjob_workloads._tables.survey.totals import total_summary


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
        if survey.basis is not Basis.TOTALS:  # only a survey under secure aggregation needs this check
            return None
        all_sites = survey.sites[0].summary  # its one entry has the totals
        return PooledFigures(columns=pooled_columns(all_sites)) if may_compare(all_sites) else None

    @override
    def ask(self, state: ComparisonState) -> Mapping[str, Channel]:
        return {EXAMPLES: Each(), SCHEMA: Each(), **dict.fromkeys(flag_layout(_schema(state)), Sum())}

    @override
    def check_disclosure(self, state: ComparisonState, site: StatisticSite) -> None:
        if site.has_noise or not state.is_masked:
            raise DisclosureError(
                "sites compare themselves only with secure aggregation, and without differential privacy"
            )
        summary = site.summary(Question())
        if not may_compare(summary):
            raise DisclosureError("the sites of a project compare themselves only in its whole sample")
        num_declared = len(summary.columns)
        if len(state.question.columns) != num_declared + 1:  # the question also has the outcome
            raise DisclosureError("the pooled figures are not those of privacy.columns")

    @override
    def contribute(self, state: ComparisonState, site: StatisticSite) -> Mapping[str, Any]:
        schema, sums = site.summary_sums()
        as_written = site.summary(Question())
        summary = _with_declared_spelling(as_written, schema, sums)
        flags, warnings = site_flags(summary, state.question.columns, [*_with_other_digits(as_written, schema)])
        if not summary.is_partition:  # simulated clients share one file, and may differ on purpose
            site.tell_owner(self.title, warnings)
        return {EXAMPLES: summary.rows, SCHEMA: schema, **flags}

    @override
    def agreed(self, state: ComparisonState) -> tuple[object, ...]:
        # All sites sign the question. Otherwise a server could send all but one of them figures that raise no flag,
        # and the total would show the flags of that one site.
        return _schema(state), state.question

    @override
    def update(self, state: ComparisonState, totals: Totals) -> ComparisonState:
        num_sites = len(totals.weights)
        findings = flagged(_schema(state), state.question.columns, totals.values, num_sites)
        return replace(state, result=findings)


def may_compare(summary: SiteSummary) -> bool:
    """Return ``False`` for a formula on a part of a project's sample, in which a flag could describe one patient."""
    if summary.design.clearance is None or not summary.design.has_formula:
        return True
    if summary.design.has_several_samples:
        return False
    return summary.sample is not None and summary.rows == summary.sample.rows


def _with_declared_spelling(summary: SiteSummary, schema: SiteSummary, sums: Mapping[str, int]) -> SiteSummary:
    """Return a site's summary with the manifest's names for columns and levels, which the totals have too."""

    def with_signs(declared: ColumnSummary, original: ColumnSummary) -> ColumnSummary:
        """Restore what the sums lack: signs of mistakes, such as 999 for a missing value, and the codes' range."""
        return declared.model_copy(update={"signs": original.signs, "coding": original.coding})

    from_sums = total_summary(schema, defaultdict(int, sums))
    outcome = with_signs(from_sums.outcome, summary.outcome)
    pairs = zip(from_sums.columns, summary.columns, strict=True)
    columns = tuple(with_signs(declared, original) for declared, original in pairs)
    return summary.model_copy(update={"outcome": outcome, "columns": columns})


def _with_other_digits(summary: SiteSummary, schema: SiteSummary) -> Iterator[str]:
    """Yield the keys of the categories in which a site writes a number with other decimals than the manifest."""
    for own, declared in zip((summary.outcome, *summary.columns), (schema.outcome, *schema.columns), strict=True):
        declared_zeros = trailing_zeros(declared)
        if any(zeros != declared_zeros.get(key, zeros) for key, zeros in trailing_zeros(own).items()):
            yield declared.key


def _schema(state: ComparisonState) -> SiteSummary:
    schema = shared_schema(state.schemas)
    if schema is None or len(schema.columns) + 1 != len(state.question.columns):
        raise AlgorithmError("a site reads privacy.columns differently than in the data check; start the job again")
    return schema
