"""The part ``trainer`` of a workload: the questions that a client asks about a job's trainer and its data.

A workload's ``trainer.py`` has an object ``TRAINER``, of a subclass of `WorkloadTrainer`. The workload of a built-in
model answers `factory`, and that of the data set answers the rest.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.trainer import Array, ClientContext, Trainer, TrainerFactory
from fedjob_protocol._messages.client_api import SurveyRequest
from fedjob_protocol._registry.workloads import MissingWorkloadError, part_of_job
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE, TableSurvey
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig


class WorkloadTrainer:
    """The defaults serve the engine's own models and data sets."""

    def factory(self, config: ClientConfig) -> TrainerFactory:
        """Return the factory of a built-in model's trainer; raise `ClientError` if the job cannot use the model."""
        return BuiltinTrainer.from_context

    def begin_process(self, config: ClientConfig) -> None:
        """Set up a process that will serve only this job, in a pod or a local run."""

    def load_libraries(self) -> None:
        """Import, on the main thread, what must not be imported first by the thread that loads a member's job."""

    def surveyed_trainer(
        self,
        data_set: str,
        config: ClientConfig,
        context: ClientContext,
        make: Callable[[ClientContext], Trainer],
        provenance: ProvenanceTracker,
    ) -> SurveyedTrainer:
        """Return the trainer that answers the survey of a data set, and then calls ``make``; raise `ClientError`."""
        raise DataError(f"data {data_set}: has no data check, but the trainer needs one; use another data set")


class TablesPart(WorkloadTrainer, ABC):
    """The part of the data set ``table``, which also serves the commands that read tables without a job."""

    @abstractmethod
    def survey(self, trainers: Mapping[str, Any]) -> tuple[TableSurvey, Preparation | None]:
        """Survey this part's trainers in one process, by site, and prepare them unless there are errors."""

    @abstractmethod
    def simulated_sites(
        self,
        algorithm: Algorithm,
        sites: Mapping[str, Any],
        model: str,
        parameters: Mapping[str, Any],
        limits: Disclosure,
        folder: Path,
    ) -> dict[str, SurveyedTrainer]:
        """Return a trainer for the data of each site of `simulate`. It may write files to ``folder``."""

    @abstractmethod
    def training_labels(self, request: SurveyRequest) -> dict[int, tuple[Array, int | None]]:
        """For `fedjob partition`: by client with surveyed data, return its labels and the job's number of classes."""


def built_in_factory(config: ClientConfig) -> TrainerFactory:
    """Return the factory of a built-in model's trainer; raise `ClientError` if the job cannot use the model."""
    return _part(model=config.model.name).factory(config)


def data_part(data_set: str) -> WorkloadTrainer:
    """Return the part of the workload that reads a data set; raise `SettingsError` if that is not installed."""
    return _part(data=data_set)


def tables_part() -> TablesPart:
    """Return the part of tables; raise `SettingsError` if they are not installed."""
    part = data_part(TABLE)
    assert isinstance(part, TablesPart)
    return part


def installed_data_part(data_set: str) -> WorkloadTrainer:
    """Return `data_part`, or else the defaults: a custom trainer may read its own files under any name."""
    try:
        return data_part(data_set)
    except SettingsError:
        return WorkloadTrainer()


def _part(*, model: str | None = None, data: str | None = None) -> WorkloadTrainer:
    try:
        return part_of_job("trainer", WorkloadTrainer, model, None, data)
    except MissingWorkloadError as error:
        raise SettingsError(f"model {model}: {error}" if model else f"data {data}: {error}") from None
