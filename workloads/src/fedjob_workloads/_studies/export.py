"""The words of the command line for a study that has ended.

A study has no model to export: its checkpoints only record the progress of its sums. So `fedjob run` and `watch` print
its estimates, `model pull` points to its report, and `predict` applies the equation in that report.
"""

import json
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob._errors import DataError, UsageError, file_errors
from fedjob._local.processes import run_module
from fedjob._results.inputs import Inputs
from fedjob._results.workload import WorkloadExport
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.document import Report
from fedjob_operator._report.plain_text import estimate_lines
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_workloads._studies.paper.labels import WARNING_STARTS
from fedjob_workloads._studies.schemas.equation import stored_equation

_START_AGAIN: Final = "Correct the formula, its settings or the tables as the message says, and start a new job."


class StudyExport(WorkloadExport):
    """Presents the estimates of a study in place of a model."""

    remedies: ClassVar[Mapping[Reason, str]] = {Reason.STRATEGY_FAILED: _START_AGAIN, Reason.DATA_ERROR: _START_AGAIN}
    results_name = "the estimates"
    predicts_from_report = True

    @override
    def no_model_message(self, job: FederatedJob, target: str) -> str:
        return (
            f"job {job.metadata.name} estimates a formula, and has no model to save; its coefficients are in "
            f"`fedjob report {target} -o json`, and `fedjob predict {target}` applies them"
        )

    @override
    def report_predictions(self, report: Report, inputs: Inputs, time: float | None) -> PredictedColumns | None:
        if report.model is None:
            return None
        try:
            equation = stored_equation(report.model_extra or {})
            equation.baselines_at(time)
        except ValueError as error:
            raise UsageError(str(error)) from None
        request = {"equation": equation.model_dump(mode="json", by_alias=True), "time": time, "id": inputs.id_column}
        return _predicted_by_client(request, inputs.content(takes_files=True))

    @override
    def result_lines(self, report: Report) -> list[str]:
        """Return the table of estimates. Other warnings than these were printed when they reached the status."""
        of_labels = [f"warning: {line}" for line in report.warnings if line.startswith(WARNING_STARTS)]
        return [f"result: {report.title}", *estimate_lines(report), *of_labels]


def _predicted_by_client(request: Mapping[str, Any], content: Mapping[str, Any]) -> PredictedColumns:
    """Let a process that may import the client predict for a file, or for the objects in a ``body``."""
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        files = {}
        for name, raw in content.get("files", {}).items():
            with file_errors(copy := Path(scratch, "inputs")):
                copy.write_bytes(raw)  # the original may be a pipe
            files[name] = str(copy)
        text = json.dumps({**request, "files": files, "objects": content.get("body", {}).get("inputs")})
        done = run_module(f"{__package__}.new_rows.program", folder=Path(scratch), task="predicting", text=text)
    if done.returncode:
        raise DataError(done.stderr)
    return PredictedColumns(**json.loads(done.stdout))


EXPORT: Final = StudyExport()
