"""The clients of a job: their groups, indices and names.

Each client has an index, and ``status.layout`` gives each group fixed ranges of them. A member is a client that a site
starts itself, and the spec calls a group of members ``external``. A host is a pod with several consecutive clients, and
has the index of its first. The decision, the builder of pods and the command line all look these up here.
"""

from collections.abc import Iterable, Iterator, Sequence
from math import ceil

from fedjob_operator._api.resolve import evaluates_initial_model, evaluation_modes, group_capacity, group_size, nodes_of
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.roles import PodRole
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.registration import ExternalGroup, ExternalGroups

PodSlot = tuple[PodRole, int]
"""Role and index of a pod. Successive pods of a slot differ in their ordinal, the last number in their names."""


def needs_evaluator(job: FederatedJob) -> bool:
    """Return whether the job has an evaluator."""
    return EvaluationMode.EVALUATOR in evaluation_modes(job.spec)


def pod_name(job_name: str, role: PodRole, index: int, ordinal: int, node: int = 0) -> str:
    """Return the name of a pod, such as ``mnist-client-3-0``, or ``mnist-client-3-0-node-1`` for a further node."""
    return f"{job_name}-{role}-{index}-{ordinal}{node_suffix(node)}"


def node_suffix(node: int) -> str:
    """Return the end of the names of a client's further pod and its claims; the first node has none."""
    return f"-node-{node}" if node else ""


def node_count(job: FederatedJob, role: str, index: int) -> int:
    """Return the number of pods that fill a slot together."""
    return nodes_of(client_group(job, index)) if role == PodRole.CLIENT else 1


def client_name(job: FederatedJob, index: int) -> str:
    """Return the name of a client: that of a member, or its group and its index in the job."""
    group = client_group(job, index)
    name = member_name(job, index) if group.external else None
    return name or f"{group.name}-{index}"


def site_name(job: FederatedJob, index: int) -> str:
    """Return the name of a client in results: that of a member, or that of its group if it is alone in it."""
    group = client_group(job, index)
    if name := member_name(job, index):
        return name
    return group.name if group_capacity(group) == 1 else client_name(job, index)


def client_title(job: FederatedJob, index: int) -> str:
    """Return the title of a client in messages: the name of its site, or its index."""
    return own_name(job, index) or f"client {index}"


def client_titles(job: FederatedJob, indices: Iterable[int]) -> str:
    """Return the titles of the first three clients, and how many more there are."""
    return shortened([client_title(job, index) for index in indices], most=3)


def indexed_title(job: FederatedJob, index: int) -> str:
    """Return a title such as ``north (client 0)``, with the index that finds the client's pod and logs."""
    name = own_name(job, index)
    if name and not client_group(job, index).external:
        return f"{name} (client {index})"
    return client_title(job, index)


def own_name(job: FederatedJob, index: int) -> str | None:
    """Return the name of a member, or that of a client's group if it is one of several and has no other client."""
    if name := member_name(job, index):
        return name
    if len(job.spec.client_groups) == 1:
        return None
    alone = (group.name for entry, group in groups_of(job) if entry.first == index and group_capacity(group) == 1)
    return next(alone, None)


def member_name(job: FederatedJob, index: int) -> str | None:
    """Return the name of a member; ``None`` for clients without a name of their own."""
    for entry, group in groups_of(job):
        position = index - entry.first
        if group.external is not None and 0 <= position < len(group.external.members):
            return group.external.members[position]
    return None


def external_groups(job: FederatedJob) -> ExternalGroups | None:
    """Return the external groups of an accepted job with their client indices; ``None`` if there are none."""
    groups = tuple(
        ExternalGroup(
            group=entry.group,
            first=entry.first,
            count=entry.count,
            members=group.external.members,
            has_hub=group.external.federation is not None,
        )
        for entry, group in groups_of(job)
        if group.external is not None
    )
    return ExternalGroups(groups=groups) if groups else None


def has_external(job: FederatedJob) -> bool:
    """Return whether a job has a group of members."""
    return any(group.external is not None for group in job.spec.client_groups)


def is_due(spec: FederatedJobSpec, round_number: int) -> bool:
    """Return whether a round is evaluated: every ``periodRounds``-th and the last, and round 0 on request."""
    if not evaluation_modes(spec):
        return False
    if round_number == 0:
        return evaluates_initial_model(spec)
    return round_number % spec.evaluation.period_rounds == 0 or round_number == spec.rounds


def client_indices(layout: tuple[LayoutEntry, ...]) -> range:
    """Return all client indices reserved for a job."""
    return range(sum(entry.count for entry in layout))


