"""Calls to hosts: pods with several clients, which get one request for all that are concerned.

A host counts a client's examples when the client is first selected, since the limit of a round's weights needs those of
all participants. It is asked two rounds ahead and counts while the aggregator commits, so that the next round can open
with one write of the status, however soon that commit ends.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._core.scheduling.selection import draw
from fedjob_operator._core.state.actions import ClientApi, CountExamples
from fedjob_operator._core.state.clients import clients_per_pod, hosted_clients
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import Observed, PodView
from fedjob_protocol._messages.client_api import ClientInfo
from fedjob_protocol._messages.host_api import ClientCount, CountRequest

MAX_ASKED: Final = 1000
"""Clients in one request for counts, so that the answer stays within the limit."""


def has_hosts(spec: FederatedJobSpec) -> bool:
    """Return whether any clients of a job share a pod."""
    return any(clients_per_pod(group) > 1 for group in spec.client_groups)


def is_host(context: Context, pod: PodView) -> bool:
    """Return whether a pod speaks the protocol of hosts."""
    return hosted_clients(context.job, pod.role, pod.index) is not None


def by_pod(context: Context, clients: Iterable[int]) -> Iterator[tuple[PodView, list[int]]]:
    """Yield the ready pods of some clients, each with its share of them."""
    pods = context.pods
    shares: dict[int, list[int]] = {}
    for index in clients:
        if index in pods.ready:
            shares.setdefault(pods.clients[index].index, []).append(index)
    for share in shares.values():
        yield pods.clients[share[0]], share


def announced(context: Context, index: int) -> ClientInfo | ClientCount | None:
    """Return a participant's report about its data.

    With on-demand pods most participants are not there yet, and a repeated request has to be the same: none is used.
    """
    if has_on_demand_pods(context.spec):
        return None
    return _report(context.seen, context.pods.clients.get(index), index)


def _report(seen: Observed, pod: PodView | None, index: int) -> ClientInfo | ClientCount | None:
    if pod is None:
        return None
    if index == pod.index:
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
    """Return the `countings` for the two rounds after this one, if their participants follow from the seed."""
    if not has_hosts(context.spec) or context.seen.direction or number >= context.spec.rounds:
        return []
    last_round = min(number + 2, context.spec.rounds)
    clients: list[int] = []
    for round_number in range(number + 1, last_round + 1):
        clients += draw(context, round_number=round_number, resample=0)
    return countings(context, tuple(dict.fromkeys(clients)), is_ahead=True)


def api_of(context: Context, pod: PodView) -> ClientApi:
    """Return the routes at which a ready pod takes steps."""
    info = context.seen.infos.get(pod.incarnation)
    if info is not None and info.steps:
        return ClientApi.STEPS
    return ClientApi.RELEASED_HOST if is_host(context, pod) else ClientApi.RELEASED_CLIENT
