"""Count the GPUs that a job requests and holds.

The decision writes the counts into ``status.gpus`` in each pass. A pod requests GPUs through the field ``gpus`` or
through the extended resources in its template, and holds them once it is scheduled.
"""

from fedjob_operator._api.resolve import federation_group, has_on_demand_pods, nodes_of
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_pods import Gpus
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import PodSlot, needs_evaluator, wanted_pods
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.inventory import EVALUATOR
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._kubernetes.pods.gpus import gpus_of


def count_gpus(context: Context) -> Gpus | None:
    """Return the GPUs of a job; ``None`` if it neither requests nor holds any."""
    requests = gpu_requests(context)
    pods = context.seen.pods
    held = sum(pod.gpus_held for pod in pods)
    starting = (pod for pod in pods if pod.phase is PodPhase.STARTING)
    waiting = sum(_lacking(pod, requests) for pod in starting)
    if has_on_demand_pods(context.spec):  # only the clients that have work get a pod
        requested = sum(count for slot, count in requests.items() if slot in context.pods.slots)
    else:
        requested = sum(requests.values())
    return Gpus(requested=requested, held=held, waiting=waiting) if requested or held else None


def missing_gpus(context: Context) -> str | None:
    """Return a message with the number of GPUs that the cluster lacks for the job; ``None`` if it lacks none."""
    requests = gpu_requests(context)
    blocked = (pod for pod in context.seen.pods if pod.waiting and pod.waiting.reason is Reason.GPU_UNAVAILABLE)
    count = sum(_lacking(pod, requests) for pod in blocked)
    if not count:
        return None
    return f"{count} GPUs are missing" if count > 1 else f"{count} GPU is missing"


def _lacking(pod: PodView, requests: dict[PodSlot, int]) -> int:
    """Return the GPUs that a starting pod, or the pods of a client, still wait for."""
    if pod.gpus_held and not pod.is_half_placed:
        return 0
    return max(requests.get((pod.role, pod.index), 0) - pod.gpus_held, 0)


def gpus_text(job: FederatedJob, status: FederatedJobStatus) -> str:
    """Return the held and the requested GPUs. A site counts as holding its own while it is ready and does not wait."""
    own = status.gpus or Gpus()
    group = federation_group(job.spec)
    sites = status.federation.sites if status.federation else ()
    each = group.gpus * nodes_of(group) if group else 0
    working = sum(site.verdict == Verdict.APPROVED and not site.waits_for for site in sites)
    holding = 0 if status.completion_time or training_end(status) else min(working, status.clients.ready)
    requested = own.requested + each * len(sites)
    return f"{own.held + each * holding}/{requested}" if requested else ""


def gpu_requests(context: Context) -> dict[PodSlot, int]:
    """Return the number of GPUs of each slot that requests any, on all its nodes. Local processes request none."""
    job = context.job
    if not context.platform.has_containers:
        return {}
    groups = (group for group in job.spec.client_groups if group.external is None)  # sites have their own GPUs
    gpus = {group.name: (group.gpus or gpus_of(group.template)) * nodes_of(group) for group in groups}
    clients = wanted_pods(job) if any(gpus.values()) else {}
    requests = {(PodRole.CLIENT, index): gpus.get(group.name, 0) for index, (group, _) in clients.items()}
    if needs_evaluator(job):
        requests[EVALUATOR] = job.spec.evaluation.gpus or gpus_of(job.spec.evaluation.template)
    return {slot: count for slot, count in requests.items() if count}
