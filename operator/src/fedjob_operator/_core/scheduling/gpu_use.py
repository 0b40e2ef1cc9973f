"""Follow the use of a job's GPUs in the condition GpusUsed.

A pod that holds a GPU and computes on the CPU ends, and is replaced; so does the training pod of a site. The condition
keeps the cause until a round is committed. If that takes longer than the startup deadline, the job fails.

A client that uses only some of its GPUs reports that when it is ready, and once more after its first training.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import has_on_demand_pods, min_clients, num_clients
from fedjob_operator._api.status import Condition, FederatedJobStatus, has_opened_round_1
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import FetchInfo
from fedjob_operator._core.state.clients import PodSlot, indexed_title, pod_title, wanted_pods
from fedjob_operator._core.state.conditions import failed, set_condition
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.gpus import gpu_requests
from fedjob_operator._core.state.inventory import EVALUATOR, take_inventory
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodPhase, PodRole, PodView, after
from fedjob_operator._core.state.sites import pod_waits
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._federation.obstacles import pod_obstacle
from fedjob_protocol._messages.client_api import ClientInfo

_REMEDY: Final = "; to train on the CPU, as with fake GPUs, {} device: CPU in the client group"


def with_gpu_failures(context: Context) -> Context:
    """Return the context whose status names the pods that have ended for computing on the CPU."""
    status = context.status
    known = _gpu_failure(status)
    if known and status.released_at and known.last_transition_time < status.released_at:  # the job has begun anew
        status = _without_condition(status)
    if failures := _failed_pods(context):
        status = status if known else _without_condition(status)  # this resets the condition's time
        needs_suspension = context.platform.has_containers and has_opened_round_1(status)
        remedy = _REMEDY.format("suspend the job, and set" if needs_suspension else "set")
        message = shortened(list(failures.values()), 3, "; ")[: MAX_MESSAGE - len(remedy)] + remedy
        kind = ConditionType.GPUS_USED
        status = set_condition(status, kind, Reason.GPU_UNAVAILABLE, message, holds=False, now=context.now)
    return context.with_status(status)


def fail_without_gpus(context: Context) -> Step | None:
    """Return the step that fails a job whose pods have kept ending on the CPU; ``None`` if it may continue."""
    status = context.status
    known = _gpu_failure(status)
    if known is None:
        return None
    startup = status.startup if status.start_time is None else None
    since = min(known.last_transition_time, startup.began_at) if startup else known.last_transition_time
    seconds = context.spec.startup_deadline_seconds
    at_once = context.platform.fails_at_once and status.federation is None  # a site may have a better node
    if not (at_once or context.now >= after(since, seconds)) or not _is_held_up(context):
        return None
    waited = "" if at_once else f"no usable GPU within {seconds} s: "
    return failed(context, status, Reason.GPU_UNAVAILABLE, waited + known.message)


def _gpu_failure(status: FederatedJobStatus) -> Condition | None:
    condition = status.condition(ConditionType.GPUS_USED)
    return condition if condition and condition.reason == Reason.GPU_UNAVAILABLE else None


def _is_held_up(context: Context) -> bool:
    """Return whether the job needs a pod that has just ended on the CPU, or cannot start without its successor."""
    status = context.status
    failures = _failed_pods(context)
    others = num_clients(context.spec) - len(failures)
    if failures and (EVALUATOR in failures or others < min_clients(context.spec)):
        return True
    if status.holds(ConditionType.CLIENTS_READY):
        return False
    if failures or status.start_time is not None:
        return bool(failures)
    replaced = (state for state in take_inventory(context.job, context.seen).values() if state.tally.disruptions)
    return any(not state.is_ready and not state.problem(context.seen, context.now).is_actionable for state in replaced)


def _failed_pods(context: Context) -> dict[PodSlot, str]:
    """Return a line for each slot whose newest pod has ended on the CPU."""
    job = context.job
    failures = {
        (PodRole.CLIENT, index): f"{pod_title(job, index)}: {pod_obstacle(wait)}"
        for index, wait in pod_waits(context).items()
        if wait == PodWait.GPU_UNUSED
    }
    if not any(map(_has_ended_on_cpu, context.seen.pods)):  # the usual case needs no inventory
        return failures
    for slot, state in take_inventory(job, context.seen).items():
        if state.pod and state.pod.exit and _has_ended_on_cpu(state.pod) and not state.is_blocked:
            name = "the evaluator" if slot == EVALUATOR else pod_title(job, state.index)
            failures[slot] = f"{name}: {Reason.GPU_UNAVAILABLE}: {state.pod.exit.message}"
    return failures


def _has_ended_on_cpu(pod: PodView) -> bool:
    end = pod.exit if pod.phase is PodPhase.EXITED else None
    # A disruption with this reason means that the node has refused the pod.
    return end is not None and end.reason is Reason.GPU_UNAVAILABLE and not end.is_disruption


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
    """Return the status with the condition GpusUsed, which outlasts the pods that it is about."""
    if _gpu_failure(status):
        evaluator = context.pods.evaluator
        lacks_evaluator = evaluator is not None and not evaluator.is_ready and EVALUATOR in gpu_requests(context)
        if status.rounds.committed <= context.status.rounds.committed or lacks_evaluator:
            return status
        status = _without_condition(status)
    kind = ConditionType.GPUS_USED
    requests = gpu_requests(context) or _local_requests(context)
    if not requests:
        return _without_condition(status)
    infos = context.seen.infos
    ready = (pod for pod in context.seen.pods if pod.phase is PodPhase.READY and (pod.role, pod.index) in requests)
    answers = {(pod.role, pod.index): infos[pod.incarnation] for pod in ready if pod.incarnation in infos}
    if message := _complaint(context.job, answers):
        return set_condition(status, kind, Reason.GPU_UNUSED, message, holds=False, now=context.now)
    # A pod with idle GPUs may be among those that have not answered, so wait for all. With clientPods PerRound,
    # they never all exist. There, any answer will do, unless the condition was set since the job last had no pods.
    before = status.condition(kind)
    released = status.released_at
    is_outdated = before is None or (released is not None and before.last_transition_time < released)
    have_all_answered = len(answers) >= len(requests)
    are_some_enough = bool(answers) and is_outdated and has_on_demand_pods(context.spec)
    if not have_all_answered and not are_some_enough:
        return status
    # "cpu" means that the device is not known, that the GPUs are fake, or that this machine has none.
    if any(info.backend == "cpu" for info in answers.values()):
        return _without_condition(status)
    return set_condition(status, kind, Reason.GPUS_USED, now=context.now)


def _local_requests(context: Context) -> dict[PodSlot, int]:
    """Return the client processes of a local run that have several GPUs."""
    if context.platform.has_containers or all(group.gpus < 2 for group in context.spec.client_groups):
        return {}
    pods = wanted_pods(context.job).items()
    return {(PodRole.CLIENT, index): group.gpus for index, (group, _) in pods if group.gpus > 1 and not group.external}


def _complaint(job: FederatedJob, answers: Mapping[PodSlot, ClientInfo]) -> str | None:
    """Return the message that names the pods with idle GPUs, grouped by cause; ``None`` if there are none."""
    idle = dict[str, list[str]]()
    for (role, index), info in sorted(answers.items()):
        name = indexed_title(job, index) if role is PodRole.CLIENT else "the evaluator"
        if info.idle_gpus:
            idle.setdefault(info.idle_gpus, []).append(name)
    causes = [f"{shortened(names, 3)}: {cause}" for cause, names in idle.items()]
    return f"leaving GPUs idle: {shortened(causes, 3, '; ')}" if causes else None


def _without_condition(status: FederatedJobStatus) -> FederatedJobStatus:
    others = tuple(item for item in status.conditions if item.type != ConditionType.GPUS_USED)
    return status.model_copy(update={"conditions": others}) if len(others) < len(status.conditions) else status
