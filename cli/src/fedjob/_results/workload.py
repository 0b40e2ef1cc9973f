"""The questions about a job's result that a workload answers with the object ``EXPORT`` in its ``export.py``.

A workload is a kind of job with its own folder in `fedjob_workloads`. It may add a format to `fedjob model pull` and
`Model.save`, describe its models for `fedjob model show`, and word what commands print when one of its jobs has ended.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, NamedTuple, Protocol, TypeAlias

from fedjob._results.inputs import Inputs
from fedjob_operator._api.spec import built_in_model_name
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.document import Report
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol._registry.workloads import all_parts, part_of_job
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_protocol.aggregator_api import RoundRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class FileFormat:
    """A format of a workload in which a model is one file."""

    purpose: str
    """The words after its name in a list of formats, beginning with "for"."""
    suffix: str
    """The ending of the default file name."""
    convert: Callable[[FederatedJob, Block, Sequence[RoundRecord], str], tuple[bytes, Sequence[str]]]
    """Takes the job, a checkpoint, the round log, and the file name as typed, which may be empty. Returns the content
    and notes for the user. Raises `FedjobError` if the model, which may be of any job, does not fit the format."""
    convert_in_project: Callable[[bytes, Sequence[OfferedColumn]], tuple[bytes, Sequence[str]]] | None = None
    """The same for a project's researcher, who has only the checkpoint and the project's columns."""


class FolderWriter(Protocol):
    """A function that writes a model as a folder."""

    def __call__(  # noqa: PLR0913 - named options
        self,
        job: FederatedJob,
        model: Block,
        digest: str,
        card: Mapping[str, Any],
        folder: Path,
        *,
        force: bool,
        is_own: bool,
        description: ModelDescription | None,
        base: str | None,
    ) -> None:
        """Write the folder, or raise `FedjobError`.

        With ``is_own``, the model has one client's personal layers. ``description`` is that of round 0, and ``base``
        the user's name or folder of the pretrained base.
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderFormat:
    """A format of a workload in which a model is a folder on this machine."""

    card: str
    """The name of the model card within the folder."""
    write: FolderWriter
    purpose: str = "for a folder"


ModelFormat: TypeAlias = FileFormat | FolderFormat


class SuggestedFolder(NamedTuple):
    """The arguments of the `fedjob model pull` that commands suggest for a job."""

    format: str
    name: str


class WorkloadExport:
    """A workload's formats and words for results. These defaults serve a job that belongs to no workload."""

    formats: ClassVar[Mapping[str, ModelFormat]] = {}
    """The workload's formats by the value of ``--format``, besides safetensors, npz and pt."""
    remedies: ClassVar[Mapping[Reason, str]] = {}
    """The advice of `fedjob describe` by the cause of a failure, where the usual advice does not fit."""
    results_name: ClassVar[str] = "the results"
    """The name for what `result_lines` prints."""
    predicts_from_report: ClassVar[bool] = False
    """True if `fedjob predict` asks `report_predictions`, and loads no checkpoint."""

    def model_summary(self, checkpoint: Block) -> tuple[dict[str, Any], list[str]]:  # noqa: ARG002
        """Describe a model for `fedjob model show`, as fields of its JSON and as lines.

        Every workload is asked about every model, since the volume of a deleted job may lack the spec.
        """
        return {}, []

    def suggested_folder(self, job: FederatedJob) -> SuggestedFolder | None:  # noqa: ARG002
        """Return the folder as which users usually want the job's model; ``None`` if they want a file."""
        return None

    def no_model_message(self, job: FederatedJob, target: str) -> str:
        """Refuse to save or apply a model, for a workload whose rules yield none. ``target`` is the job as typed."""
        return f"job {job.metadata.name} has no model to save or apply; see `fedjob report {target}`"

    def report_predictions(self, report: Report, inputs: Inputs, time: float | None) -> PredictedColumns | None:  # noqa: ARG002
        """Predict with a model that is in a report; return ``None`` for a report of another workload.

        Every workload is asked, since a project's researcher has the report without its job.
        """
        return None

    def result_lines(self, report: Report) -> list[str]:  # noqa: ARG002
        """Return what `fedjob run` and `watch` print at the end, for a workload whose rules yield no model."""
        return []


def export_of(job: FederatedJob) -> WorkloadExport:
    """Return the answers of a job's workload."""
    return part_of_job("export", WorkloadExport, built_in_model_name(job.spec), job.spec.strategy.name)


def all_exports() -> list[WorkloadExport]:
    """Return the answers of every workload."""
    return all_parts("export", WorkloadExport)


def workload_formats() -> dict[str, ModelFormat]:
    """Return the formats of all workloads by name."""
    return {name: added for export in all_exports() for name, added in export.formats.items()}
