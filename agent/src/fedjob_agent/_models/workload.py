"""The questions that a site asks a workload about the model of a job that has ended.

A workload is a kind of job with its own folder in `fedjob_workloads`. For `fedjob-client predict`, it answers with the
object ``PREDICT`` in its ``predict.py``; for `fedjob-client export --format`, with ``SITE_EXPORT`` in
``site_export.py``. Both run at the site alone: they send nothing, and must import or open nothing that the job names.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Protocol, TypeAlias

from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import TABLES
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._registry.workloads import all_parts, is_installed, part_of_job
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig

Predictions: TypeAlias = tuple[Iterator[list[Any]], list[str]]
"""The lines of a table of predictions, beginning with its header, and notes on the inputs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReceivedModel:
    """A model that a site wants to predict with."""

    serving: ClientConfig
    """The configuration with which `load_job` loads it."""
    class_names: Mapping[str, Any]
    """The classes as the job's manifest spells them, by the normalised form in which values are compared."""
    origin: str
    """The words that tell the user where its file is."""


class WorkloadPredict:
    """A workload's way to apply its models at a site. Tables answer for the models of no other workload."""

    predicts_from_report: ClassVar[bool] = False
    """True if the model is in a job's report, so that `report_predictions` applies it in place of `predictions`."""

    def report_predictions(
        self, report: Mapping[str, Any], files: Mapping[str, bytes], parameters: Mapping[str, Any], site: str
    ) -> PredictedColumns:
        """Predict from a report's JSON for a file, read with the policy's data ``parameters``; raise `ClientError`."""
        raise SettingsError("the job's report has no model to apply; ask the coordinator for the model")

    def check_has_model(self, report: Path) -> None:
        """Raise `SettingsError` if the workload's jobs give no model, but only the ``report``."""

    def served_model(self, job: ClientConfig, policy: SitePolicy) -> ModelConfig:
        """Return the settings with which the model is loaded; raise `ClientError` if the policy forbids that."""
        return job.model

    def served_data(self, job: ClientConfig) -> DataConfig:
        """Return the kind of data that the loaded model takes. It has no path."""
        return DataConfig(name=TABLE)

    def predictions(self, model: ReceivedModel, path: Path, parameters: Mapping[str, Any]) -> Predictions:
        """Predict for new inputs, read with the data ``parameters`` of the site's policy; raise `ClientError`."""
        raise SettingsError(f"the model was not trained on tables; load {model.origin} in your own program")


def file_content(path: Path) -> bytes:
    """Read a file for a prediction; raise `DataError`."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise DataError(f"{path} cannot be read: {error.strerror}") from None


class ModelWriter(Protocol):
    """A function that writes a site's model in one format."""

    def __call__(self, folder: AgentFolder, job: str, path: Path, *, is_alone: bool, force: bool) -> list[str]:
        """Write the model, and return the lines to print.

        Args:
            folder: The site's folder.
            job: The name of a job, or the start of its id. It may be of any workload.
            path: The file or folder to write.
            is_alone: Write the model that the site has trained alone.
            force: Replace an existing file.

        Raises:
            ClientError: If the site has no such model, or it does not fit the format.
            OSError: If it cannot be written.
        """


class WorkloadSiteExport:
    """The formats in which a site can write a workload's models, besides safetensors."""

    formats: ClassVar[Mapping[str, ModelWriter]] = {}
    """The writers by the value of ``--format``."""


def predict_of(job: ClientConfig) -> WorkloadPredict:
    """Return the part that applies a job's model."""
    built_in_model = None if job.trainer else job.model.name
    data = TABLE if is_installed(TABLES) else None  # the job has the site's name for its data
    return part_of_job("predict", WorkloadPredict, built_in_model, job.site_algorithm.name, data)


def site_formats() -> dict[str, ModelWriter]:
    """Return the writers of all workloads by the name of their format."""
    exports = all_parts("site_export", WorkloadSiteExport)
    return {name: writer for export in exports for name, writer in export.formats.items()}
