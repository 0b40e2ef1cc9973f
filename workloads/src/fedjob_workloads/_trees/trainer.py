"""Tell a client how to run the model ``trees``: its trainer, its reading of the table, and the site's checks.

The client loads `TRAINER` with a job of boosted trees. A *source* reads the table, and a *guard* checks its rows
against the site's policy.
"""

from typing import Final

from typing_extensions import override

from fedjob_client.errors import ArchitectureError
from fedjob_client.trainer import TrainerFactory
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.source import TableJob
from fedjob_workloads._tables.site.workload import TableWorkload
from fedjob_workloads._trees.site.forest_trainer import ForestTrainer
from fedjob_workloads._trees.site.guard import TreeGuard
from fedjob_workloads._trees.site.table import TreeSource, TreeTable


class TreeTrainerPart(TableWorkload):
    """The part ``trainer`` of boosted trees."""

    table_type = TreeTable

    @override
    def factory(self, config: ClientConfig) -> TrainerFactory:
        return ForestTrainer

    @override
    def open_table(self, job: TableJob) -> TableGuard:
        return TreeGuard(TreeSource(job))

    @override
    def check_checkpoint(self, preparation: Preparation) -> None:
        if not preparation.is_raw:  # only trees take their inputs unscaled
            raise ArchitectureError(
                "the job has trees, but the checkpoint has another model; use the model.name of the checkpoint"
            )


TRAINER: Final = TreeTrainerPart()
