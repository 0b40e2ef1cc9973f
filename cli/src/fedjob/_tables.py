"""The part ``commands`` of the workload of tables: all that commands and the Python API do with a site's files.

The flags and the documented names are in this package, and `TableCommands` does their work. Without the workloads,
`table_commands` raises `MissingWorkloadError`. ``arguments`` are the keywords of a call, as the user has written them.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from fedjob_protocol._registry.workloads import load_part

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from fedjob._cluster.client import Cluster
    from fedjob._local.folder import RunFolder
    from fedjob._local.locations import Location
    from fedjob._manifest.request import CatalogueSource
    from fedjob_operator._api.v1alpha1 import FederatedJob
    from fedjob_operator._report.document import Report
    from fedjob_protocol._federation.project_api import ProjectView
    from fedjob_protocol._federation.requested_analysis import RequestedAnalysis
    from fedjob_protocol._runtime.forkserver import ForkServer
    from fedjob_protocol._tables.preparation import Preparation
    from fedjob_protocol._tables.summary import TableSurvey


class NotedDraft(NamedTuple):
    """A drafted manifest, with the lines of `Job.notes` and the warnings to show at once."""

    document: dict[str, Any]
    lines: tuple[str, ...]
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestDraft:
    """A researcher's analysis that is ready to be signed."""

    analysis: RequestedAnalysis
    subject: str
    notes: tuple[str, ...]
    warnings: tuple[str, ...]


class FitCall(NamedTuple):
    """A call of `fedjob.fit`. Without a ``folder``, the run is not kept."""

    tables: Any
    arguments: Mapping[str, Any]
    name: str
    local_baseline: bool
    folder: Path | None


class ComparedData(NamedTuple):
    """The files of all sites, as a job would see them."""

    survey: TableSurvey
    preparation: Preparation | None
    contents: list[str]
    """A line for each site and column. `rows` has the same as records."""
    rows: list[dict[str, Any]]
    findings: list[str]
    """The notes, warnings and errors as lines."""


class TableCommands(ABC):
    """The work of the commands that read tables, images or texts. Each method may raise `FedjobError`."""

    @abstractmethod
    def init(
        self, file: Path, options: Mapping[str, Any], cluster: Cluster | None, *, fine_tunes: bool, force: bool
    ) -> None:
        """Write the manifest for the options of ``fedjob init``."""

    @abstractmethod
    def draft(self, data: str, paths: Any, arguments: Mapping[str, Any]) -> NotedDraft:
        """Draft a job from the files of a data set, for `Job.from_tables`, `from_images` and `from_texts`."""

    @abstractmethod
    def draft_offered(self, source: CatalogueSource, arguments: Mapping[str, Any]) -> NotedDraft:
        """Draft a job from a catalogue, for `Federation.job`."""

    @abstractmethod
    def draft_request(self, federation: str, view: ProjectView, arguments: Mapping[str, Any]) -> RequestDraft:
        """Draft an analysis in a project, for `Project.fit` and `request`."""

    @abstractmethod
    def fit(self, call: FitCall, forks: ForkServer) -> tuple[Report, Sequence[str]]:
        """Draft and run a job, and return its report with the notes of its draft."""

    @abstractmethod
    def compare(self, job: FederatedJob, folder: Path, import_path: str) -> ComparedData:
        """Survey a job's files, whose paths start at ``folder``, without starting it."""

    @abstractmethod
    def file_inputs(self, path: Location, raw: bytes, text_parameters: Mapping[str, Any] | None = None) -> list[Any]:
        """Return the rows of numbers in a file to predict for; with the parameters of ``texts``, its texts."""

    @abstractmethod
    def frame_rows(self, frame: Any) -> AbstractContextManager[list[dict[str, Any]]]:
        """Provide the rows of a data frame to a block that predicts, and explain errors that their types cause."""

    @abstractmethod
    def spelt(self, lines: Sequence[str], folder: RunFolder, job: FederatedJob) -> Sequence[str]:
        """Return messages about a run with each ``column=level`` as the files spell it."""


def table_commands() -> TableCommands:
    """Return the part; raise `MissingWorkloadError`."""
    part = load_part("tables", "commands", TableCommands)  # type: ignore[type-abstract] # it is never created here
    assert part is not None
    return part


def with_spelt_levels(lines: Sequence[str], folder: RunFolder, job: FederatedJob) -> Sequence[str]:
    """Return `TableCommands.spelt` of messages that may name a level, and others unchanged."""
    if job.status.survey and job.status.warnings and any("=" in line for line in lines):
        return table_commands().spelt(lines, folder, job)
    return lines