def wanted_clients(job: FederatedJob) -> dict[int, ClientGroup]:
    """Return the clients that the spec asks for at present, in order and with their groups.

    With ``lateJoiners: Refuse``, those that were not ready when the job started are left out.
    """
    late = frozenset(job.status.clients.late_indices)
    return {index: group for indices, group in _wanted_ranges(job) for index in indices if index not in late}


def _wanted_ranges(job: FederatedJob) -> Iterator[tuple[range, ClientGroup]]:
    """Yield the indices of each entry of the layout that are in use. A group that has grown has several entries."""
    left = {group.name: group_size(group) for group in job.spec.client_groups}
    for entry, group in groups_of(job):
        count = min(entry.count, left[group.name])
        left[group.name] -= count
        yield range(entry.first, entry.first + count), group


def clients_per_pod(group: ClientGroup) -> int:
    """Return the number of clients that share a pod of a group."""
    if group.external is not None:
        return 1
    return group.clients_per_pod or 1


def group_pods(group: ClientGroup) -> int:
    """Return the number of pods of all clients of a group. Members have no replicas, and no pods."""
    return ceil((group.replicas or 0) / clients_per_pod(group)) * nodes_of(group)


def pod_clients(job: FederatedJob, index: int) -> range:
    """Return the indices that share a pod with a client. The first one is the index of the pod.

    Raises:
        LookupError: No group of the spec has this index.
    """
    for entry, group in groups_of(job):
        if entry.first <= index < entry.first + entry.count:
            size = clients_per_pod(group)
            position_in_pod = (index - entry.first) % size
            first = index - position_in_pod
            return range(first, min(first + size, entry.first + entry.count))
    raise LookupError(f"no client group has index {index}")


def pod_index(job: FederatedJob, index: int) -> int:
    """Return the index of a client's pod; that of the client itself if no group has it."""
    try:
        return pod_clients(job, index).start
    except LookupError:
        return index


def hosted_clients(job: FederatedJob, role: str, index: int) -> range | None:
    """Return the clients of a pod if it is a host, which it is with `clientsPerPod` above 1."""
    is_host = role == PodRole.CLIENT and clients_per_pod(client_group(job, index)) > 1
    return pod_clients(job, index) if is_host else None


def wanted_pods(job: FederatedJob) -> dict[int, tuple[ClientGroup, Sequence[int]]]:
    """Return the `wanted_clients` by the index of their pod, with their group."""
    late = frozenset(job.status.clients.late_indices)
    pods = dict[int, tuple[ClientGroup, Sequence[int]]]()
    for indices, group in _wanted_ranges(job):
        size = clients_per_pod(group)
        for first in indices[::size]:
            clients: Sequence[int] = range(first, min(first + size, indices.stop))
            if late:
                clients = tuple(index for index in clients if index not in late)
            if clients:
                pods[first] = group, clients
    return pods


def pod_title(job: FederatedJob, index: int) -> str:
    """Return the title of a client's pod in messages: that of the client, or the range of a host."""
    clients = pod_clients(job, index)
    return indexed_title(job, index) if len(clients) == 1 else f"the worker of clients {clients[0]} to {clients[-1]}"


def groups_of(job: FederatedJob) -> list[tuple[LayoutEntry, ClientGroup]]:
    """Return each entry of the layout with its group, except for groups that are no longer in the spec."""
    groups = {group.name: group for group in job.spec.client_groups}
    return [(entry, groups[entry.group]) for entry in job.status.layout if entry.group in groups]


def client_group(job: FederatedJob, index: int) -> ClientGroup:
    """Return the group that a client index belongs to.

    Raises:
        LookupError: No group of the spec has this index.
    """
    for entry in job.status.layout:
        if entry.first <= index < entry.first + entry.count:
            for group in job.spec.client_groups:
                if group.name == entry.group:
                    return group
    raise LookupError(f"no client group has index {index}")


def layout_entry(job: FederatedJob, index: int) -> LayoutEntry:
    """Return the entry of the layout that has a client's index; the first one if none has."""
    layout = job.status.layout
    return next((entry for entry in layout if entry.first <= index < entry.first + entry.count), layout[0])


def guest_workers(current: CurrentRound | None) -> dict[int, int]:
    """Return the worker of each guest: a participant that trains at another host than its own."""
    dealt = current.guests if current else None
    return {client: guests.worker for guests in dealt or () for client in guests.clients}


def training_pods(job: FederatedJob, current: CurrentRound | None, clients: Iterable[int]) -> dict[int, int]:
    """Return the index of the pod that trains each of some participants."""
    workers = guest_workers(current)
    return {index: workers[index] if index in workers else pod_index(job, index) for index in clients}


def revision(current: CurrentRound) -> int:
    """Return a number that changes with the guests, since the workers then need their tasks again."""
    return hash(tuple((guests.worker, guests.clients) for guests in current.guests)) if current.guests else 0
