"""Choose the one model that is a job's result."""

from fedjob_operator._api.objective import reversed_objective
from fedjob_operator._api.resolve import traits
from fedjob_operator._api.status_models import BestModel, CommittedModel, Metric
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.reasons import Reason


def resulting_model(job: FederatedJob) -> BestModel | CommittedModel | None:
    """Return the job's result, which every reader takes by default: the best model, or else the newest."""
    status = job.status
    objective = job.spec.objective
    # A stored job may have a reversed objective.
    best = None if reversed_objective(job.spec) else status.best_by_objective
    if status.reason == Reason.DIVERGED:
        return best
    if best is None or traits(job.spec).stops_itself:
        return status.model
    if status.choice:
        return best
    # Releases up to 0.6 have delivered the newest model if the evaluations broke off while it still improved.
    has_broken_off = any(row.evaluation_problem and not row.metrics for row in status.recent_rounds[-1:])
    was_improving = objective is not None and Metric(name=objective.metric, value=best.value) in status.metrics
    return status.model if has_broken_off and was_improving else best
