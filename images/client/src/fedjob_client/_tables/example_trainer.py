"""Stands in for the trainer of pictures or texts, which can only be created once the classes of all sites are known."""

from collections.abc import Callable
from functools import cached_property

from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer, StrictTerms
from fedjob_client._tables.example_table import ExampleTable
from fedjob_client._tables.site_table import Rows
from fedjob_client._tables.statistics import summarise
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.data.dataset import Split
from fedjob_client.errors import ArchitectureError, ColumnError, RefusedError, SettingsError
from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, Trainer
from fedjob_protocol._privacy.settings import DeclaredColumn, PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE, Question
from fedjob_protocol.config import ClientConfig, Role


class ExampleTrainer(TableTrainer):
    """A `TableTrainer` for the data sets ``images`` and ``texts``."""

    def __init__(
        self, config: ClientConfig, context: ClientContext, make: Callable[[ClientContext], Trainer], limits: Disclosure
    ) -> None:
        if config.role is not Role.SERVER:
            _check_job(config)
        super().__init__(config, context, make, limits)

    @cached_property
    @override
    def site(self) -> ExampleTable:
        """The client's examples; most model servers have none."""
        return ExampleTable(self.config.data, self._context.shared_data, self._context.threads)

    @property
    @override
    def _declared(self) -> tuple[DeclaredColumn, ...]:
        return ()

    def begin_trial(self) -> None:
        """Answer the survey for all examples, and name rare classes: a trial has few examples and no other site."""
        self.limits = self.limits.model_copy(update={"min_cell": 1})
        self._answered = Question(), summarise(self.site.undivided(), Question(), self.limits)

    @override
    def prepare(self, preparation: Preparation) -> None:
        """Create the trainer for a model's classes, unless it exists."""
        theirs, own = preparation.design.data_set or TABLE, self.config.data.name
        if preparation.features or (theirs != own and self.config.role is not Role.SERVER):
            raise ArchitectureError(f"the model was trained on the data set {theirs}, but this client has {own}")
        super().prepare(preparation)

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Evaluate on the held-out examples."""
        if self.config.privacy and self.config.privacy.differential and not self.site.holds_out:
            raise RefusedError("privacy.differential: metrics of the training examples have no noise; hold some out")
        return super().evaluate(params, config)

    @override
    def _split(self, rows: Rows, preparation: Preparation) -> Split:
        return self.site.split(rows, preparation)

    @override
    def _fitting(self, preparation: Preparation) -> ExampleTable:
        if self.site.design.outcome is not preparation.design.outcome:
            raise ColumnError("data.parameters.label: only one of the model and this client has a label; use the same")
        return self.site

    @override
    def _begin_strictly(self, offer: Offer, terms: StrictTerms) -> None:
        """Let all jobs use the same examples, so that no two of them differ by a few."""
        if chosen := sorted(offer.chosen - {"classes"}):
            raise RefusedError(f"strict: only the site's policy may set {chosen[0]} of {terms.data}; remove it")

    @override
    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        """There are no columns to combine."""


def _check_job(config: ClientConfig) -> None:
    name = config.data.name
    if not config.traits.trains:
        raise SettingsError(f"strategy {config.site_algorithm.name}: needs a table, not {name}; use FedAvg")
    if differential(config.privacy, PrivacyUnit.RECORD) and config.role is Role.TRAINER:
        given = {to_camel(key) for key, value in config.data.parameters.items() if value is not None}
        if named := sorted(given & {"group", "groupPattern"}):
            found = f"protects single examples, but with data.parameters.{named[0]} a patient has several"
            raise SettingsError(f"privacy.differential: unit Record {found}; keep one example of each, or use Client")
    if config.trainer is None and model_traits(config.model.name).data_set != name:
        remedy = "image-classifier" if name == "images" else "text-classifier or language-model"
        raise SettingsError(f"model {config.model.name}: cannot read the data set {name}; use {remedy}, or a trainer")
