"""The part ``draft`` of a workload: the questions that the command line asks before a job starts.

A workload's ``draft.py`` has an object ``DRAFT`` of a subclass of `WorkloadDraft`, which adds to the checks of a
manifest. ``fedjob run`` loads that file too, so it should import NumPy only inside the methods that need it.
"""

# ruff: noqa: ARG002 - the defaults ignore the arguments that workloads need

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from pydantic import BaseModel

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import algorithm_name
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import independent_strategy
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.units import Columns
from fedjob_protocol._registry.workloads import part_of_job
from fedjob_protocol.config import ClientConfig


class WorkloadDraft:
    """The answers for jobs without a workload. A workload overrides those that differ."""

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

    def catalogue_errors(self, config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Iterable[tuple[str, str]]:
        """Return each site whose offered data would make the job fail or its result wrong, with a sentence."""
        return ()

    def catalogue_warnings(self, config: ClientConfig, offers: Mapping[str, SiteOffer]) -> Iterable[tuple[str, str]]:
        """Return each site whose offered data differ in a way that may be harmless, with a sentence."""
        return ()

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


def drafting_of(spec: FederatedJobSpec, data: str | None = None) -> WorkloadDraft:
    """Return the part of a job's workload, or else that of its ``data``, or the defaults."""
    return part_of_job("draft", WorkloadDraft, built_in_model_name(spec), independent_strategy(spec), data)
