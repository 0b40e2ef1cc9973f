"""Record the readiness of aggregators and clients in the status.

The decision calls `observe` near the end of each pass. It sets the counts of clients, and the conditions ClientsReady
and AggregatorReady, whose messages name a cause that the user can fix if there is one.
"""

from fedjob_operator._api.resolve import has_on_demand_pods, min_clients
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType
from fedjob_operator._core.scheduling.gpu_use import with_gpu_use
from fedjob_operator._core.scheduling.leadership import leadership_condition, with_standbys
from fedjob_operator._core.state.actions import ReadState
from fedjob_operator._core.state.clients import client_titles
from fedjob_operator._core.state.conditions import (
    aggregator_status,
    missing_clients,
    num_available,
    set_condition,
    unanswered_call,
    with_counts,
)
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.gpus import count_gpus, missing_gpus
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason


def observe(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with current counts and readiness."""
    pods = context.pods
    departed = pods.disconnected & pods.clients.keys()  # external clients that had registered before
    lost = tuple(sorted(pods.lost | departed))
    status = with_counts(context, status, ready=len(pods.ready), lost=len(lost), lost_indices=lost)
    status = with_gpu_use(context, status)
    holds, reason, message = _clients_condition(context, status)
    status = set_condition(status, ConditionType.CLIENTS_READY, reason, message, holds=holds, now=context.now)
    return observe_aggregators(context, status)


def observe_aggregators(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the job's aggregators and GPUs, which is all that a job without clients has."""
    if context.has_standbys:
        aggregator = with_standbys(context, status.aggregator) if status.aggregator else None
    else:
        aggregator = aggregator_status(context.job, context.pods.aggregator)
    status = status.model_copy(update={"aggregator": aggregator, "gpus": count_gpus(context)})
    holds, reason, message = _aggregator_condition(context)
    return set_condition(status, ConditionType.AGGREGATOR_READY, reason, message, holds=holds, now=context.now)


def _clients_condition(context: Context, status: FederatedJobStatus) -> tuple[bool, Reason, str]:
    """Return whether ClientsReady holds, with its reason and message."""
    pods = context.pods
    clients = status.clients
    is_enough = num_available(context) >= min_clients(context.spec)
    counted = f"{clients.ready} of {clients.desired} are ready"
    if has_on_demand_pods(context.spec):  # only the clients that are needed now have pods
        counted = "no client is needed now"
        if pods.needed:
            ready = pods.ready & pods.needed
            is_enough = is_enough and bool(ready)
            counted = f"{len(ready)} of {len(pods.needed)} clients needed now are ready"
    if not is_enough or pods.queued:  # queued pods wait for resources that others hold
        missing = [problem for (role, _), problem in sorted(pods.not_ready.items()) if role is PodRole.CLIENT]
        actionable = (problem.reason for problem in missing if problem.is_actionable)
        reason = next(actionable, None) or Reason.WAITING_FOR_CLIENTS
        parts = [counted, missing_clients(context)]
        if reason is Reason.GPU_UNAVAILABLE and (gpu_message := missing_gpus(context)):
            parts.insert(1, gpu_message)
        return is_enough, reason, "; ".join(parts)
    contested = [index for index, member in sorted((context.seen.members or {}).items()) if member.is_contested]
    if contested:
        names = client_titles(context.job, contested)
        return True, Reason.TOKEN_SHARED, f"{counted}; two programs used the token of {names}; the newer one takes part"
    causes = (problem.reason for (role, _), problem in pods.not_ready.items() if role is PodRole.CLIENT)
    if context.platform.has_containers and any(causes):
        counted = f"{counted}; {missing_clients(context)}"
    return True, Reason.CLIENTS_READY, counted


def _aggregator_condition(context: Context) -> tuple[bool, Reason, str]:
    """Return whether AggregatorReady holds, with its reason and message."""
    has_answered = context.state is not None
    if not has_answered:
        for aggregator in context.pods.aggregators.values():
            failure = context.seen.failures.get(ReadState(pod=aggregator).key)
            if failure and failure.code == ErrorCode.UNSUPPORTED_PROTOCOL:
                return False, Reason.PROTOCOL_MISMATCH, f"the aggregator: {failure.message}"
    if context.has_standbys:
        return leadership_condition(context)
    pod = context.pods.aggregator
    problem = context.pods.not_ready.get((PodRole.AGGREGATOR, 0))
    if problem and problem.reason:
        return False, problem.reason, f"the aggregator: {problem.message}"
    if pod and pod.phase is PodPhase.READY and (silence := unanswered_call(context, pod)):
        return False, Reason.AGGREGATOR_UNREACHABLE, f"the aggregator does not answer: {silence.message}"
    if not has_answered:
        return False, Reason.AGGREGATOR_STARTING, "the aggregator is starting"
    return True, Reason.AGGREGATOR_READY, ""
