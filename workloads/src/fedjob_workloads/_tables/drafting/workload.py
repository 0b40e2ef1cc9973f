"""The questions of a draft for tables, images or texts, with the answers for a job that predicts a label.

The parts ``draft`` of studies, trees and fine-tuning extend `TableDraft`.
"""

# ruff: noqa: ARG002 - the defaults ignore the arguments that workloads need

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from typing_extensions import override

from fedjob._federation.findings import Findings
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._manifest.workload import WorkloadDraft
from fedjob._observer import option
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.workload import independent_strategy
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.units import Columns, offered_columns, used_columns
from fedjob_protocol._registry.workloads import all_parts, part_of_job
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.catalogue.class_checks import class_errors, class_warnings
from fedjob_workloads._tables.catalogue.column_checks import column_errors, column_warnings, missing_columns
from fedjob_workloads._tables.drafting.declared_columns import declare_inputs, needs_declarations
from fedjob_workloads._tables.drafting.document import check_privacy, prediction_document
from fedjob_workloads._tables.drafting.request import Draft, ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal


class ColumnUse(NamedTuple):
    """The use that a job makes of the columns of data frames, by their keys."""

    read: Collection[str]
    named: Collection[str] = ()
    """Those that a formula names itself, and not by a dot."""
    needs_order: Callable[[str, Sequence[str], bool], bool] | None = None
    """Takes a key, its categories, and whether their type is ordered. True if the job has to be told their order."""


class TableDraft(WorkloadDraft):
    """Drafts and checks the manifests of jobs on tables, images or texts."""

    # A request has no job yet, so every workload is asked about it.

    def argument_names(self) -> Collection[str]:
        """Return the keywords of the Python API, in camelCase, that belong in ``request.study``."""
        return ()

    def arguments_in_full(self, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return keywords of the Python API without this workload's short forms; raise `ValueError`."""
        return arguments

    def column_use(self, request: TablesRequest, columns: Collection[str]) -> ColumnUse | None:
        """Return how the job uses the ``columns`` that may be inputs, or ``None`` to leave the request to others."""
        return None

    def check_request(self, request: TablesRequest) -> None:
        """Raise `UsageError` if a request names a model of this workload with options that do not fit it."""

    def from_files(self, request: TablesRequest | ExamplesRequest) -> Draft | None:
        """Draft a job from files on this machine, or return ``None`` to leave the request to others.

        For tables, this is called again if the first draft has found columns of patients or personal data.
        """
        return None

    def from_options(self, request: TablesRequest) -> dict[str, Any] | None:
        """Return the manifest of `from_files` if it does not depend on the files, so that `fit` need not read them."""
        return None

    def from_catalogue(
        self, request: TablesRequest | OfferedExamplesRequest, source: CatalogueSource
    ) -> FederationDraft | None:
        """Draft a job for a federation, or return ``None`` to leave the request to others."""
        return None

    # The draft of a job that predicts a column, the label, asks the model's workload.

    def label_document(self, request: TablesRequest, model: str, strategy: dict[str, Any]) -> dict[str, Any]:
        """Return the manifest as far as it needs no data. ``strategy`` is empty if the model brings its algorithm."""
        return prediction_document(request, model, strategy)

    def early_problems(self, spec: FederatedJobSpec) -> list[Problem]:
        """Return the problems for which that manifest is refused before any data are read."""
        return []

    def adapt_to_files(self, document: dict[str, Any], rehearsal: Rehearsal) -> list[str]:
        """Complete that manifest in place from the survey of its files, and return notes."""
        notes = []
        if needs_declarations(document, rehearsal):
            notes += declare_inputs(document, rehearsal)
            check_privacy(document)
        alternative = f"{option('--formula')} estimates effects from all complete rows"
        return [*notes, f"this job builds a model to predict; {alternative}"]

    def catalogue_notes(self, document: dict[str, Any]) -> list[str]:
        """Return notes on that manifest if it is drafted from a catalogue."""
        return []

    def declare_label(self, document: dict[str, Any], config: ClientConfig, columns: Columns) -> str | None:
        """Describe the label in a manifest from a catalogue, and return a note.

        This is asked under secure aggregation, where no site tells its labels. If the result is ``None``, the caller
        lists the label's classes itself.
        """
        return None

    # The checks of a manifest against its files, or against the catalogue.

    def survey_errors(self, spec: FederatedJobSpec, rehearsal: Rehearsal) -> list[str]:
        """Return the reasons why a job would fail with these files. They replace the survey's own errors."""
        return []

    def compared_columns(self, config: ClientConfig, used: set[str]) -> set[str]:
        """Return the keys of those ``used`` columns whose kinds and values have to agree in a catalogue."""
        return used

    def missing_column_remedy(self, config: ClientConfig, used: set[str], key: str) -> str | None:
        """Return how a site can offer a column that the job uses in a special way."""
        return None

    @override
    def catalogue_errors(self, config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
        columns = offered_columns(offers, config.data.name)
        used = used_columns(config, columns)
        yield from missing_columns(config, offers, partial(self.missing_column_remedy, config, used))
        yield from column_errors(config, columns, self.compared_columns(config, used))
        yield from class_errors(config, offers)

    @override
    def catalogue_warnings(self, config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Findings:
        yield from column_warnings(config, offers)
        yield from class_warnings(config, offers)


def drafting_of(spec: FederatedJobSpec) -> TableDraft:
    """Return the part of a job's workload, or the defaults."""
    return part_of_job("draft", TableDraft, built_in_model_name(spec), independent_strategy(spec))


def drafting_of_model(model: str) -> TableDraft:
    """Return the part of a built-in model's workload, or the defaults."""
    return part_of_job("draft", TableDraft, model, algorithm=None)


def all_draftings() -> list[TableDraft]:
    """Return the parts of all workloads."""
    return all_parts("draft", TableDraft)
