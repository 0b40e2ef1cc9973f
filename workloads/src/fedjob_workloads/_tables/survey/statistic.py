"""The survey of tables, which the operator runs before round 1.

Each site summarises its columns. The pooled summaries give the warnings about sites that differ, and the preparation.
Under secure aggregation the answers are masked, so the operator sees only their totals. Each site then also sends its
schema, which fixes the layout of the sums.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, TypeAlias

from typing_extensions import override

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._records.provenance import Provenance, SurveyedProvenance
from fedjob_protocol._statistics.interface import (
    BLINDED,
    EXAMPLES,
    SCHEMA,
    Inquiry,
    PooledSurvey,
    Statistic,
    StatisticSite,
)
from fedjob_protocol._tables.summary import Question, SiteSummary, SurveyedSite
from fedjob_protocol.algorithms import AlgorithmError, Channel, DisclosureError, Each, Sum, Totals, Traits
from fedjob_workloads._tables.survey.mismatches import other_designs
from fedjob_workloads._tables.survey.pooling import next_question, pool
from fedjob_workloads._tables.survey.totals import figure_names, pool_totals, survey_layout, without_figures

SurveyState: TypeAlias = Inquiry[Question, PooledSurvey]


@dataclass(frozen=True, kw_only=True)
class SurveyStatistic(Statistic[Question, PooledSurvey]):
    """Asks again as long as the answers change the question; under masks, the manifest fixes the columns."""

    traits = Traits(trains=False, needs_all_sites=True, stops_itself=True)
    purpose = Purpose.SURVEY
    title = "the survey"
    question_type = Question
    answer_type = SiteSummary
    answer_channel = "summary"
    max_clients = 8

    model: str | None = None
    """Name of the built-in model; ``None`` for a custom trainer."""
    site_names: Mapping[int, str] = field(default_factory=dict)
    has_noise: bool = False
    """True if the job has differential privacy."""

    @override
    def is_masked(self, privacy: Privacy | None) -> bool:
        # With differential privacy, sites describe their columns as the manifest does, so there is nothing to mask.
        return privacy is not None and privacy.differential is None and super().is_masked(privacy)

    @override
    def ask(self, state: SurveyState) -> Mapping[str, Channel]:
        if not state.is_masked:
            return {self.answer_channel: Each(about="counts, sums and common values of each column")}
        return {EXAMPLES: Each(), SCHEMA: Each(), **dict.fromkeys(survey_layout(self._schema(state)), Sum())}

    @override
    def check_disclosure(self, state: SurveyState, site: StatisticSite) -> None:
        if state.is_masked and site.has_noise:
            raise DisclosureError("this job has differential privacy, so no figures come from its tables")

    @override
    def contribute(self, state: SurveyState, site: StatisticSite) -> Mapping[str, Any]:
        if not state.is_masked:
            return {self.answer_channel: site.summary(state.question)}
        schema, sums = site.summary_sums()
        answer: dict[str, Any] = {EXAMPLES: sums["rows"], SCHEMA: schema, **sums}
        if schema.design.has_formula:
            answer[BLINDED] = figure_names(schema, site.blinded_columns())
        return answer

    @override
    def agreed(self, state: SurveyState) -> tuple[object, ...]:
        if state.question.transcript:
            return self._schema(state), state.question.transcript
        return (self._schema(state),)

    @override
    def update(self, state: SurveyState, totals: Totals) -> SurveyState:
        if state.is_masked:
            survey, preparation = pool_totals(self._schema(state), totals.values, self.model)
            # Each client gets the schema of its party, which has the fingerprints. `examples` is keyed by client.
            answers = {client: state.schemas[ready.party] for ready in state.roster for client in ready.examples}
        else:
            answers = totals[self.answer_channel]
            sites = self._sites(answers)
            question = next_question(sites)
            if question != state.question:
                return replace(state, question=question)
            survey, preparation = pool(sites, self.model)
            if self.has_noise:
                survey = without_figures(survey)
        survey = survey.model_copy(update={"provenance": _provenance(answers)})
        return replace(state, result=(survey, preparation))

    def _schema(self, state: SurveyState) -> SiteSummary:
        schema = shared_schema(state.schemas)
        if schema is None:
            differences = other_designs(self._sites(state.schemas))  # messages about sites with other settings
            raise AlgorithmError(next(differences, "the sites read the columns of privacy.columns differently"))
        return schema

    def _sites(self, summaries: Mapping[int, SiteSummary | None]) -> list[SurveyedSite]:
        return [
            SurveyedSite(client=index, name=name, summary=_without_fingerprints(summary))
            for index, name in distinct_names(self.site_names, summaries).items()
            if (summary := summaries[index])
        ]


def distinct_names(site_names: Mapping[int, str], clients: Iterable[int]) -> dict[int, str]:
    """Return a different name for each client, in their order."""
    names = {index: site_names.get(index, f"client {index}") for index in sorted(clients)}
    if len(set(names.values())) < len(names):
        return {index: f"{name} ({index})" for index, name in names.items()}
    return names


def shared_schema(schemas: Mapping[int, SiteSummary | None]) -> SiteSummary | None:
    """Return the declared columns, if all parties have the same."""
    comparable = [None if schema is None else _without_fingerprints(schema) for schema in schemas.values()]
    if not comparable or any(schema != comparable[0] for schema in comparable):
        return None
    return comparable[0]


def _without_fingerprints(summary: SiteSummary) -> SiteSummary:
    return summary.model_copy(update={"provenance": None})


def _provenance(answers: Mapping[int, SiteSummary | None]) -> tuple[SurveyedProvenance, ...] | None:
    """List each set of fingerprints of data and code once, with its clients. Clients of one process share theirs."""
    clients_by_provenance: dict[Provenance, list[int]] = {}
    for client in sorted(answers):
        summary = answers[client]
        if summary and summary.provenance:
            clients_by_provenance.setdefault(summary.provenance, []).append(client)
    entries = [
        SurveyedProvenance(**dict(provenance), clients=tuple(clients))
        for provenance, clients in clients_by_provenance.items()
    ]
    return tuple(entries) or None
