"""Read the tables, curves and texts that an algorithm has stored in its final round, to print them after a run."""

from fedjob._results.source import Source
from fedjob_operator._api.resolve import traits
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.result import resulting_model
from fedjob_protocol.algorithms import Result


def final_results(source: Source, job: FederatedJob) -> tuple[Result, ...]:
    """Return the results of a complete job; raise `FedjobError` if its rounds cannot be read."""
    model = resulting_model(job)
    if job.status.phase is not Phase.COMPLETE or model is None:
        return ()
    if not traits(job.spec).has_site_code:  # its clients only send plain updates, so the result is the model
        return ()
    records = source.rounds(job, since=model.round, limit=1)
    return tuple(result for record in records for result in record.results or ())
