"""Predict with a model that is in a job's report, and not in its checkpoints. The job's workload does the work."""

from fedjob._errors import UsageError
from fedjob._observer import option
from fedjob._results.inputs import Inputs
from fedjob._results.report import read_report
from fedjob._results.source import Source
from fedjob._results.workload import all_exports
from fedjob_operator._report.document import Report
from fedjob_protocol._storage.prediction_table import PredictedColumns


def report_predictions(report: Report, inputs: Inputs, time: float | None = None) -> PredictedColumns:
    """Return the predictions for a table; raise `FedjobError`."""
    if inputs.inputs is None or inputs.images or inputs.texts or inputs.image_size or inputs.is_inverted:
        raise UsageError(f"this model predicts for the rows of a table; give only {option('--inputs')}")
    for export in all_exports():
        if (answer := export.report_predictions(report, inputs, time)) is not None:
            return answer
    raise UsageError(f"the report of job {report.job} has no model to apply; keep its run, and use run.predict()")


def job_predictions(source: Source, inputs: Inputs, which: str | None, *other_choices: object) -> PredictedColumns:
    """Return the predictions of a job's report, unless the user has named another checkpoint, model or trainer."""
    if which not in (None, "best", "final") or any(choice is not None for choice in other_choices):
        options = f"{option('--checkpoint')}, {option('--model')} and {option('--trainer-path')}"
        raise UsageError(f"this job has only the model of its report; omit {options}")
    return report_predictions(read_report(source), inputs)
