"""Read from a Job, its pods and their events what the pods wait for, and why they have ended."""

import re
from collections.abc import Sequence
from enum import IntEnum, auto
from typing import Final

from fedjob_agent._pods.kubernetes.api import Document
from fedjob_agent._pods.kubernetes.documents import PROBE, TRAINER
from fedjob_agent._pods.launcher import Ending
from fedjob_agent._policy.member_wait import MemberWait
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._kubernetes.objects import condition_of
from fedjob_protocol._kubernetes.pods import faults, gpus

MAX_DETAIL: Final = 500
INDEX_ANNOTATION: Final = "batch.kubernetes.io/job-completion-index"
_OF_IMAGE: Final = re.compile(r"Image|Registry|Signature|[Pp]ull(ing)? image")
"""Matches the kubelet's events about an image that it does not have yet."""
_WAITS: Final = {Reason.GPU_UNAVAILABLE: PodWait.GPU, Reason.IMAGE_PULL_FAILED: PodWait.IMAGE}


class _Stage(IntEnum):
    PENDING = auto()
    PLACED = auto()
    PROBING = auto()
    PROBED = auto()


def waiting(cause: PodWait, detail: str) -> MemberWait:
    """Return a wait whose detail is not too long."""
    return MemberWait(cause=cause, detail=detail[:MAX_DETAIL])


def is_over_quota(message: str) -> bool:
    """Return whether the API server has rejected an object only until a ResourceQuota has room."""
    return "exceeded quota" in message or "status unknown for quota" in message


def wait_after(failure: str) -> MemberWait:
    """Return the wait after a request to the API server has failed with this message."""
    return waiting(PodWait.QUEUE if is_over_quota(failure) else PodWait.START, failure)


def wait_of(job: Document, pod: Document | None, events: Sequence[Document]) -> MemberWait | None:
    """Return what holds a pod up, or ``None`` while it starts as usual. ``events`` are the pod's, or else the Job's."""
    if job["spec"].get("suspend"):
        return waiting(PodWait.QUEUE, f"the queue has not admitted the Job {job['metadata']['name']}")
    reason, message = _newest(events)
    if pod is None:
        return wait_after(message) if reason == "FailedCreate" else None
    if fault := faults.unscheduled(pod):
        is_gated = condition_of(pod["status"], "PodScheduled").get("reason") == "SchedulingGated"
        return waiting(PodWait.QUEUE if is_gated else _WAITS.get(fault.reason, PodWait.NODE), fault.message)
    for name in (PROBE, TRAINER):
        if fault := faults.start_fault(pod, _status_of(pod, name)):
            return waiting(_WAITS.get(fault.reason, PodWait.START), fault.message)
    if reason in faults.HOLD_UPS:
        return waiting(PodWait.NODE, message)
    is_pulling = reason != "Pulled" and _OF_IMAGE.search(message)  # the status shows a failed pull only later
    return waiting(PodWait.IMAGE, message) if is_pulling else None


def rejection_of(events: Sequence[Document]) -> str | None:
    """Return why the cluster will never create a Job's pod, such as for its Pod Security or a LimitRange."""
    reason, message = _newest(events)
    is_final = any(words in message for words in ("is forbidden", "is invalid", "denied"))
    return message if reason == "FailedCreate" and is_final and not is_over_quota(message) else None


def additions_to(pod: Document) -> list[str]:
    """Return the containers and credentials that a webhook of the cluster has added to a pod."""
    spec = pod["spec"]
    containers = [container["name"] for container in [*spec.get("initContainers", ()), *spec["containers"]]]
    credentials = [volume["name"] for volume in spec["volumes"] if volume.keys() & {"projected", "secret"}]
    return [name for name in containers if name not in (PROBE, TRAINER)] + credentials


def ending_of(pod: Document) -> Ending | None:
    """Return why a pod has ended; ``None`` if it has not."""
    status = pod.get("status", {})
    if pod["metadata"].get("deletionTimestamp"):
        return Ending.REMOVED
    if stop := faults.stop_of(status):
        return _ending_after(stop)
    probe = state_of(pod, PROBE).get("terminated", {})
    end = probe if probe.get("exitCode") else state_of(pod, TRAINER).get("terminated")
    if end is None:
        return Ending.REMOVED if status.get("phase") == "Failed" else None
    fault = faults.exit_fault(end)
    return _ending_after(fault) if fault else Ending.CRASHED


