"""Adjust the current round of a job with ``onSilence: LeaveOut`` to the clients that are absent.

Usually a round just goes on: a participant that is left out is reported as failed, and the others suffice. The decision
calls `heed_absence` before it drives the round, for the two cases in which they do not.
"""

from fedjob_operator._api.resolve import traits
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import OnQuorumLoss
from fedjob_operator._core.scheduling.leaving_out import leaves_out, policy_obstacle
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.conditions import missing_clients, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.steps.intents import draw_attempt, needed_reports
from fedjob_operator._core.steps.secure_sums import sealed_clients
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import Purpose


def heed_absence(context: Context) -> Step | None:
    """Return the step that waits for a member, or replaces a participant; ``None`` if the round can go on as it is."""
    current = context.status.current_round
    if current is None or not leaves_out(context):
        return None
    if context.committed_round >= current.number or sealed_clients(context.status, Purpose.UPDATE, current.number):
        return None
    return _await_needed_member(context, current) or _replace_left_out(context, current)


def _await_needed_member(context: Context, current: CurrentRound) -> Step | None:
    """Wait for a member without which other sites would refuse the sum, since their refusal could fail the job."""
    pods = context.pods
    has_sum = current.number > 0 or context.status.survey is not None
    is_waiting_allowed = context.spec.round_policy.on_quorum_loss is OnQuorumLoss.WAIT
    if not has_sum or not is_waiting_allowed or not pods.disconnected & pods.clients.keys():
        return None
    obstacle = policy_obstacle(context, frozenset(pods.wanted) - pods.lost - pods.disconnected)
    if obstacle is None:
        return None
    message = f"round {current.number} waits: {obstacle}; {missing_clients(context)}"
    return Step(status=progressing(context, context.status, Reason.WAITING_FOR_CLIENTS, message, holds=False))


def _replace_left_out(context: Context, current: CurrentRound) -> Step | None:
    """Give the place of a participant that is left out to the next in rank. The others keep their updates."""
    missing = context.pods.left_out.intersection(current.selected)
    view = context.view(current.number)
    if view is not None and view.attempt == current.attempt and not view.roster:
        missing = missing.difference(view.reported)
    if not missing:
        return None
    needs_each = traits(context.spec).has_queries  # every query goes to every participant
    if not needs_each and len(current.selected) - len(missing) >= needed_reports(context, current.number):
        return None
    if draw(context, round_number=current.number, resample=current.resample) == current.selected:
        return None
    attempt = current.attempt + 1
    status = draw_attempt(context, context.status, number=current.number, attempt=attempt, resample=current.resample)
    return Step(status=status)
