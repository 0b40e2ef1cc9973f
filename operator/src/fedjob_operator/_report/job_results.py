"""The stored facts that a report is made from."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from fedjob_operator._api.examples import examples_kind
from fedjob_operator._api.resolve import client_privacy, evaluation_modes, has_trees, traits
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._core.steps.stopping import resulting_model
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._survey.pooling import pool
from fedjob_protocol._tables.preparation import Preparation, preparation_of
from fedjob_protocol._tables.summary import IMAGES, Basis, ColumnSummary, Kind, Level, TableSurvey
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.declaration import ModelTraits


def named_survey(job: FederatedJob, survey: TableSurvey) -> TableSurvey:
    """Return a survey with the names of its columns. With differential privacy, only the manifest has them."""
    declared = job.spec.privacy.columns if job.spec.privacy else None
    if survey.basis is not Basis.MANIFEST or not declared or survey.sites[0].summary.columns:
        return survey
    first, *others = survey.sites
    summary = first.summary.model_copy(update={"columns": tuple(map(_blank, declared))})
    return survey.model_copy(update={"sites": (first.model_copy(update={"summary": summary}), *others)})


def _blank(column: DeclaredColumn) -> ColumnSummary:
    """Guess the keys of a column; where a guess is wrong, the key is shown in place of the name."""
    (key, name), *values = (
        (" ".join(text.lower().split()), " ".join(text.split())) for text in (column.name, *(column.categories or ()))
    )
    levels = tuple(Level.model_construct(key=value, name=spelt, rows=0) for value, spelt in values)
    return ColumnSummary.model_construct(
        key=key, name=name, kind=Kind.CATEGORY if levels else Kind.NUMBER, levels=levels
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class JobResults:
    """A complete job."""

    job: FederatedJob
    records: Sequence[RoundRecord]
    """From round 0 to that of the final model."""
    preparation: Preparation | None
    tensors: Mapping[str, Any]
    """Of the final model; empty without tables."""
    later: Sequence[RoundRecord] = ()
    """The rounds whose trees the final model leaves out."""

    @classmethod
    def of(cls, job: FederatedJob, records: Sequence[RoundRecord], model: bytes | None) -> Self:
        """Return the facts; ``model`` is the file of the `resulting_model`, if the job has tables."""
        if model is None:
            survey = records[0].survey if examples_kind(job) else None  # it has all their preparation: the classes
            preparation = pool(survey.sites, None)[1] if survey else None
            return cls(job=job, records=records, preparation=preparation, tensors={})
        tensors, metadata = decode(model)
        end = final.round + 1 if has_trees(job.spec) and (final := resulting_model(job)) else len(records)
        preparation = preparation_of(metadata)
        return cls(job=job, records=records[:end], later=records[end:], preparation=preparation, tensors=tensors)

    @property
    def final(self) -> RoundRecord:
        """The round of the final model."""
        return self.records[-1]

    @property
    def survey(self) -> TableSurvey:
        """The survey; empty without tables."""
        return named_survey(self.job, self.records[0].survey or TableSurvey(sites=()))

    @property
    def has_examples(self) -> bool:
        """True for pictures and texts."""
        return examples_kind(self.job) is not None

    @property
    def has_trees(self) -> bool:
        """True for boosted trees."""
        return has_trees(self.job.spec)

    @property
    def unit(self) -> str:
        """The word for the examples."""
        kind = examples_kind(self.job)
        return "pictures" if kind == IMAGES else kind or "rows"

    @property
    def is_private(self) -> bool:
        """True if the sites have told nothing about themselves but their numbers of rows."""
        return client_privacy(self.job.spec) is not None or self.survey.basis is not None

    @property
    def site_count(self) -> int:
        """The number of sites. A survey of totals has one entry for all of them."""
        if self.survey.basis is not Basis.TOTALS:
            return len(self.survey.sites)
        return len({item.client for record in self.records[1:] for item in record.contributors})

    @property
    def is_built_in(self) -> bool:
        """False with a custom trainer, whose model may have any name."""
        return all(group.trainer is None for group in self.job.spec.client_groups)

    @property
    def model(self) -> ModelTraits:
        """The traits of the model."""
        return model_traits(self.job.spec.model.name if self.is_built_in else None)

    @property
    def is_analysis(self) -> bool:
        """True if the job has neither trained nor fitted a model."""
        return not (traits(self.job.spec).trains or self.has_trees) and self.final.fit is None

    @property
    def regression(self) -> ModelTraits | None:
        """The traits of a regression on tables whose coefficients all sites share.

        The user's algorithm may keep anything in the model's tensors, so only the estimates of its fit count.
        """
        spec = self.job.spec
        is_estimated = self.final.fit or spec.strategy.name in STRATEGIES or not traits(spec).has_site_code
        is_shared = self.preparation and not spec.model.exclude
        return self.model if self.model.is_regression and is_estimated and is_shared else None

    @property
    def is_binary(self) -> bool:
        """True if the model is known to have two classes."""
        has_two = self.has_trees and self.preparation is not None and len(self.preparation.classes) == 2
        return "yes" in (self.final.sums or {}) or self.model.is_binary or has_two

    @property
    def is_apparent(self) -> bool:
        """True if the model was evaluated on rows that it was trained on."""
        return bool((self.final.sums or {}).get("trained")) or 0 in self._held_out

    @property
    def is_combined(self) -> bool:
        """True if the overall metrics come from several clients, not from an evaluator."""
        return (self.is_private or len(self.final.client_evaluations) > 1) and not needs_evaluator(self.job)

    @property
    def measured_on(self) -> str:
        """The data behind the metrics, in words."""
        if not self.survey.sites:
            return "evaluation data"
        rows = f"held-out {self.unit}"
        if self.is_apparent:
            rows = f"held-out and training {self.unit}" if any(self._held_out) else f"training {self.unit}"
        if self.job.spec.evaluation.data is None or not needs_evaluator(self.job):
            return rows
        has_sites = self._held_out and not self.is_private
        return f"evaluator's data (overall) and the sites' {rows}" if has_sites else "evaluator's data"

    @property
    def has_dependent_rows(self) -> bool:
        """True if some site has told that its patients have several rows."""
        return any(site.summary.patient_rows for site in self.survey.sites)

    @property
    def _held_out(self) -> list[int]:
        """The held-out rows of each site that sent metrics. Sums are absent with a robust strategy."""
        if self.survey.basis is not None:
            is_told = self.survey.basis is Basis.TOTALS and EvaluationMode.CLIENTS in evaluation_modes(self.job.spec)
            return [site.summary.held_out for site in self.survey.sites if is_told]
        clients = {item.client for item in self.final.client_evaluations if item.metrics}
        return [site.summary.held_out for site in self.survey.sites if site.client in clients]
