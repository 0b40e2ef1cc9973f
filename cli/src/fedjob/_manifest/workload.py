"""The part ``draft`` of a workload: the questions that the command line asks before a job starts.

A workload's ``draft.py`` has an object ``DRAFT`` of a subclass of `WorkloadDraft`, which writes manifests for
``fedjob init`` and adds to their checks. ``fedjob run`` loads that file too, so it should import NumPy only inside the
methods that need it.
"""

# ruff: noqa: ARG002 - the defaults ignore the arguments that workloads need

from collections.abc import Collection
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from fedjob._manifest.request import (
    CatalogueSource,
    Draft,
    ExamplesRequest,
    FederationDraft,
    OfferedExamplesRequest,
    TablesRequest,
)
from fedjob._observer import option
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_name
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import built_in_model_name
from fedjob_protocol._federation.units import Columns
from fedjob_protocol._registry.model_traits import MODEL_OF_ALGORITHM
from fedjob_protocol._registry.workloads import all_parts, part_of_job
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.drafting.declared_columns import declare_inputs, needs_declarations
from fedjob_workloads._tables.drafting.document import check_privacy, prediction_document
from fedjob_workloads._tables.drafting.rehearsal_result import Rehearsal


class WorkloadDraft:
    """The answers for jobs without a workload. A workload overrides those that differ."""

    # A request has no job yet, so every workload is asked about it.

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

    # The engine itself drafts the jobs that predict a column of tables, the label. It asks the model's workload.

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

    # The checks of any manifest, whether drafted or written by hand.

    def missing_here(self, job: FederatedJob, folder: Path) -> list[Problem]:
        """Return the files and libraries, other than data, that this machine lacks. Paths start at ``folder``."""
        return []

    def submission_warnings(self, job: FederatedJob, folder: Path) -> list[str]:
        """Return warnings for a job that is sent to a cluster, such as about files that stay behind."""
        return []

    def ample_memory(self, spec: FederatedJobSpec, folder: Path) -> int | None:
        """Return bytes that surely suffice for a client with PyTorch. With ``None``, a local run measures one."""
        return None

    def survey_errors(self, spec: FederatedJobSpec, rehearsal: Rehearsal) -> list[str]:
        """Return the reasons why a job would fail with these files. They replace the survey's own errors."""
        return []

    def compared_columns(self, config: ClientConfig, used: set[str]) -> set[str]:
        """Return the keys of those ``used`` columns whose kinds and values have to agree in a catalogue."""
        return used

    def missing_column_remedy(self, config: ClientConfig, used: set[str], key: str) -> str | None:
        """Return how a site can offer a column that the job uses in a special way."""
        return None

    def catalogue_problems(self, config: ClientConfig, columns: Columns) -> list[Problem]:
        """Return the problems of a manifest that show only beside the columns that its sites offer."""
        return []

    # The description of a job for its author.

    def title(self, spec: FederatedJobSpec, clients: int | str) -> str:
        """Return a job's summary in one line. ``clients`` is their number, or ``all``."""
        return f"{spec.model.name}, {algorithm_name(spec)}, {clients} clients, {spec.rounds} rounds"

    def noted_settings(self, spec: FederatedJobSpec) -> BaseModel | None:
        """Return the settings, besides data and model, whose change makes the notes of a draft obsolete."""
        return None

    def site_instructions(self, data_names: Collection[str]) -> list[str]:
        """Return how external sites allow the job. Without any lines, they are told to pass ``--algorithm``."""
        return []


def drafting_of(spec: FederatedJobSpec) -> WorkloadDraft:
    """Return the part of a job's workload, or the defaults."""
    # An algorithm that belongs to a model selects no workload without that model.
    strategy = None if spec.strategy.name in MODEL_OF_ALGORITHM else spec.strategy.name
    return part_of_job("draft", WorkloadDraft, built_in_model_name(spec), strategy)


def drafting_of_model(model: str) -> WorkloadDraft:
    """Return the part of a built-in model's workload, or the defaults."""
    return part_of_job("draft", WorkloadDraft, model, algorithm=None)


def all_draftings() -> list[WorkloadDraft]:
    """Return the parts of all workloads."""
    return all_parts("draft", WorkloadDraft)
