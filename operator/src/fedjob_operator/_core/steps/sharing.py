"""Let the workers of a stateless group share a round's participants evenly.

The guests are a part of the intent: they are dealt once, when the round opens, and stored in the status. So each pass,
a restarted operator and a repeated attempt all send the same tasks.

The deal changes in one way only: if a worker goes away, its guests return to their own workers. So its loss costs no
other client's update. If both workers then deliver a client, the aggregator counts the first.
"""

from collections.abc import Iterable, Sequence
from statistics import median_low

from fedjob_operator._api.resolve import training_of
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._api.stateless import is_stateless
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.status_rounds import CurrentRound, Guests
from fedjob_operator._core.scheduling.deal import deal
from fedjob_operator._core.state.clients import client_group, clients_per_pod, groups_of, pod_clients
from fedjob_operator._core.state.conditions import with_round
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import PodPhase, PodView
from fedjob_operator._core.steps.hosts import announced
from fedjob_protocol._privacy.credentials import range_name


def _sharing_groups(context: Context) -> list[tuple[LayoutEntry, ClientGroup]]:
    """Return the stateless groups with several workers."""
    packed = ((entry, group) for entry, group in groups_of(context.job) if 1 < clients_per_pod(group) < entry.count)
    return [(entry, group) for entry, group in packed if is_stateless(context.spec, group)]


def shared_ranges(context: Context) -> tuple[str, ...] | None:
    """Return the ranges of clients within which the aggregator lets one worker answer for another's."""
    ranges = (range(entry.first, entry.first + entry.count) for entry, _ in _sharing_groups(context))
    return tuple(map(range_name, ranges)) or None


def dealt(context: Context, current: CurrentRound) -> tuple[Guests, ...] | None:
    """Return the guests of an attempt that opens; ``None`` if the job shares nothing."""
    if current.guests is not None or current.number == 0:
        return current.guests
    earlier = context.status.current_round
    if (
        earlier
        and earlier.guests is not None
        and (earlier.number, earlier.selected) == (current.number, current.selected)
    ):
        return earlier.guests  # the workers still have their sums
    groups = _sharing_groups(context)
    guests: dict[int, tuple[int, ...]] = {}
    for entry, group in groups:
        for workers in _peers(context, entry, group):
            guests |= deal(_own_work(context, group, workers, current.selected))
    return tuple(Guests(worker=worker, clients=guests[worker]) for worker in sorted(guests)) if groups else None


def _peers(context: Context, entry: LayoutEntry, group: ClientGroup) -> Iterable[list[int]]:
    """Return the workers of a group that can share, in sets with one kind of device, which decides the last bits."""
    by_backend: dict[str, list[int]] = {}
    overdue = frozenset(context.status.clients.overdue)  # they may hang
    for worker in range(entry.first, entry.first + entry.count, clients_per_pod(group)):
        if worker in context.pods.ready and worker not in overdue:
            info = context.seen.infos[context.pods.clients[worker].incarnation]
            if info.takes_guests:
                by_backend.setdefault(info.backend, []).append(worker)
    return by_backend.values()


def _own_work(
    context: Context, group: ClientGroup, workers: Sequence[int], selected: Sequence[int]
) -> dict[int, dict[int, int]]:
    """Return the work of each worker's own participants: their examples, unless all take the same number of steps."""
    own: dict[int, dict[int, int]] = {worker: {} for worker in workers}
    pods = context.pods
    homes = {index: pods.clients[index].index for index in selected if index in pods.ready}
    examples = {index: _examples(context, index) for index, home in homes.items() if home in own}
    known = [count for count in examples.values() if count is not None]
    are_equal = not known or training_of(context.spec, group).local_steps
    typical = median_low(known or [1])
    for index, count in examples.items():
        own[homes[index]][index] = 1 if are_equal else max(typical if count is None else count, 1)
    return own


def _examples(context: Context, index: int) -> int | None:
    info = announced(context, index)
    return info.examples if info else None


def guests_among(
    context: Context, current: CurrentRound, pod: PodView, clients: Iterable[int]
) -> dict[int, int | None] | None:
    """Return the guests in a pod's task, each with the examples that it has at home; ``None`` if the pod takes none."""
    info = context.seen.infos.get(pod.incarnation)
    if current.guests is None or info is None or not info.takes_guests:
        return None
    if not is_stateless(context.spec, client_group(context.job, pod.index)):
        return None
    own = pod_clients(context.job, pod.index)
    return {index: _examples(context, index) for index in clients if index not in own}


def recalled(context: Context, current: CurrentRound, pending: Iterable[int]) -> FederatedJobStatus | None:
    """Return the status without the guests of workers that have gone before delivering them; ``None`` if none has."""
    if not current.guests:
        return None
    awaited = frozenset(pending)
    kept = tuple(
        guests for guests in current.guests if awaited.isdisjoint(guests.clients) or _serves(context, guests.worker)
    )
    if kept == current.guests:
        return None
    return with_round(context.status, current, guests=kept)


def _serves(context: Context, worker: int) -> bool:
    """Return whether a worker can train guests. One that a restarted operator has yet to ask is assumed to."""
    pod = context.pods.clients.get(worker)
    if pod is None or pod.phase is not PodPhase.READY or context.state is None:
        return False
    if worker in context.pods.left_out:
        return False
    info = context.seen.infos.get(pod.incarnation)
    return info is None or (info.takes_guests and worker in context.pods.ready)
