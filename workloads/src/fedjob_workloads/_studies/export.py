"""The words of the command line for a study that has ended.

A study has no model to export: its checkpoints only record the progress of its sums. So `fedjob run` and `watch` print
its estimates, and `model pull` and `predict` point to its report.
"""

from collections.abc import Mapping
from typing import ClassVar, Final

from typing_extensions import override

from fedjob._observer import option
from fedjob._results.workload import WorkloadExport
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.document import Report
from fedjob_operator._report.plain_text import estimate_lines
from fedjob_protocol._codes.reasons import Reason

_START_AGAIN: Final = "Correct the formula, its settings or the tables as the message says, and start a new job."


class StudyExport(WorkloadExport):
    """Presents the estimates of a study in place of a model."""

    remedies: ClassVar[Mapping[Reason, str]] = {Reason.STRATEGY_FAILED: _START_AGAIN, Reason.DATA_ERROR: _START_AGAIN}
    results_name = "the estimates"

    @override
    def no_model_message(self, job: FederatedJob, target: str) -> str:
        return (
            f"job {job.metadata.name} estimates a formula, and has no model to save or apply; its coefficients are in "
            f"`fedjob report {target} -o json`. To predict, draft a job with {option('--label')}"
        )

    @override
    def result_lines(self, report: Report) -> list[str]:
        """Return the table of estimates. The warnings were printed when they reached the status."""
        return [f"result: {report.title}", *estimate_lines(report)]


EXPORT: Final = StudyExport()
