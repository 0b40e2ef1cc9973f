"""Stand in for the trainer of images or texts, until the classes of all sites are known.

The client creates an `ExampleTrainer` for the data sets ``images`` and ``texts``. It treats them as a table with a
label and no inputs. So it answers the survey before round 1, keeps the site's limits, and creates the real trainer once
a model lists the classes in its preparation.
"""

from collections.abc import Callable
from functools import cached_property
from typing import Any

from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer, repeated_patients
from fedjob_client._training.surveyed import PredictionInputs
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import ArchitectureError, ColumnError, RefusedError, SettingsError
from fedjob_client.trainer import ClientContext, Params, Trainer
from fedjob_protocol._numerics.patients import has_repeats
from fedjob_protocol._privacy.settings import DeclaredColumn, PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE, Question
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._tables.site.example_prediction import answer_for_examples
from fedjob_workloads._tables.site.example_table import ExampleTable
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.source import TableJob, TableSource
from fedjob_workloads._tables.site.statistics import summarise
from fedjob_workloads._tables.site.trainer import TableTrainer


class ExampleTrainer(TableTrainer):
    """A `TableTrainer` for the data sets ``images`` and ``texts``."""

    has_examples = True
    table_source: "_ExampleSource"

    def __init__(
        self, config: ClientConfig, context: ClientContext, make: Callable[[ClientContext], Trainer], limits: Disclosure
    ) -> None:
        if config.role is not Role.SERVER:
            _check_job(config)
        super().__init__(config, context, make, limits)

    @override
    def _open(self, job: TableJob) -> TableGuard:
        return _ExampleGuard(_ExampleSource(job))

    @property
    @override
    def site(self) -> ExampleTable:
        """The client's examples. They are listed on first use, since most model servers have none."""
        return self.table_source.site

    @override
    def begin_trial(self) -> None:
        """Answer the survey of `fedjob try` from all examples, and name rare classes too.

        A trial trains on a few examples, and has no other site that could name the classes which these lack.
        """
        self.table_source.limits = self.limits.model_copy(update={"min_cell": 1})
        summary = summarise(self.site.undivided(), Question(), self.limits)
        self._last_answer = (Question(), summary)

    @override
    def prepare(self, preparation: Preparation) -> None:
        """Create the trainer for a model's classes, unless it exists."""
        trained_on = preparation.design.data_set or TABLE
        here = self.config.data.name
        has_other_data = trained_on != here and self.config.role is not Role.SERVER
        was_trained_on_columns = bool(preparation.features)
        if was_trained_on_columns or has_other_data:
            raise ArchitectureError(f"the model was trained on the data set {trained_on}, but this client has {here}")
        super().prepare(preparation)

    @override
    def held_out_groups(self) -> Array | None:
        rows = self.site.test
        return rows.units if rows.listing.has_patients else None

    @override
    def check_evaluated_rows(self) -> None:
        has_noise = self.config.privacy and self.config.privacy.differential
        if has_noise and not self.site.holds_out:
            raise RefusedError("privacy.differential: metrics of the training examples have no noise; hold some out")
        super().check_evaluated_rows()

    @override
    def predicted(self, params: Params, asked: PredictionInputs) -> dict[str, Any]:
        return answer_for_examples(self, params, asked)


class _ExampleSource(TableSource):
    """Lists images or texts in place of reading a table."""

    @cached_property
    @override
    def site(self) -> ExampleTable:
        site = ExampleTable(self.config.data, self.context.shared_data, self.context.threads)
        has_noise = self.config.privacy and self.config.privacy.differential  # then no row may decide on a refusal
        if not has_noise and self.config.role is not Role.SERVER:
            site.refuse_faults()
        return site

    @property
    @override
    def declared_columns(self) -> tuple[DeclaredColumn, ...]:
        return ()

    @override
    def table_for(self, preparation: Preparation) -> ExampleTable:
        if self.site.design.outcome is not preparation.design.outcome:
            raise ColumnError("data.parameters.label: only one of the model and this client has a label; use the same")
        return self.site

    @override
    def examples(self, rows: Rows, preparation: Preparation) -> Split:
        return self.site.split(rows, preparation)


class _ExampleGuard(TableGuard):
    """The checks of examples, whose only column is the label."""

    @override
    def check_file(self, offer: Offer) -> None:
        """Refuse a job that sets data parameters at a site, except for ``classes``, and examples of unnamed patients.

        All jobs then use the same examples. If two differed by a few, a subtraction would show these.
        """
        if set_by_job := sorted(offer.chosen - {"classes"}):
            raise RefusedError(f"data: only the site's policy may set {set_by_job[0]} of {offer.data}; remove it")
        if not offer.demands_group:
            return
        for key, ids in self.source.site.train.table.identifiers.items():  # there are none with ``group``
            if has_repeats(ids[ids >= 0]):
                raise repeated_patients(key, offer.data)

    @override
    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        """Accept, since there are no columns to combine."""


def _check_job(config: ClientConfig) -> None:
    """Raise `SettingsError` if the job's algorithm, privacy or model does not fit images or texts."""
    name = config.data.name
    if not config.traits.trains:
        raise SettingsError(f"strategy {config.site_algorithm.name}: needs a table, not {name}; use FedAvg")
    if differential(config.privacy, PrivacyUnit.RECORD) and config.role is Role.TRAINER:
        parameters = {to_camel(key) for key, value in config.data.parameters.items() if value is not None}
        if grouping := sorted(parameters & {"group", "groupPattern"}):
            problem = f"protects single examples, but with data.parameters.{grouping[0]} a patient has several"
            raise SettingsError(f"privacy.differential: unit Record {problem}; keep one example of each, or use Client")
    if config.trainer is None and model_traits(config.model.name).data_set != name:
        raise SettingsError(f"model {config.model.name}: cannot read the data set {name}; use {_readers_of(name)}")


def _readers_of(data_set: str) -> str:
    """Name the built-in models that take a data set, with the classifiers first, and the alternative to them."""
    models = [name for name, traits in MODEL_TRAITS.items() if traits.data_set == data_set]
    if not models:
        return "a trainer"
    models.sort(key=lambda name: MODEL_TRAITS[name].generates_text)
    return f"{' or '.join(models)}, or a trainer"
