"""Replace clients whose pods still run.

A client whose pod still runs is replaced on request, `DELETE /v1/clients/{client}`, or if it does not end its task. The
status first records the lowest ordinal that counts for the index. Pods below it are deleted for good, so repeated
requests are idempotent.

The ordinal numbers the successive pods of one client, and its generation counts the requested replacements. A host is a
pod with several clients. A member is a client that its site starts, so the operator cannot replace it.
"""

from collections.abc import Iterable, Mapping

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import ReplacedClient
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._core.state.clients import pod_index, training_pods, wanted_clients
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import FailedClient


def with_replacements(context: Context) -> FederatedJobStatus:
    """Return the status with all requested replacements of pods; members are restarted by their owners."""
    if not context.seen.replaced:
        return context.status
    done = {entry.index: entry.generation for entry in context.status.clients.replaced}
    with_pods = {index for index, group in wanted_clients(context.job).items() if group.external is None}
    requested = {index: count for index, count in context.seen.replaced.items() if index in with_pods}
    new = {index: count for index, count in requested.items() if count > done.get(index, 0)}
    return _with_replaced(context, context.status, new) if new else context.status


def with_overdue(
    context: Context, status: FederatedJobStatus, current: CurrentRound, failures: Iterable[FailedClient]
) -> FederatedJobStatus:
    """Return the status after an attempt, with clients replaced that missed the second deadline in a row.

    A client that misses one deadline keeps training, and the next attempt uses its result. A host counts as one client.
    """
    late_clients = {failure.client for failure in failures if failure.reason == Reason.DEADLINE_EXCEEDED}
    late_pods = set(training_pods(context.job, current, late_clients).values())
    missed_now = {index for index in late_pods if _was_ready(context.pods.clients.get(index), current)}
    missed_before = frozenset(status.clients.overdue)
    missed_twice = missed_now & missed_before
    # No one has requested these replacements, so the generations stay.
    generations = {entry.index: entry.generation for entry in status.clients.replaced}
    status = _with_replaced(context, status, {index: generations.get(index, 0) for index in missed_twice})
    selected = set(training_pods(context.job, current, current.selected).values()) if missed_before else set()
    not_tried_again = missed_before - selected
    overdue = sorted(not_tried_again | (missed_now - missed_before))
    return status.model_copy(update={"clients": status.clients.model_copy(update={"overdue": tuple(overdue)})})


def _was_ready(pod: PodView | None, current: CurrentRound) -> bool:
    """Return whether a client's pod was ready for the whole attempt."""
    if pod is None or pod.relay is not None or current.started_at is None:  # only members have a relay
        return False
    return pod.phase is PodPhase.READY and pod.since <= current.started_at


def _with_replaced(context: Context, status: FederatedJobStatus, generations: Mapping[int, int]) -> FederatedJobStatus:
    """Return the status in which the existing pods of some clients no longer count."""
    known = {entry.index: entry for entry in status.clients.replaced}
    for index, generation in generations.items():
        slot = PodRole.CLIENT, pod_index(context.job, index)
        ordinals = [pod.ordinal for pod in context.seen.pods if (pod.role, pod.index) == slot]
        ordinals.append(known[index].first_ordinal if index in known else 0)
        known[index] = ReplacedClient(index=index, generation=generation, first_ordinal=max(ordinals) + 1)
    replaced = tuple(known[index] for index in sorted(known))
    return status.model_copy(update={"clients": status.clients.model_copy(update={"replaced": replaced})})
