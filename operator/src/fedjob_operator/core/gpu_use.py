"""Report pods that requested a GPU and compute on the CPU."""

from fedjob_operator.api.resolve import has_on_demand_pods
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import ConditionType
from fedjob_operator.core.actions import FetchInfo
from fedjob_operator.core.conditions import set_condition
from fedjob_operator.core.context import Context
from fedjob_operator.core.gpus import gpu_requests
from fedjob_operator.core.observed import PodPhase, PodRole
from fedjob_protocol.errors import shortened
from fedjob_protocol.reasons import Reason


def device_rechecks(context: Context) -> list[FetchInfo]:
    """Ask clients with a table again once they have trained: before that, they only expect to use their GPU."""
    seen, pods, row = context.seen, context.pods, next(reversed(context.status.recent_rounds), None)
    if context.status.gpus is None or row is None or row.number == 0 or row.committed_at is None:
        return []
    trained = (pods.clients[index] for index in row.contributors if index in pods.ready)
    unchecked = (pod for pod in trained if pod.since <= row.committed_at and pod.incarnation not in seen.rechecked)
    return [
        FetchInfo(pod=pod, is_recheck=True)
        for pod in unchecked
        if pod.gpus_held and seen.infos[pod.incarnation].has_table
    ]


def with_gpu_use(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the condition GpusUsed, which outlasts the pods that it is about."""
    kind, requests, infos = ConditionType.GPUS_USED, gpu_requests(context), context.seen.infos
    if not requests:
        others = tuple(item for item in status.conditions if item.type != kind)
        return status.model_copy(update={"conditions": others}) if status.condition(kind) else status
    ready = (pod for pod in context.seen.pods if pod.phase is PodPhase.READY and (pod.role, pod.index) in requests)
    answers = {(pod.role, pod.index): infos[pod.incarnation] for pod in ready if pod.incarnation in infos}
    causes: dict[str, list[str]] = {}
    for (role, index), info in sorted(answers.items()):
        if info.backend == "cpu":
            name = f"client {index}" if role is PodRole.CLIENT else "the evaluator"
            causes.setdefault(info.device_problem or "its log may say why", []).append(name)
    if causes:
        found = shortened([f"{shortened(names, 3)}: {cause}" for cause, names in causes.items()], 3, "; ")
        message = f"requested a GPU but computing on the CPU: {found}"
        return set_condition(status, kind, Reason.GPU_UNUSED, message, holds=False, now=context.now)
    # The pod that used the CPU may be among those that have not answered. On-demand pods never all exist.
    before, released = status.condition(kind), status.released_at
    is_outdated = before is None or (released is not None and before.last_transition_time < released)
    if len(answers) == len(requests) or (answers and is_outdated and has_on_demand_pods(context.spec)):
        return set_condition(status, kind, Reason.GPUS_USED, now=context.now)
    return status
