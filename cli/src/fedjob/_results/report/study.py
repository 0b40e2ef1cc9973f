"""The stored facts that a report is made from."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import needs_evaluator
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.tables.fit import REGRESSIONS
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tables.summary import TableSurvey


@dataclass(frozen=True, slots=True, kw_only=True)
class Study:
    """A complete job."""

    job: FederatedJob
    records: Sequence[RoundRecord]
    """From round 0 to that of the final model."""
    preparation: Preparation | None
    tensors: Mapping[str, Any]
    """Of the final model; empty without tables."""

    @property
    def final(self) -> RoundRecord:
        """The round of the final model."""
        return self.records[-1]

    @property
    def survey(self) -> TableSurvey:
        """The survey; empty without tables."""
        return self.records[0].survey or TableSurvey(sites=())

    @property
    def is_built_in(self) -> bool:
        """False with a custom trainer, whose model may have any name."""
        return all(group.trainer is None for group in self.job.spec.client_groups)

    @property
    def regression(self) -> str | None:
        """The name of the model, if it is a regression on tables whose coefficients all sites share."""
        model = self.job.spec.model
        is_shared = self.is_built_in and self.preparation and not model.exclude
        return model.name if is_shared and model.name in REGRESSIONS else None

    @property
    def is_binary(self) -> bool:
        """True if the model is known to have two classes."""
        return "yes" in (self.final.sums or {}) or (self.is_built_in and self.job.spec.model.name == "logistic")

    @property
    def is_apparent(self) -> bool:
        """True if the model was evaluated on rows that it was trained on."""
        return bool((self.final.sums or {}).get("trained")) or 0 in self._held_out

    @property
    def is_combined(self) -> bool:
        """True if the overall metrics come from several clients, not from an evaluator."""
        return len(self.final.client_evaluations) > 1 and not needs_evaluator(self.job)

    @property
    def measured_on(self) -> str:
        """The data behind the metrics, in words."""
        if not self.survey.sites:
            return "evaluation data"
        rows = "held-out rows"
        if self.is_apparent:
            rows = "held-out and training rows" if any(self._held_out) else "training rows"
        if self.job.spec.evaluation.data is None or not needs_evaluator(self.job):
            return rows
        return f"evaluator's data (overall) and the sites' {rows}" if self._held_out else "evaluator's data"

    @property
    def _held_out(self) -> list[int]:
        """The held-out rows of each site that sent metrics. Sums are absent with a robust strategy."""
        clients = {item.client for item in self.final.client_evaluations if item.metrics}
        return [site.summary.held_out for site in self.survey.sites if site.client in clients]
