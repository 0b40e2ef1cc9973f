"""End a job with the strategy Newton: it is complete only if it has converged."""

from typing import Final

from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.core.conditions import finish
from fedjob_operator.core.context import Context
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tables.fit import Fit, FitState

_REMEDY: Final = "list columns in data.parameters.ignore, or set strategy.parameters.ridge, such as to 1"


def with_fit(context: Context, status: FederatedJobStatus, fit: Fit) -> FederatedJobStatus:
    """Return the status after a step that was adopted."""
    steps = status.rounds.committed
    match fit.state:
        case FitState.CONVERGED:
            reason, message = Reason.CONVERGED, f"converged after {steps} steps"
        case FitState.COLLINEAR:
            found = "these columns are constant or follow from one another, so their effects cannot be told apart"
            reason, message = Reason.COLLINEAR_COLUMNS, f"{found} (collinear): {fit.message}; {_REMEDY}"
        case FitState.SEPARATED:
            found = "these columns predict the outcome of some rows perfectly, so their estimates have no limit"
            reason, message = Reason.SEPARATION, f"{found} (separation): {fit.message}; {_REMEDY}"
        case FitState.MOVING if steps >= context.spec.rounds:
            found = f"no convergence within {steps} steps; still moving: {fit.message}"
            reason, message = Reason.NOT_CONVERGED, f"{found}; raise spec.rounds to 40; if they separate, {_REMEDY}"
        case FitState.MOVING:
            return status
    return finish(status, failed=reason is not Reason.CONVERGED, reason=reason, message=message, now=context.now)
