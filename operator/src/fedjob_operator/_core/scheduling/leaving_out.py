"""Decide which silent clients a job goes on without, and say why it waits for the others.

Only ``roundPolicy.onSilence: LeaveOut`` leaves a client out, and only once the status names it as silent. The plan of
pods then shows it as not ready, and rounds, evaluations and the survey treat it like a member that has departed.

The verdicts are made anew in each pass, so a client takes part again as soon as its entry is gone. The seal fixes the
parties of a secure sum for good.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from fedjob_operator._api.resolve import algorithm_title, federation_of, min_clients, min_reports, project_of, traits
from fedjob_operator._api.status_pods import MAX_EXPLAINED, SilentClient
from fedjob_operator._api.types import OnSilence
from fedjob_operator._core.state.clients import client_title, pod_clients, pod_title
from fedjob_operator._core.state.context import Context, PodPlan
from fedjob_operator._core.state.inventory import NotReady
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import secure_aggregation

SILENT: NotReady = NotReady(reason=Reason.CLIENT_SILENT, message="it gives no sign of life, and is left out")


def leaves_out(context: Context) -> bool:
    """Return whether the job asks to go on without silent clients."""
    return context.spec.round_policy.on_silence is OnSilence.LEAVE_OUT


def without_silent(context: Context, plan: PodPlan) -> PodPlan:
    """Return the plan in which the clients that the job leaves out are not ready."""
    silent = context.status.clients.silent
    if not silent or not leaves_out(context):
        return plan
    entries = [entry for entry in silent if entry.client in plan.clients]
    pods = [entry.client for entry, obstacle in _obstacles(replace(context, pods=plan), entries) if obstacle is None]
    left_out = frozenset(client for pod in pods for client in pod_clients(context.job, pod)).intersection(plan.wanted)
    not_ready = {**plan.not_ready, **{(PodRole.CLIENT, pod): SILENT for pod in pods}}
    return replace(plan, left_out=left_out, ready=plan.ready - left_out, not_ready=not_ready)


def with_verdicts(context: Context, entries: Sequence[SilentClient]) -> tuple[SilentClient, ...]:
    """Return the entries of the status with what follows for each, in the order of their indices."""
    obstacles = {entry.client: obstacle for entry, obstacle in _obstacles(context, entries)} if entries else {}
    judged = []
    for position, entry in enumerate(sorted(entries, key=lambda entry: entry.client)):
        obstacle = obstacles[entry.client]
        message = _message(context, entry, obstacle) if position < MAX_EXPLAINED else None
        judged.append(entry.model_copy(update={"left_out": obstacle is None, "message": message}))
    return tuple(judged)


def _message(context: Context, entry: SilentClient, obstacle: str | None) -> str:
    is_member = context.pods.clients[entry.client].relay is not None
    if is_member:
        remedy = "ask its site to check the client and its network"
    elif context.platform.has_containers:
        remedy = "check its node, or delete its pod"
    else:
        remedy = "let its process continue, or kill it with SIGKILL"
    found = f"{pod_title(context.job, entry.client)} has been silent since {entry.since:%Y-%m-%dT%H:%M:%SZ}"
    if obstacle is None:
        return f"{found}, and is left out until it speaks; {remedy}"
    if leaves_out(context):
        return f"{found}, but cannot be left out: {obstacle}; {remedy}"
    if is_member or _needs_all(context):  # a member counts as lost, so the quorum alone decides
        return f"{found}; {remedy}"
    return f"{found}; {remedy}; a new job with spec.roundPolicy.onSilence: LeaveOut need not wait for its deadline"


def _obstacles(context: Context, entries: Sequence[SilentClient]) -> Iterator[tuple[SilentClient, str | None]]:
    """Yield each entry with the reason to keep it. If only some can be left out, the longest silence goes first."""
    if not leaves_out(context):
        yield from ((entry, "the job does not ask for it") for entry in entries)
        return
    pods = context.pods
    present = frozenset(pods.wanted) - pods.lost - pods.disconnected - pods.joining
    for entry in sorted(entries, key=lambda entry: (entry.since, entry.client)):
        clients = pod_clients(context.job, entry.client)
        others = present.difference(clients)
        obstacle = (
            _needs_all(context) or _seal(context, clients) or _quorum(context, others) or sum_obstacle(context, others)
        )
        if obstacle is None:
            present = others
        yield entry, obstacle


def _needs_all(context: Context) -> str | None:
    if project := project_of(context.spec):
        return f"project {project} needs all its sites"
    return f"{algorithm_title(context.spec)} needs all sites" if traits(context.spec).needs_all_sites else None


def _seal(context: Context, clients: range) -> str | None:
    """Return the obstacle of a sum that is sealed with a client, and is still needed."""
    status = context.status
    stored = status.secure_sum
    if stored is None or status.current_round is None or status.current_round.number != stored.round:
        return None
    state, _ = context.last_answers()
    is_committed = state is not None and state.committed is not None and state.committed.round >= stored.round
    if is_committed and stored.purpose is not Purpose.EVALUATION:
        return None
    sealed = [index for earlier in stored.others or () for index in earlier.clients]  # a survey has several sums
    if stored.seal:
        sealed += stored.clients
    if any(index in clients for index in sealed):
        return f"it is in a sealed sum of round {stored.round}, and a second sum without it would show its input"
    return None


def _quorum(context: Context, others: frozenset[int]) -> str | None:
    spec = context.spec
    # The sites of a federation have approved minClients, even if it is the default.
    fewest_clients = min_clients(spec) if federation_of(spec) else spec.min_clients or 0
    for name, needed in (("spec.roundPolicy.minReports", min_reports(spec)), ("spec.minClients", fewest_clients)):
        if len(others) < needed:
            return f"{len(others)} clients would remain, and {name} is {needed}"
    if direction := context.seen.direction:
        needed = min(direction.min_reports or min_reports(spec), len(direction.participants))
        if len(others.intersection(direction.participants)) < needed:
            return "the ServerApp needs it in this round"
    return None


def sum_obstacle(context: Context, others: Collection[int]) -> str | None:
    """Return why these clients alone could not make a secure sum; ``None`` if they can, or the job has no masks."""
    secure = secure_aggregation(context.spec.privacy)
    if secure is None:
        return None
    count = sum(any(client in others for client in state.clients) for state in context.pods.inventory.values())
    if count >= secure.min_parties:
        return policy_obstacle(context, others)
    return f"{count} parties would remain, and minParties is {secure.min_parties}"


def policy_obstacle(context: Context, others: Collection[int]) -> str | None:
    """Return why a site's policy would refuse a secure sum of these clients, or may do so."""
    if secure_aggregation(context.spec.privacy) is None:
        return None
    pods = {pod.index: pod for pod in map(context.pods.clients.get, others) if pod is not None}
    infos = {index: info for index, pod in pods.items() if (info := context.seen.infos.get(pod.incarnation))}
    identities = {info.identity for info in infos.values()}
    for index, info in sorted(infos.items()):
        demand = info.needed_peers
        if demand is not None and len(identities.intersection(demand.identities)) < demand.least:
            site = client_title(context.job, index)
            return f"the policy of {site} needs {demand.least} of the sites that it lists in each sum"
    return None
