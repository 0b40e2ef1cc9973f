"""The input of a report: a complete job with the records of its rounds and its final model. No count is hidden yet.

The record of round 0 has the survey. A survey has a ``basis`` only under privacy. With secure aggregation it is
`Basis.TOTALS`, and one entry stands for all sites. With differential privacy it is `Basis.MANIFEST`, and the sites have
sent only their numbers of rows.

A record's ``sums`` are the totals behind its metrics, such as the positive rows (``yes``). Its ``fit`` has the
estimates of a regression with their standard errors.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from fedjob_operator._api.examples import examples_kind, job_traits
from fedjob_operator._api.resolve import client_privacy, data_set_name, evaluation_modes, traits
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_name, needs_evaluator
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol._numerics.tensors import Block, decode
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._statistics.screening import hides_rows
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.preparation import Preparation, preparation_of
from fedjob_protocol._tables.summary import Basis, ColumnSummary, Kind, Level, TableSurvey
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.declaration import ModelTraits


def named_survey(job: FederatedJob, survey: TableSurvey) -> TableSurvey:
    """Return a survey with the names of its columns. With differential privacy, only the manifest has them."""
    declared = job.spec.privacy.columns if job.spec.privacy else None
    if survey.basis is not Basis.MANIFEST or not declared:
        return survey
    first, *others = survey.sites
    if first.summary.columns:  # it has the names already
        return survey
    summary = first.summary.model_copy(update={"columns": tuple(map(_empty_summary, declared))})
    named_site = first.model_copy(update={"summary": summary})
    return survey.model_copy(update={"sites": (named_site, *others)})


def _empty_summary(column: DeclaredColumn) -> ColumnSummary:
    """Return a summary with names only.

    The model knows columns and categories by keys, which the sites derive from the names. Here they are guessed as the
    names in lower case. Where that is wrong, the report shows the model's key in place of the name.
    """
    name = _single_spaced(column.name)
    categories = map(_single_spaced, column.categories or ())
    levels = tuple(Level.model_construct(key=category.lower(), name=category, rows=0) for category in categories)
    kind = Kind.CATEGORY if levels else Kind.NUMBER
    return ColumnSummary.model_construct(key=name.lower(), name=name, kind=kind, levels=levels)


def _single_spaced(text: str) -> str:
    return " ".join(text.split())


@dataclass(frozen=True, slots=True, kw_only=True)
class JobResults:
    """The stored facts of a complete job."""

    job: FederatedJob
    records: Sequence[RoundRecord]
    """The records from round 0 to the round of the final model."""
    preparation: Preparation | None
    """The rules by which columns became inputs and classes; ``None`` for a job without a survey."""
    tensors: Mapping[str, Any]
    """The tensors of the final model; empty for a job without a survey."""
    later: Sequence[RoundRecord] = ()
    """The records after the final model's, if the best round is not the last."""

    @classmethod
    def of(cls, job: FederatedJob, records: Sequence[RoundRecord], model: Block | None) -> Self:
        """Return the facts; ``model`` is the file of the `resulting_model`, if the job has tables."""
        final = resulting_model(job)
        end = final.round + 1 if final else len(records)
        tensors: Mapping[str, Any] = {}
        preparation = None
        if model is not None:
            tensors, metadata = decode(model)
            preparation = preparation_of(metadata)
        return cls(job=job, records=records[:end], later=records[end:], preparation=preparation, tensors=tensors)

    def name_of(self, client: int) -> str:
        """Return the name of a client: that in the survey if it is there."""
        for site in self.survey.sites:
            if site.client == client:
                return site.name
        return client_name(self.job, client)

    @property
    def final(self) -> RoundRecord:
        """The record of the round that committed the final model."""
        return self.records[-1]

    @property
    def survey(self) -> TableSurvey:
        """The survey; empty without tables."""
        return named_survey(self.job, self.records[0].survey or TableSurvey(sites=()))

    @property
    def clearance(self) -> Clearance | None:
        """The verdict of a project's sites."""
        return self.preparation.design.clearance if self.preparation else None

    @property
    def hides_rows(self) -> bool:
        """True if the records give each site 1 in place of its number of rows. Studies up to 0.5.0 have the numbers."""
        spec = self.job.spec
        has_flags = all(update.examples <= 1 for update in self.final.contributors)
        return self.clearance is not None or (has_flags and hides_rows(None, spec.strategy.name, spec.privacy))

    @property
    def has_examples(self) -> bool:
        """True if the data are images or texts."""
        return examples_kind(self.job) is not None

    @property
    def classes(self) -> tuple[str, ...]:
        """The keys of the model's classes; empty if it has none, or they are unknown."""
        return self.preparation.classes if self.preparation else ()

    @property
    def is_simulated(self) -> bool:
        """True if the sites are only partitions of one data set."""
        return all(site.summary.is_partition for site in self.survey.sites)

    @property
    def trained_examples(self) -> dict[int, int]:
        """The latest number of examples of each client whose update has counted in some round."""
        training_rounds = self.records[1:]
        return {update.client: update.examples for record in training_rounds for update in record.contributors}

    @property
    def evaluated_clients(self) -> set[int]:
        """The clients that have sent metrics of the final model."""
        return {evaluation.client for evaluation in self.final.client_evaluations if evaluation.metrics}

    @property
    def unit(self) -> str:
        """The report's word for what it counts: rows, images or texts."""
        return examples_kind(self.job) or "rows"

    @property
    def is_private(self) -> bool:
        """True if the sites have told nothing about themselves but their numbers of rows."""
        return client_privacy(self.job.spec) is not None or self.survey.basis is not None

    @property
    def site_count(self) -> int:
        """The number of sites. A survey of totals has one entry for all of them."""
        if self.survey.basis is not Basis.TOTALS:
            return len(self.survey.sites)
        if self.final.round == 0 and (survey := self.job.status.survey):  # nothing was trained
            return len(survey.clients)
        return len(self.trained_examples)

    @property
    def is_built_in(self) -> bool:
        """False with a custom trainer, whose model may have any name."""
        return all(group.trainer is None for group in self.job.spec.client_groups)

    @property
    def model(self) -> ModelTraits:
        """The traits of the model."""
        return job_traits(self.job)

    @property
    def is_analysis(self) -> bool:
        """True if the sites have run no local training, and the algorithm has fitted no regression."""
        return not traits(self.job.spec).trains and self.final.fit is None

    @property
    def is_training(self) -> bool:
        """True if the sites have trained the model in rounds."""
        return traits(self.job.spec).trains and self.final.fit is None

    @property
    def is_binary(self) -> bool:
        """True if the model's traits or the sums of its evaluation show that it has two classes."""
        return "yes" in (self.final.sums or {}) or self.model.is_binary

    @property
    def is_apparent(self) -> bool:
        """True if the model was evaluated on rows that it was trained on, which statisticians call apparent."""
        sums = self.final.sums or {}  # a robust strategy has none
        if sums.get("trained"):  # the evaluation has counted training rows
            return True
        return any(rows == 0 for rows in self._held_out)

    @property
    def is_combined(self) -> bool:
        """True if the overall metrics come from several clients, not from an evaluator."""
        has_several_clients = self.is_private or len(self.final.client_evaluations) > 1
        return has_several_clients and not needs_evaluator(self.job)

    @property
    def measured_on(self) -> str:
        """The data behind the metrics, in words."""
        if not self.survey.sites:
            return self._unsurveyed_data
        if not self.is_apparent:
            rows = f"held-out {self.unit}"
        elif any(self._held_out):
            rows = f"held-out and training {self.unit}"
        else:
            rows = f"training {self.unit}"
        if self.job.spec.evaluation.data is None or not needs_evaluator(self.job):
            return rows
        shows_site_metrics = bool(self._held_out) and not self.is_private
        if shows_site_metrics:
            return f"evaluator's data (overall) and the sites' {rows}"
        return "evaluator's data"

    @property
    def _unsurveyed_data(self) -> str:
        """The evaluated data of a job without a survey. Only a custom trainer knows whether it holds any out."""
        spec = self.job.spec
        has_evaluator = needs_evaluator(self.job)
        overrides = [spec.evaluation.data] if has_evaluator else [group.data for group in spec.client_groups]
        names = dict.fromkeys(filter(None, (data_set_name(spec, override) for override in overrides)))
        kind = "held-out" if self.is_built_in else "evaluation"
        owner = "evaluator's" if has_evaluator else "clients'"
        examples = f"{owner} {kind} examples"
        trainers = dict.fromkeys(group.trainer for group in spec.client_groups if group.trainer)
        if trainers:
            return f"{examples}, as chosen by {' and '.join(trainers)}"
        return f"{examples} of {' and '.join(names)}" if names else examples

    @property
    def has_dependent_rows(self) -> bool:
        """True if some site has told that its patients have several rows."""
        return any(site.summary.patient_rows for site in self.survey.sites)

    @property
    def _held_out(self) -> list[int]:
        """The held-out rows of each site that sent metrics. A site without any evaluates its training rows."""
        survey = self.survey
        if survey.basis is None:
            clients = self.evaluated_clients
            return [site.summary.held_out for site in survey.sites if site.client in clients]
        if survey.basis is Basis.TOTALS and EvaluationMode.CLIENTS in evaluation_modes(self.job.spec):
            return [site.summary.held_out for site in survey.sites]
        return []