def worst_ending(pods: Sequence[Document]) -> tuple[Ending, Document] | None:
    """Return why a Job's pods have ended, with the pod that was the cause. Its controller then removes the others."""
    ended = [(ending, pod) for pod in pods if (ending := ending_of(pod))]
    return max(ended, key=lambda pair: pair[0].value, default=None)


def _ending_after(fault: faults.PodFault) -> Ending:
    if fault.is_disruption:
        return Ending.REMOVED
    return Ending.OUT_OF_MEMORY if fault.reason is Reason.OOM_KILLED else Ending.CRASHED


def has_silent_node(pod: Document) -> bool:
    """Return whether a running pod's node has stopped reporting."""
    return "running" in state_of(pod, TRAINER) and faults.has_lost_node(pod)


def has_finished(job: Document) -> bool:
    """Return whether a Job will create no further pod."""
    kinds = ("FailureTarget", "Failed", "Complete")
    is_deleted = "deletionTimestamp" in job["metadata"]
    return is_deleted or any(condition_of(job.get("status"), kind).get("status") == "True" for kind in kinds)


def has_stopped(pod: Document) -> bool:
    """Return whether no container of a pod runs any more."""
    return pod.get("status", {}).get("phase") in ("Succeeded", "Failed")


def node_of(pod: Document) -> int:
    """Return the number of a pod among those of its Job. A Job of one pod gives it none."""
    return int(pod["metadata"].get("annotations", {}).get(INDEX_ANNOTATION, 0))


def are_placed(pods: Sequence[Document], nodes: int) -> bool:
    """Return whether the scheduler has placed all pods of a Job."""
    return sum(_stage_of(pod) >= _Stage.PLACED for pod in pods) == nodes


def is_partial(pods: Sequence[Document], nodes: int) -> bool:
    """Return whether some pods of a Job hold their resources, or run their probe, while they wait for others."""
    stages = [_stage_of(pod) for pod in pods]
    return any(0 < sum(stage >= least for stage in stages) < nodes for least in (_Stage.PLACED, _Stage.PROBING))


def last_of(pods: Sequence[Document], nodes: int) -> Document | None:
    """Return the pod that holds its Job up; ``None`` if that is one that does not exist."""
    if len(pods) < nodes:
        return None
    return min(pods, key=lambda pod: (_stage_of(pod), "running" in state_of(pod, TRAINER)))


def _stage_of(pod: Document) -> _Stage:
    probe = state_of(pod, PROBE)
    if "terminated" in probe:
        return _Stage.PROBED
    if "running" in probe:
        return _Stage.PROBING
    is_placed = pod["spec"].get("nodeName") or pod.get("status", {}).get("podIP")
    return _Stage.PLACED if is_placed else _Stage.PENDING


def gpus_of(jobs: Sequence[Document]) -> int:
    """Return the GPUs that some Jobs hold or wait for."""
    specs = [job["spec"] for job in jobs if not has_finished(job)]
    return sum(spec.get("parallelism", 1) * gpus.gpus_of(spec["template"]) for spec in specs)


def state_of(pod: Document, container: str) -> Document:
    """Return the state of a container, with one of the keys ``waiting``, ``running`` and ``terminated``, or none."""
    return dict(_status_of(pod, container).get("state", {}))


def _status_of(pod: Document, container: str) -> Document:
    status = pod.get("status", {})
    entries = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    return next((entry for entry in entries if entry["name"] == container), {})


def _newest(events: Sequence[Document]) -> tuple[str, str]:
    """Return the reason and message of the last event. Times have whole seconds, and names end with a finer one."""
    ordered = sorted(events, key=lambda event: (event.get("lastTimestamp") or "", event["metadata"]["name"]))
    return (ordered[-1].get("reason", ""), ordered[-1].get("message", "")) if ordered else ("", "")
