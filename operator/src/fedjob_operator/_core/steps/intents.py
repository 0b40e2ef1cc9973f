"""Write the intent of an attempt at a round into the job's status.

The intent is ``status.currentRound``: the number of the round, the attempt, its participants and, once they are ready,
its deadline. It is stored before any call follows from it, so an operator that restarts makes the same calls.

The decision calls `intend` between two rounds. After a failed attempt, `repeat_attempt` keeps the participants, and
`draw_attempt` selects new ones. The exception is a sealed round, in which secure aggregation has fixed whose updates
count. Its sum may have been read, so every further attempt has the same clients and weights.
"""

from fedjob_operator._api.resolve import (
    evaluates_apart,
    has_on_demand_pods,
    min_clients,
    min_reports,
    traits,
    update_weighting,
    weight_limit,
)
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import IntentState, LateJoiners
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.clients import client_indices
from fedjob_operator._core.state.conditions import failed, missing_clients, num_available, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import after
from fedjob_operator._core.steps.csv_columns import intended_columns
from fedjob_operator._core.steps.divergence import describe_divergence, recovered
from fedjob_operator._core.steps.hosts import announced, countings
from fedjob_operator._core.steps.secure_sums import sealed_clients
from fedjob_operator._core.steps.sharing import dealt
from fedjob_operator._core.steps.survey import intended_survey
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol.aggregator_api import Weighting


def intend(context: Context, status: FederatedJobStatus) -> Step:
    """Write the intent of the next round into the status, if enough clients are available."""
    number = status.rounds.committed + 1
    if num_available(context) < needed_clients(context, number):
        message = too_few_clients(context)
        return Step(status=progressing(context, status, Reason.WAITING_FOR_CLIENTS, message, holds=False))
    recovery = status.recovery
    # Clients may have begun attempt 1 during the evaluation, from the model that has diverged.
    may_have_begun = recovery is not None and recovery.round == number and evaluates_apart(context.spec)
    return Step(status=draw_attempt(context, status, number=number, attempt=2 if may_have_begun else 1))


def recover(context: Context, status: FederatedJobStatus) -> Step:
    """Begin the next round from the best model, as the training diverged; fail the job the second time."""
    recovering = recovered(status, number=status.rounds.committed + 1)
    if recovering is None:
        return failed(context, status, Reason.DIVERGED, describe_divergence(context.spec, status))
    return intend(context, recovering)


def needed_clients(context: Context, number: int) -> int:
    """Return the number of clients that must be available for a round; one creates the initial model."""
    return 1 if number == 0 else min_clients(context.spec)


def needed_reports(context: Context, number: int) -> int:
    """Return the number of updates without which a round cannot be committed."""
    if sealed := sealed_clients(context.status, Purpose.UPDATE, number):
        return len(sealed)
    direction = context.seen.direction  # set if a Flower ServerApp chooses the participants
    current = context.status.current_round
    if direction and current:
        quorum = direction.min_reports or min_reports(context.spec)
        return min(quorum, len(current.selected))
    return 1 if number == 0 else min_reports(context.spec)


def too_few_clients(context: Context) -> str:
    """Return the message that says how many clients are available, and why the others are not."""
    state = "left" if has_on_demand_pods(context.spec) else "ready"
    counted = f"{num_available(context)} of {min_clients(context.spec)} needed clients are {state}"
    return f"{counted}; {missing_clients(context)}"


def draw_attempt(
    context: Context, status: FederatedJobStatus, *, number: int, attempt: int = 1, resample: int = 0
) -> FederatedJobStatus:
    """Return the status with a new attempt and new participants; ``resample`` counts the round's earlier selections."""
    selected = draw(context, round_number=number, resample=resample)
    were_silent = status.current_round.were_silent if status.current_round else None
    current = CurrentRound(
        number=number, attempt=attempt, resample=resample, selected=selected, were_silent=were_silent
    )
    return _with_attempt(context, status, current)


