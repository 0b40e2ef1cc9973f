"""The questions that the code of tables asks the part ``trainer`` of studies, trees and fine-tuning.

The methods of `TableWorkload` serve custom trainers and the engine's own models.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need
from typing import ClassVar, NamedTuple

from fedjob_client._lifecycle.workload import WorkloadTrainer
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.surveyed import TrialRound
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ArchitectureError
from fedjob_client.trainer import Trainer
from fedjob_protocol._federation import analyses
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._registry.builtin import STRATEGIES, WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.model_traits import MODEL_OF_ALGORITHM
from fedjob_protocol._registry.workloads import part_of_job
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import Algorithm, State
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.pooled.submission import Analysis, CohortRows
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.source import TableJob, TableSource


class NamedAnalysis(NamedTuple):
    """An analysis on a consent screen."""

    name: str
    """Quoted, since another organisation has chosen it."""
    analysis: analyses.Analysis
    is_new: bool
    """True if the steward has yet to decide on it."""


class TableWorkload(WorkloadTrainer):
    """Opens a job's table, and describes it to the commands that check a job."""

    table_type: ClassVar[type[SiteTable]] = SiteTable
    """The class that reads a file given only the model's name, as `fedjob partition` does."""
    has_costly_factory: ClassVar[bool] = False
    """True if `factory` may download files. `fedjob survey` then calls it once for all clients."""

    def open_table(self, job: TableJob) -> TableGuard:
        """Return the site's checks of the job, around the source that will read its table."""
        return TableGuard(TableSource(job))

    def project_analysis(self, config: ClientConfig, project: Project, rows: CohortRows) -> Analysis:
        """Return the job as a project's pooled rules see it; raise `RefusedError` only for what needs no rows."""
        return Analysis()

    def cohort_rows(self, project: Project, table: Table, since: Array | None, epoch: int) -> CohortRows | None:
        """Return a table in which the expressions of a project can be computed, if this workload knows them."""
        return None

    def side_by_side(
        self,
        named: Sequence[NamedAnalysis],
        read: Callable[[frozenset[str]], Table | None],
        sample: Sequence[str],
        min_cell: int,
    ) -> list[str]:
        """Compare the conditions of analyses, on the rows that ``read`` gives and that meet those of ``sample``."""
        return []

    def check_checkpoint(self, preparation: Preparation) -> None:
        """Raise `ArchitectureError` if a checkpoint encodes rows in a way that the checks of `open_table` miss."""
        if preparation.is_raw:  # its inputs are neither standardised nor filled in
            raise ArchitectureError(
                "the checkpoint has trees, but the job has another model; use the model.name of the checkpoint"
            )

    def compare_sites(
        self, sources: Mapping[str, TableSource], survey: TableSurvey, preparation: Preparation
    ) -> TableSurvey:
        """Add the findings of the workload's statistics to a survey of named sites that are all in this process."""
        return survey

    def rehearse(
        self,
        config: ClientConfig,
        site_names: Sequence[str],
        survey: TableSurvey,
        preparation: Preparation,
        run_first_rounds: Callable[[Algorithm, int], State],
    ) -> Rehearsal | None:
        """Check a job further after the survey of `fedjob survey`; return ``None`` if there is no such check."""
        return None

    def trial_round(self, config: ClientConfig, site: SiteTable) -> TrialRound | None:
        """Return the output of `fedjob try`, or ``None`` to let it take round 1 with this site alone."""
        return None

    def check_unloaded(self, site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> list[str] | None:
        """Return the site's values for `fedjob-client check` without loading the job, or ``None`` to have it loaded.

        Use this if loading would download files. ``state`` returns the site's state folder.
        """
        return None

    def check_loaded(self, config: ClientConfig, trainer: Trainer) -> list[str] | None:
        """Return the site's values for `fedjob-client check`, or ``None`` for the usual ones of a training."""
        return None

    def audited_columns(self, trainer: Trainer) -> list[str] | None:
        """Return the columns that an accepted job reads.

        With ``None``, the audit log records the job's inputs and its label.
        """
        return None


def trainer_part_of(config: ClientConfig, algorithm: Algorithm | None = None) -> TableWorkload:
    """Return the part of a job's workload. In a simulation, ``algorithm`` replaces the one that the job names."""
    algorithm_name = config.site_algorithm.name
    for name in WORKLOAD_OF_ALGORITHM:
        parameters: type = STRATEGIES[name]  # a built-in algorithm inherits from its parameters
        if isinstance(algorithm, parameters):
            algorithm_name = name
    # If an algorithm belongs to one model, the job's model chooses the part. Otherwise a job could name that algorithm
    # for another trainer, and get only the checks that were written for that model.
    belongs_to_model = algorithm_name in MODEL_OF_ALGORITHM
    if algorithm_name in WORKLOAD_OF_ALGORITHM and not belongs_to_model:
        return part_of_job("trainer", TableWorkload, None, algorithm_name)
    return trainer_part_of_model(None if config.trainer else config.model.name)


def trainer_part_of_model(model: str | None) -> TableWorkload:
    """Return the part of a built-in model's workload. Pass ``None`` for a custom trainer."""
    return part_of_job("trainer", TableWorkload, model, None)


def cohort_rows(project: Project, table: Table, since: Array | None = None, epoch: int = 0) -> CohortRows:
    """Return a table in which a project's subset and ledger can be computed. ``since`` is the epoch of each row."""
    for part in parts_with_formulas():
        if (rows := part.cohort_rows(project, table, since, epoch)) is not None:
            return rows
    raise AssertionError("no workload computes formulas")


def parts_with_formulas() -> Iterator[TableWorkload]:
    """Yield the parts of the workloads that belong to no model. Those of models may take long to import."""
    for algorithm in WORKLOAD_OF_ALGORITHM:
        if algorithm not in MODEL_OF_ALGORITHM:
            yield part_of_job("trainer", TableWorkload, None, algorithm)
