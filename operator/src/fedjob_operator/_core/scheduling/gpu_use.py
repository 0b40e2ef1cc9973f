"""Report pods that requested GPUs and compute on the CPU, or on only some of them.

Each client reports its device when it is ready, and once more after its first training. In each pass, the decision sums
these reports up in the condition GpusUsed.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import FetchInfo
from fedjob_operator._core.state.clients import PodSlot, indexed_title, wanted_pods
from fedjob_operator._core.state.conditions import set_condition, with_warning
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.gpus import gpu_requests, is_on_cpu
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodPhase, PodRole
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import ClientInfo

_ON_CPU: Final = "requested a GPU but computing on the CPU"
_SELECT_IMAGE: Final = "with the chart's value jobs.gpu.enabled=true, gpus selects a suitable image for new jobs"


def device_rechecks(context: Context) -> list[FetchInfo]:
    """Ask clients with GPUs again once they have trained: before that, they only expect to use them."""
    seen = context.seen
    pods = context.pods
    last_round = next(reversed(context.status.recent_rounds), None)
    local = _local_requests(context)
    requests_gpus = context.status.gpus is not None or bool(local)
    if not requests_gpus or last_round is None or last_round.number == 0 or last_round.committed_at is None:
        return []
    trained = (pods.clients[index] for index in last_round.contributors if index in pods.ready)
    unchecked = (
        pod for pod in trained if pod.since <= last_round.committed_at and pod.incarnation not in seen.rechecked
    )
    with_gpus = (pod for pod in unchecked if pod.gpus_held or (pod.role, pod.index) in local)
    calls = []
    for pod in with_gpus:
        info = seen.infos[pod.incarnation]
        # A client with a table can train only after the survey, so its first report may not have the final device.
        if info.has_table or info.backend == "gpu":
            calls.append(FetchInfo(pod=pod, is_recheck=True))
    return calls


def with_gpu_use(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the condition GpusUsed, and with a lasting warning once a round has run on the CPU."""
    status = _with_condition(context, status)
    condition = status.condition(ConditionType.GPUS_USED)
    has_committed_round = status.rounds.committed > max(context.status.rounds.committed, 0)
    if not has_committed_round or condition is None or not condition.message.startswith(_ON_CPU):
        return status
    if any(warning.reason == Reason.GPU_UNUSED for warning in status.warnings or ()):
        return status
    selects_image = status.images is not None and status.images.client_gpu is not None
    remedy = "" if selects_image else f"; {_SELECT_IMAGE}"
    return with_warning(status, Reason.GPU_UNUSED.value, condition.message[: MAX_MESSAGE - len(remedy)] + remedy)


def _with_condition(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with the condition GpusUsed, which outlasts the pods that it is about."""
    kind = ConditionType.GPUS_USED
    requests = gpu_requests(context) or _local_requests(context)
    if not requests:
        return _without_condition(status)
    infos = context.seen.infos
    is_cluster = context.platform.has_containers
    ready = (pod for pod in context.seen.pods if pod.phase is PodPhase.READY and (pod.role, pod.index) in requests)
    answers = {(pod.role, pod.index): infos[pod.incarnation] for pod in ready if pod.incarnation in infos}
    if message := _complaint(context.job, answers, counts_cpu=is_cluster):
        return set_condition(status, kind, Reason.GPU_UNUSED, message, holds=False, now=context.now)
    # The pod that used the CPU may be among those that have not answered, so wait for all. With clientPods PerRound,
    # they never all exist. There, any answer will do, unless the condition was set since the job last had no pods.
    before = status.condition(kind)
    released = status.released_at
    is_outdated = before is None or (released is not None and before.last_transition_time < released)
    have_all_answered = len(answers) >= len(requests)
    are_some_enough = bool(answers) and is_outdated and has_on_demand_pods(context.spec)
    if not have_all_answered and not are_some_enough:
        return status
    # Without a complaint, "cpu" means that the device is not known, or that this machine has no GPU.
    if any(info.backend == "cpu" for info in answers.values()):
        return _without_condition(status)
    return set_condition(status, kind, Reason.GPUS_USED, now=context.now)


def _local_requests(context: Context) -> dict[PodSlot, int]:
    """Return the client processes of a local run that have several GPUs."""
    if context.platform.has_containers or all(group.gpus < 2 for group in context.spec.client_groups):
        return {}
    pods = wanted_pods(context.job).items()
    return {(PodRole.CLIENT, index): group.gpus for index, (group, _) in pods if group.gpus > 1 and not group.external}


def _complaint(job: FederatedJob, answers: Mapping[PodSlot, ClientInfo], *, counts_cpu: bool) -> str | None:
    """Return the message that names the pods with unused GPUs, grouped by cause; ``None`` if there are none."""
    on_cpu = dict[str, list[str]]()
    idle = dict[str, list[str]]()
    for (role, index), info in sorted(answers.items()):
        name = indexed_title(job, index) if role is PodRole.CLIENT else "the evaluator"
        if counts_cpu and is_on_cpu(info):
            on_cpu.setdefault(info.device_problem or "its log may say why", []).append(name)
        elif info.idle_gpus:
            idle.setdefault(info.idle_gpus, []).append(name)
    parts = {_ON_CPU: on_cpu, "leaving GPUs idle": idle}
    return "; ".join(f"{title}: {_listed(causes)}" for title, causes in parts.items() if causes) or None


def _listed(causes: Mapping[str, list[str]]) -> str:
    return shortened([f"{shortened(names, 3)}: {cause}" for cause, names in causes.items()], 3, "; ")


def _without_condition(status: FederatedJobStatus) -> FederatedJobStatus:
    others = tuple(item for item in status.conditions if item.type != ConditionType.GPUS_USED)
    return status.model_copy(update={"conditions": others}) if len(others) < len(status.conditions) else status
