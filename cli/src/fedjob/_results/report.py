"""Read a complete job for its report."""

from fedjob._errors import ResultError
from fedjob._results.models import read_model
from fedjob._results.source import Source
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import TERMINAL
from fedjob_operator._core.steps.stopping import resulting_model
from fedjob_operator._report.job_results import JobResults


def read_study(source: Source) -> JobResults:
    """Read what a report needs.

    Raises:
        FedjobError: If the job is not complete, or its final round cannot be read.
    """
    job = source.load()
    status, name = job.status, job.metadata.name
    if status.phase is not Phase.COMPLETE or status.model is None:
        state = status.phase if status.phase in TERMINAL or source.is_running() else "Interrupted"
        why = f" ({status.message})" if status.phase is Phase.FAILED else ""
        raise ResultError(f"job {name} has no results: it is {state}{why}; see fedjob describe {source.target}")
    records = source.rounds(job)[: status.model.round + 1]
    if not records or records[-1].digest != status.model.digest:
        raise ResultError(f"the round log of job {name} lacks its final model; see fedjob verify {source.target}")
    final = resulting_model(job) or status.model
    model = read_model(source, job, final.round, final.digest)[0] if records[0].survey else None
    return JobResults.of(job, records, model)
