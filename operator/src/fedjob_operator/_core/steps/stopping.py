"""Decide when a job is complete.

The decision asks `completion` after each committed round. A job is complete after its last round, when ``spec.stop``
ends it early, or when its privacy budget is spent.
"""

from collections.abc import Mapping

from fedjob_operator._api.resolve import num_clients
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ObjectiveMode
from fedjob_operator._core.state.observed import Direction
from fedjob_operator._core.steps.budget import exhaustion
from fedjob_operator._core.steps.choice import current_choice, is_chosen_by_objective
from fedjob_operator._core.steps.participation import trained_clients
from fedjob_protocol._codes.metric_names import foremost
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.wire import MAX_METRIC_NAME


def usable_metrics(spec: FederatedJobSpec, metrics: Mapping[str, float]) -> dict[str, float]:
    """Return the metrics that fit into a status, by number and length of their names; the objective's comes first."""
    wanted = spec.objective.metric if spec.objective else None
    names = sorted(metrics, key=lambda name: (name != wanted, name))
    usable = [name for name in names if 1 <= len(name) <= MAX_METRIC_NAME]
    kept = foremost(usable, first=wanted)  # as many as a message can have
    return {name: metrics[name] for name in kept}


def completion(
    spec: FederatedJobSpec, status: FederatedJobStatus, direction: Direction | None = None
) -> tuple[Reason, str] | None:
    """Return why the job is complete, judging by committed and evaluated rounds; ``None`` if it is not.

    A job has a ``direction`` if a Flower ServerApp chooses its rounds, which may also end it.
    """
    if early := _stops_early(spec, status):
        return early
    if status.rounds.committed == spec.rounds == 0:
        return Reason.ROUNDS_COMPLETED, "the initial model is evaluated, and spec.rounds is 0"
    if status.rounds.committed >= spec.rounds:
        return Reason.ROUNDS_COMPLETED, f"all {spec.rounds} rounds are committed"
    if direction and direction.has_ended:
        return Reason.ROUNDS_COMPLETED, f"the strategy ended after {status.rounds.committed} of {spec.rounds} rounds"
    return exhaustion(spec, status)


def _stops_early(spec: FederatedJobSpec, status: FederatedJobStatus) -> tuple[Reason, str] | None:
    stop = spec.stop
    objective = spec.objective
    if stop is None or objective is None:
        return None
    choice = current_choice(spec, status, status.rounds.committed + 1)
    if choice.is_outdated or not is_chosen_by_objective(spec, choice.basis):
        return None
    reached = status.best.value if status.best else None
    if stop.target is not None and reached is not None:
        ahead = reached - stop.target if objective.mode is ObjectiveMode.MAX else stop.target - reached
        # A client with personal layers evaluates only once it has trained, and a few may reach the target by chance.
        if ahead >= 0 and not (spec.model.exclude and trained_clients(status) < num_clients(spec)):
            return Reason.TARGET_REACHED, f"{objective.metric} {reached:.6g} reached the target {stop.target:g}"
    last = status.last_improvement
    if last is None or stop.patience_rounds is None:
        return None
    waited = choice.compared - last.round - choice.skipped
    if waited >= stop.patience_rounds:
        message = f"{objective.metric} has not improved on {last.value:.6g} of round {last.round} for {waited} rounds"
        margin = f" by more than {stop.min_delta:g} (minDelta)" if stop.min_delta else ""
        return Reason.NO_IMPROVEMENT, message + margin
    return None
