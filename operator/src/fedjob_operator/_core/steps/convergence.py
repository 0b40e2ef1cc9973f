"""End a job when its algorithm has reached its result or cannot reach one, or when it has no further round.

The decision calls `concluded` after each committed round. The round's record may have a conclusion, the sentence with
which an algorithm says that it has finished, or the state of a regression's fit. An algorithm that stops by itself has
no result before that, so its job fails if it reaches ``spec.rounds`` first.
"""

from typing import Final

from fedjob_operator._api.resolve import traits
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._core.diagnostics.round_faults import UNTRAINED, ends_untrained
from fedjob_operator._core.state.conditions import failed, finish
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.steps.divergence import final_divergence
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.fit import Fit, FitState
from fedjob_protocol.aggregator_api import RoundRecord

_REMEDY: Final = (
    "list columns in data.parameters.ignore, or set strategy.parameters.omitInestimable to true to estimate the "
    "others, or strategy.parameters.ridge to shrink all"
)


def concluded(context: Context, status: FederatedJobStatus, record: RoundRecord) -> FederatedJobStatus:
    """Return the status, which already has the round of this record, as that of a finished job if the round ends it."""
    if record.conclusion is not None:
        return finish(status, failed=False, reason=Reason.CONVERGED, message=record.conclusion, now=context.now)
    if record.fit is not None:
        return with_fit(context, status, record.fit)
    if traits(context.spec).stops_itself and record.round >= context.spec.rounds:
        message = f"{context.spec.strategy.name} has no result after {record.round} rounds; raise spec.rounds"
        return finish(status, failed=True, reason=Reason.NOT_CONVERGED, message=message, now=context.now)
    return status


def with_fit(context: Context, status: FederatedJobStatus, fit: Fit) -> FederatedJobStatus:
    """Return the status after a step of a regression. The job goes on only while the estimates are still moving."""
    steps = status.rounds.committed
    match fit.state:
        case FitState.CONVERGED:
            reason = Reason.CONVERGED
            message = f"converged after {steps} steps"
        case FitState.COLLINEAR:
            reason = Reason.COLLINEAR_COLUMNS
            cause = "these columns are constant or follow from one another, so their effects cannot be told apart"
            message = f"{cause} (collinear): {fit.message}; {_REMEDY}"
        case FitState.SEPARATED:
            reason = Reason.SEPARATION
            cause = "these columns predict the outcome of some rows perfectly, so their estimates have no limit"
            message = f"{cause} (separation): {fit.message}; {_REMEDY}"
        case FitState.MOVING if steps >= context.spec.rounds:
            reason = Reason.NOT_CONVERGED
            cause = f"no convergence within {steps} steps; still moving: {fit.message}"
            message = f"{cause}; raise spec.rounds to {max(40, 2 * steps)}; if they separate, {_REMEDY}"
        case FitState.MOVING:
            return status
    return finish(status, failed=reason is not Reason.CONVERGED, reason=reason, message=message, now=context.now)


def completed(context: Context, status: FederatedJobStatus, reason: Reason, message: str) -> FederatedJobStatus:
    """Return the status of a job that has no further round. It fails if its last model is no valid result."""
    if traits(context.spec).stops_itself:
        # Such an algorithm ends the job in its last round. It only gets here if spec.rounds was lowered meanwhile.
        return failed(context, status, Reason.NOT_CONVERGED, "spec.rounds ended before the convergence").status
    if status.rounds.committed == 0 and not status.initial_metrics:
        return failed(context, status, Reason.EVALUATION_FAILED, _why_not_evaluated(status)).status
    if divergence := final_divergence(context.spec, status):
        return failed(context, status, Reason.DIVERGED, divergence).status
    if ends_untrained(status):
        return failed(context, status, Reason.MODEL_UNCHANGED, UNTRAINED).status
    if status.choice and status.choice.is_outdated:  # no figure shows that it is still the best
        status = status.model_copy(update={"best": None})
    return finish(status, failed=False, reason=reason, message=message, now=context.now)


def _why_not_evaluated(status: FederatedJobStatus) -> str:
    problem = status.recent_rounds[-1].evaluation_problem if status.recent_rounds else None
    cause = problem or "spec.rounds became 0 only after it was committed"
    return f"the initial model has no metrics: {cause}"