def repeat_attempt(
    context: Context, status: FederatedJobStatus, current: CurrentRound, *, attempt: int = 1
) -> FederatedJobStatus:
    """Return the status with a new attempt with the same participants; its number is at least ``attempt``."""
    update = {
        "attempt": max(attempt, current.attempt + 1),
        "state": IntentState.PROVISIONING,
        "deadline": None,
        "reported": 0,
        "progress": None,
    }
    return _with_attempt(context, status, current.model_copy(update=update))


def _with_attempt(context: Context, status: FederatedJobStatus, current: CurrentRound) -> FederatedJobStatus:
    """Return the status with an attempt that starts now. If it can open at once, that needs no second write."""
    boot_id = context.state.boot_id if context.state else None  # the attempt holds until the aggregator restarts
    current = current.model_copy(update={"boot_id": boot_id, "started_at": context.now})
    sealed = sealed_clients(status, Purpose.UPDATE, current.number)
    if sealed and status.current_round:
        current = current.model_copy(update={"selected": sealed, "max_weight": status.current_round.max_weight})
    are_ready = context.pods.ready.issuperset(current.selected)
    if are_ready and not countings(context, current.selected):  # no pod has yet to count examples
        current = with_open_intent(context, current)
    if status.start_time is None:
        status = _started(context, status)
    status = status.model_copy(update={"current_round": current})
    reason = Reason.ROUND_IN_PROGRESS if current.state is IntentState.OPEN else Reason.PROVISIONING
    return progressing(context, status, reason, attempt_title(current, status))


def _started(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of a job that starts now. Clients that are not ready are late joiners."""
    update: dict[str, object] = {
        "start_time": context.now,
        "startup": None,
        "survey": intended_survey(context),
        "columns": intended_columns(context),
    }
    if context.spec.late_joiners is LateJoiners.REFUSE:
        late = tuple(index for index in client_indices(status.layout) if index not in context.pods.ready)
        update["clients"] = status.clients.model_copy(update={"late_indices": late})
    return status.model_copy(update=update)


def with_open_intent(context: Context, current: CurrentRound) -> CurrentRound:
    """Return the intent with deadline, limit of weights and guests. A repeated attempt keeps the last two."""
    deadline = after(context.now, context.spec.round_policy.deadline_seconds)
    is_sealed = sealed_clients(context.status, Purpose.UPDATE, current.number) is not None
    limit = current.max_weight
    if not limit and not is_sealed:
        limit = max_weight(context, current)
    update = {"state": IntentState.OPEN, "deadline": deadline, "max_weight": limit, "guests": dealt(context, current)}
    return current.model_copy(update=update)


def max_weight(context: Context, current: CurrentRound) -> int | None:
    """Return the largest number of examples that an update of the round counts with; ``None`` if there is no limit."""
    if current.number == 0 or update_weighting(context.spec) is Weighting.UNIFORM:
        return None
    # If the clients keep arrays between rounds, as in Scaffold, a client's weight must not depend on who else trains.
    if traits(context.spec).keeps_memory:
        return context.spec.strategy.max_examples
    infos = [announced(context, index) for index in current.selected]
    return weight_limit(context.spec.strategy, [info.examples for info in infos if info])


def attempt_title(current: CurrentRound, status: FederatedJobStatus) -> str:
    """Return a description of the attempt, such as ``round 3, attempt 2 with 5 clients``."""
    if current.number == 0:
        return "creating the initial model"
    attempt = f", attempt {current.attempt}" if current.attempt > 1 else ""
    recovery = status.recovery
    origin = ""
    if recovery is not None and recovery.round == current.number:
        factor = recovery.learning_rate_factor
        origin = f", from the model of round {recovery.base.round} with {factor:g} times the learning rate"
    return f"round {current.number}{attempt} with {len(current.selected)} clients{origin}"
