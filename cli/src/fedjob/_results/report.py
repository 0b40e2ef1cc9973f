"""Read the round log and the final model of a complete job, here or on a cluster, and build its report."""

from fedjob._errors import ResultError
from fedjob._results.models import read_model
from fedjob._results.source import ResultSource
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.delivery import as_complete
from fedjob_operator._core.lifecycle.reopening import obstacle
from fedjob_operator._core.state.conditions import TERMINAL
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.document import Report
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._codes.reasons import Reason


def read_report(source: ResultSource) -> Report:
    """Return the report of a job, with its small counts hidden.

    Raises:
        FedjobError: If the job has never been complete or still runs, or its final round cannot be read.
    """
    job = as_complete(source.load())  # a destination that refuses the results must not withhold them
    status = job.status
    name = job.metadata.name
    if not (status.phase is Phase.COMPLETE or _has_failed_to_continue(job)) or status.model is None:
        is_interrupted = status.phase not in TERMINAL and not source.is_running()
        state = "Interrupted" if is_interrupted else status.phase
        why = f" ({status.message})" if status.phase is Phase.FAILED else ""
        raise ResultError(f"job {name} has no results: it is {state}{why}; see fedjob describe {source.target}")
    records = source.rounds(job)[: status.model.round + 1]
    if not records or records[-1].digest != status.model.digest:
        raise ResultError(f"the round log of job {name} lacks its final model; see fedjob verify {source.target}")
    final = resulting_model(job) or status.model
    model = None
    if records[0].survey:  # the report looks into the model only if round 0 has summarised the sites' data
        model, _, _ = read_model(source, job, final.round, final.digest)
    report = report_of(JobResults.of(job, records, model))
    if status.phase is Phase.COMPLETE:
        return report
    # Not the failure's message, which may quote a client's data.
    warning = f"the job failed to continue ({status.reason}), so this report ends with round {status.model.round}"
    return report.model_copy(update={"warnings": (warning, *report.warnings)})


def _has_failed_to_continue(job: FederatedJob) -> bool:
    """Return whether a job that had ended has failed in further rounds, without casting doubt on earlier ones."""
    status = job.status
    is_extended = status.phase is Phase.FAILED and status.extended_after is not None
    return is_extended and status.reason != Reason.DIVERGED and obstacle(status, job.spec) is None
