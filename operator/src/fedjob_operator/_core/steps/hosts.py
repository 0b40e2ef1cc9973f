"""Calls to hosts: pods with several clients, which get one request for all that are concerned.

A round limits the weight of an update by the numbers of examples of all its participants, so it needs those before it
opens. A host counts a client's examples only when it is asked. It is asked two rounds ahead, so that the counts are
there when a round ends, and the next one can open with one write of the status.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.actions import CountExamples
from fedjob_operator._core.state.clients import clients_per_pod, guest_workers
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import Observed, PodView
from fedjob_protocol._messages.client_api import ClientInfo
from fedjob_protocol._messages.host_api import ClientCount, CountRequest

MAX_ASKED: Final = 1000
"""Most clients in one request for counts, so that the answer does not grow too large."""


def has_hosts(spec: FederatedJobSpec) -> bool:
    """Return whether any clients of a job share a pod."""
    return any(clients_per_pod(group) > 1 for group in spec.client_groups)


def by_pod(
    context: Context, clients: Iterable[int], training: CurrentRound | None = None
) -> Iterator[tuple[PodView, list[int]]]:
    """Yield the ready pods of some clients, each with its share. For a round's ``training``, guests are elsewhere."""
    pods = context.pods
    workers = guest_workers(training)
    shares: dict[int, tuple[PodView, list[int]]] = {}
    for index in clients:
        resident = workers.get(index, index)
        if resident in pods.ready:
            pod = pods.clients[resident]
            _, share = shares.setdefault(pod.index, (pod, []))
            share.append(index)
    yield from shares.values()


def announced(context: Context, index: int) -> ClientInfo | ClientCount | None:
    """Return the numbers of examples and labels that a participant has told; ``None`` if they are unknown.

    If clients get pods only on demand, most have told nothing when a round opens. The request that opens it must be the
    same when it is repeated, so even the known numbers are not used.
    """
    if has_on_demand_pods(context.spec):
        return None
    return _report(context.seen, context.pods.clients.get(index), index)


def _report(seen: Observed, pod: PodView | None, index: int) -> ClientInfo | ClientCount | None:
    if pod is None:
        return None
    if index == pod.index:  # a pod describes its first client when it becomes ready
        return seen.infos.get(pod.incarnation)
    return seen.counts.get(pod.incarnation, {}).get(index)


def countings(context: Context, clients: Sequence[int], *, is_ahead: bool = False) -> list[CountExamples]:
    """Return the calls that ask hosts about those of some clients that have not been `announced`."""
    if has_on_demand_pods(context.spec) or not has_hosts(context.spec):
        return []
    seen = context.seen
    pods = context.pods.clients
    unknown = (index for index in clients if _report(seen, pods.get(index), index) is None)
    calls = []
    for pod, share in by_pod(context, unknown):
        request = CountRequest(job_uid=context.job.training_uid, clients=tuple(share[:MAX_ASKED]), is_ahead=is_ahead)
        calls.append(CountExamples(pod=pod, request=request))
    return calls


def countings_ahead(context: Context, number: int) -> list[CountExamples]:
    """Return the `countings` for the two rounds after round ``number``, if their participants follow from the seed."""
    are_chosen_by_flower = context.seen.direction is not None
    if not has_hosts(context.spec) or are_chosen_by_flower or number >= context.spec.rounds:
        return []
    last_round = min(number + 2, context.spec.rounds)
    clients: list[int] = []
    for round_number in range(number + 1, last_round + 1):
        clients += draw(context, round_number=round_number, resample=0)
    return countings(context, tuple(dict.fromkeys(clients)), is_ahead=True)
