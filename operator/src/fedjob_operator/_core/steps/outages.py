"""Decide whether a round waits for the members that have lost their connection, and say why.

A member is a client that its site runs. A round that can commit without a disconnected member goes on at once. If it
cannot, ending the attempt would gain nothing, and cost the others their masked uploads. So the attempt stays open, and
the member may return until the deadline. The seal fixes the parties of a secure sum for good.
"""

from collections.abc import Collection
from dataclasses import dataclass

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._core.diagnostics.transfers import shown_transfer, stalls
from fedjob_operator._core.scheduling.leaving_out import sum_obstacle
from fedjob_operator._core.state.clients import client_titles
from fedjob_operator._core.state.conditions import departed_members, missing_clients, progressing
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.steps.intents import needed_clients, needed_reports
from fedjob_operator._core.steps.secure_sums import clients_of, sealed_clients
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol.aggregator_api import RoundView, Way


@dataclass(frozen=True, slots=True, kw_only=True)
class Outage:
    """The disconnected participants that an attempt waits for."""

    clients: frozenset[int]
    obstacle: str
    """The reason why the round cannot go on without them."""


def awaited_outage(context: Context, current: CurrentRound, view: RoundView | None) -> Outage | None:
    """Return the outage that an attempt has to sit out; ``view`` is the aggregator's, once it runs that attempt."""
    pods = context.pods
    if not pods.disconnected:
        return None
    wanted = frozenset(pods.wanted) - pods.lost
    participants = wanted.intersection(clients_of(view.roster) if view and view.roster else current.selected)
    participants -= {failure.client for failure in view.failed} if view else set()
    is_masked = current.number > 0 and secure_aggregation(context.spec.privacy) is not None
    # A client may leave after its upload, but a party still has to reveal its seed.
    finished = frozenset(view.reported if view and not is_masked else ())
    gone = departed_members(context) - finished
    away = frozenset(index for index in participants & gone if _may_return(context, index))
    others = (participants - gone) | finished
    if not away or len(others | away) < needed_reports(context, current.number):
        return None
    obstacle = _obstacle(context, current, others)
    if obstacle is None or _can_select_others(context, current, wanted - departed_members(context)):
        return None
    return Outage(clients=away, obstacle=obstacle)


def _may_return(context: Context, index: int) -> bool:
    """Return whether a member is only disconnected, and neither left out nor of another protocol."""
    pods = context.pods
    pod = pods.clients.get(index)
    is_unfit = pod is not None and pod.exit is not None and pod.exit.reason is not Reason.CLIENT_LOST
    return index in pods.disconnected and index not in pods.left_out and not is_unfit


def _obstacle(context: Context, current: CurrentRound, clients: Collection[int]) -> str | None:
    """Return why the round cannot be committed with these clients alone."""
    if sealed := sealed_clients(context.status, Purpose.UPDATE, current.number):
        return seal_obstacle(context, current, absent=set(sealed).difference(clients))
    needed = needed_reports(context, current.number)
    if len(clients) < needed:
        return f"it needs {needed} updates, and the others have {len(clients)}"
    return sum_obstacle(context, clients) if current.number > 0 else None


def _can_select_others(context: Context, current: CurrentRound, present: frozenset[int]) -> bool:
    """Return whether another selection of participants would do without the disconnected ones."""
    is_directed = current.number > 0 and context.seen.direction is not None  # a Flower ServerApp has chosen them
    if is_directed or present.issubset(current.selected) or len(present) < needed_clients(context, current.number):
        return False
    return _obstacle(context, current, present) is None


def seal_obstacle(context: Context, current: CurrentRound, *, absent: Collection[int]) -> str | None:
    """Say which absent clients are in the round's sealed sum, with the way out; ``None`` if none is."""
    sealed = sealed_clients(context.status, Purpose.UPDATE, current.number) or ()
    missing = [index for index in sealed if index in absent]
    if not missing:
        return None
    cause = f"the sum is sealed with {client_titles(context.job, missing)}"
    danger = "a second sum without a party would show its input"
    remedy = f"start it again with its state folder, or start a new job from the model of round {current.number - 1}"
    return f"{cause}, and {danger}; {remedy} with spec.model.initFrom"


def with_outage(
    context: Context, status: FederatedJobStatus, outage: Outage, view: RoundView, *, is_idle: bool
) -> FederatedJobStatus:
    """Return the status that names an outage. The job counts as waiting once no other participant is at work."""
    assert status.current_round is not None
    names = client_titles(context.job, sorted(outage.clients))
    message = f"round {status.current_round.number} waits for {names} until its deadline: {outage.obstacle}"
    uploads = (each for each in view.transfers or () if each.way is Way.UP and each.client in outage.clients)
    stalled = stalls(context.job, ((each.client, shown_transfer(each)) for each in uploads))
    message = "; ".join(filter(None, [message, missing_clients(context), stalled]))
    reason = Reason.WAITING_FOR_CLIENTS if is_idle else Reason.ROUND_IN_PROGRESS
    return progressing(context, status, reason, message, holds=not is_idle)
