"""Count the GPUs that a job requests and holds.

The decision writes the counts into ``status.gpus`` in each pass. A pod requests GPUs through the field ``gpus`` or
through the extended resources in its template, and holds them once it is scheduled.
"""

import re
from collections import Counter
from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import federation_group, has_on_demand_pods
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_pods import Gpus
from fedjob_operator._api.types import as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import PodSlot, needs_evaluator, wanted_pods
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.inventory import EVALUATOR
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import Verdict

_VENDOR: Final = "nvidia.com"
"""All its extended resources belong to GPUs: ``gpu``, ``gpu.shared``, ``mig-1g.5gb``."""
_SHARE_OF_DEVICE: Final = re.compile(r"mem|core|priority|tiles")
"""Part of the names of resources that measure a share of a device, such as ``nvidia.com/gpumem``."""
_RESOURCE_NAME: Final = re.compile(r"[\w.-]+/[\w.-]*\w")


def is_gpu(resource: str) -> bool:
    """Return whether an extended resource, such as ``amd.com/gpu``, counts GPUs or slices, not memory or cores."""
    _, _, name = resource.partition("/")
    return _belongs_to_gpu(resource) and not _SHARE_OF_DEVICE.search(name)


def _belongs_to_gpu(resource: str) -> bool:
    domain, _, name = resource.partition("/")
    if not name:
        return False
    words = re.split(r"[.-]", domain) + re.split(r"[.-]", name)
    return domain == _VENDOR or "gpu" in words


def names_gpu(message: str) -> bool:
    """Return whether a message of a scheduler or a kubelet names a GPU."""
    return any(_belongs_to_gpu(resource) for resource in _RESOURCE_NAME.findall(message))


def gpus_of(pod: object) -> int:
    """Return the number of GPUs that a node counts for a pod or PodTemplateSpec; malformed parts count as none.

    For each resource, that is the most that its containers need at one time. Init containers run one after the other,
    and only sidecars among them keep running.
    """
    spec = as_object(as_object(pod).get("spec"))
    running = Counter[str]()
    peak = Counter[str]()
    for container in entries(spec.get("initContainers")):
        peak |= running + _limits(container)  # the union of Counters takes the maximum
        is_sidecar = container.get("restartPolicy") == "Always"
        if is_sidecar:
            running += _limits(container)
    for container in entries(spec.get("containers")):
        running += _limits(container)
    return (running | peak).total()


def _limits(container: Mapping[str, object]) -> Counter[str]:
    limits = as_object(as_object(container.get("resources")).get("limits"))
    return Counter({name: _count(str(value)) for name, value in limits.items() if is_gpu(name)})


def gpu_limits(pod: object) -> Mapping[str, str]:
    """Return the GPUs among the limits and requests of a pod's containers, by resource name."""
    return dict(_gpus(pod, "limits") + _gpus(pod, "requests"))


def _gpus(pod: object, kind: str) -> list[tuple[str, str]]:
    containers = entries(as_object(as_object(pod).get("spec")).get("containers"))
    resources = (as_object(as_object(container.get("resources")).get(kind)) for container in containers)
    return [(name, str(value)) for values in resources for name, value in values.items() if is_gpu(name)]


def _count(text: str) -> int:
    is_plain_number = text.isascii() and text.isdigit() and len(text) < 10
    return int(text) if is_plain_number else 0


def count_gpus(context: Context) -> Gpus | None:
    """Return the GPUs of a job; ``None`` if it neither requests nor holds any."""
    requests = gpu_requests(context)
    pods = context.seen.pods
    held = sum(pod.gpus_held for pod in pods)
    unscheduled = (pod for pod in pods if pod.phase is PodPhase.STARTING and pod.gpus_held == 0)
    waiting = sum(requests.get((pod.role, pod.index), 0) for pod in unscheduled)
    if has_on_demand_pods(context.spec):  # only the clients that have work get a pod
        requested = sum(count for slot, count in requests.items() if slot in context.pods.slots)
    else:
        requested = sum(requests.values())
    return Gpus(requested=requested, held=held, waiting=waiting) if requested or held else None


def missing_gpus(context: Context) -> str | None:
    """Return a message with the number of GPUs that the cluster lacks for the job; ``None`` if it lacks none."""
    requests = gpu_requests(context)
    blocked = (pod for pod in context.seen.pods if pod.waiting and pod.waiting.reason is Reason.GPU_UNAVAILABLE)
    count = sum(requests.get((pod.role, pod.index), 0) for pod in blocked)
    if not count:
        return None
    return f"{count} GPUs are missing" if count > 1 else f"{count} GPU is missing"


def gpus_text(job: FederatedJob, status: FederatedJobStatus) -> str:
    """Return the held and the requested GPUs. A site counts as holding its own while it is ready and does not wait."""
    own = status.gpus or Gpus()
    group = federation_group(job.spec)
    sites = status.federation.sites if status.federation else ()
    each = group.gpus if group else 0
    working = sum(site.verdict == Verdict.APPROVED and not site.waits_for for site in sites)
    holding = 0 if status.completion_time or training_end(status) else min(working, status.clients.ready)
    requested = own.requested + each * len(sites)
    return f"{own.held + each * holding}/{requested}" if requested else ""


def gpu_requests(context: Context) -> dict[PodSlot, int]:
    """Return the number of GPUs of each pod that requests any, by role and index. Local processes request none."""
    job = context.job
    if not context.platform.has_containers:
        return {}
    groups = (group for group in job.spec.client_groups if group.external is None)  # sites have their own GPUs
    gpus = {group.name: group.gpus or gpus_of(group.template) for group in groups}
    clients = wanted_pods(job) if any(gpus.values()) else {}
    requests = {(PodRole.CLIENT, index): gpus.get(group.name, 0) for index, (group, _) in clients.items()}
    if needs_evaluator(job):
        requests[EVALUATOR] = job.spec.evaluation.gpus or gpus_of(job.spec.evaluation.template)
    return {slot: count for slot, count in requests.items() if count}
