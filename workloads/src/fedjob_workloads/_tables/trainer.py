"""Tell a client how to read a table, images or texts."""

from collections.abc import Callable
from typing import Final

from typing_extensions import override

from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._lifecycle.workload import WorkloadTrainer
from fedjob_client.errors import RefusedError
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._tables.site.example_trainer import ExampleTrainer
from fedjob_workloads._tables.site.trainer import TableTrainer


class DataSetsPart(WorkloadTrainer):
    """The part ``trainer`` of the data sets ``table``, ``images`` and ``texts``."""

    @override
    def surveyed_trainer(
        self,
        data_set: str,
        config: ClientConfig,
        context: ClientContext,
        make: Callable[[ClientContext], Trainer],
        provenance: ProvenanceTracker,
    ) -> TableTrainer:
        has_examples = data_set in (IMAGES, TEXTS)
        if context.disclosure is None:  # the site's policy has no rules for statistics, and so allows none
            what = f"the data set {data_set}" if has_examples else "a table"
            raise RefusedError(
                f"statistics: {what} needs a data check; allow it with `statistics: {{}}` in the site's policy"
            )
        if not has_examples:
            return TableTrainer(config, context, make, context.disclosure)
        trainer = ExampleTrainer(config, context, make, context.disclosure)
        if config.role is Role.TRAINER:
            provenance.watch(trainer.site.files)
        return trainer


TRAINER: Final = DataSetsPart()
