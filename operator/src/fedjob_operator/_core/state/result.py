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
    best = None if reversed_objective(job.spec) else status.best  # a stored job may have such an objective
    if status.reason == Reason.DIVERGED:
        return best
    if best is None or traits(job.spec).stops_itself:
        return status.model
    # If the evaluations broke off while the model still improved, nothing shows that the newest is worse.
    has_broken_off = any(row.evaluation_problem and not row.metrics for row in status.recent_rounds[-1:])
    was_improving = objective is not None and Metric(name=objective.metric, value=best.value) in status.metrics
    return status.model if has_broken_off and was_improving else best
