"""Tell a client how to read a table, images or texts."""

# ruff: noqa: PLC0415 - a job needs few of the `checks`
import logging
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._lifecycle.workload import TablesPart
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.errors import RefusedError
from fedjob_client.trainer import Array, ClientContext, Trainer
from fedjob_protocol._messages.client_api import SurveyRequest
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._runtime.environment import UNREAD_DRAFT_VARIABLE
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import IMAGES, TEXTS, TableSurvey
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._tables.checks.proposals import refuse_unread_draft
from fedjob_workloads._tables.reading.reader import load_libraries
from fedjob_workloads._tables.site.example_trainer import ExampleTrainer
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.site.without_pandas import hide_pandas


class DataSetsPart(TablesPart):
    """The part ``trainer`` of the data sets ``table``, ``images`` and ``texts``."""

    load_libraries = staticmethod(load_libraries)

    @override
    def begin_process(self, config: ClientConfig) -> None:
        hide_pandas(config)
        # The job's owner reads this log. It tells missing and rare values, which the noise is meant to hide.
        if differential(config.privacy, PrivacyUnit.RECORD):
            logging.getLogger(TableTrainer.__module__).setLevel(logging.ERROR)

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
        if has_examples:
            examples = ExampleTrainer(config, context, make, context.disclosure)
            if config.role is Role.TRAINER:
                provenance.watch(examples.site.files)
            trainer: TableTrainer = examples
        else:
            trainer = TableTrainer(config, context, make, context.disclosure)
        if UNREAD_DRAFT_VARIABLE in os.environ:
            refuse_unread_draft(trainer.site)
        return trainer

    @override
    def survey(self, trainers: Mapping[str, Any]) -> tuple[TableSurvey, Preparation | None]:
        from fedjob_workloads._tables.checks.local_survey import survey_here

        return survey_here(trainers)

    @override
    def simulated_sites(
        self,
        algorithm: Algorithm,
        sites: Mapping[str, Any],
        model: str,
        parameters: Mapping[str, Any],
        limits: Disclosure,
        folder: Path,
    ) -> dict[str, SurveyedTrainer]:
        from fedjob_workloads._tables.checks.simulated_sites import table_trainers

        return table_trainers(algorithm, sites, model, parameters, limits, folder)

    @override
    def training_labels(self, request: SurveyRequest) -> dict[int, tuple[Array, int | None]]:
        from fedjob_workloads._tables.checks.shares import training_labels

        return training_labels(request)


TRAINER: Final = DataSetsPart()
