"""Read from a pod's status or Events why Kubernetes has stopped it, and whose fault that was. Pure.

The reasons and messages are those of the kubelet, the scheduler and the controllers of Kubernetes 1.35, and of Kueue.
A disruption is a stop for which the node or the cluster is at fault. It does not count as a failure of the pod.
"""

import re
from collections.abc import Iterable
from typing import Final

from fedjob_operator._adapters.kube.documents import text
from fedjob_operator._api.types import Document, entries
from fedjob_operator._core.state.gpus import names_gpu
from fedjob_operator._core.state.observed import Cause
from fedjob_protocol._codes.reasons import Reason

LOST_CONTAINER: Final = frozenset({"ContainerStatusUnknown", "Unknown"})
"""Reasons of kubelet and container runtime for a container that was gone when they looked for it."""
_EVICTED: Final = frozenset(
    {"Evicted", "Preempting", "Preempted", "Shutdown", "NodeShutdown", "Terminated", "NodeLost"}
)
"""Reasons of nodes and schedulers for ending a pod."""
_REFUSED: Final = re.compile(
    r"^(OutOf\w.*|UnexpectedAdmissionError|NodeAffinity|NodePorts|.*AdmissionError|AppArmor|.*Rejected)$"
)
"""Reasons of a kubelet for refusing a pod that was scheduled to it. Others are known by `_REJECTED` in the message."""
_REJECTED: Final = "Pod was rejected"
_DISRUPTION_CONDITIONS: Final = ("DisruptionTarget", "TerminationTarget")
"""Conditions of a pod that Kubernetes, or Kueue, is about to end."""
_OWN_LIMITS: Final = {
    r"Usage of EmptyDir volume .* exceeds the limit": "raise its emptyDir.sizeLimit",
    r"ephemeral local storage usage exceeds|exceeded its local ephemeral storage limit": (
        "raise the limit of ephemeral-storage"
    ),
}
"""Messages about a pod that has exceeded its own limits, with their remedies. Its reason is that of any eviction."""
_FAILED_PROBE_OR_HOOK: Final = re.compile(r"failed (liveness|startup) probe|PostStartHook")


def is_refusal(status: Document) -> bool:
    """Return whether the kubelet has not admitted a pod."""
    return bool(_REFUSED.match(text(status.get("reason")))) or text(status.get("message")).startswith(_REJECTED)


def disruption_of(status: Document) -> Cause | None:
    """Return the disruption that a pod's conditions announce."""
    for condition in entries(status.get("conditions")):
        if condition.get("type") in _DISRUPTION_CONDITIONS and condition.get("status") == "True":
            message = text(condition.get("message")) or text(condition.get("reason")) or text(condition.get("type"))
            return Cause(reason=Reason.EVICTED, message=message, is_disruption=True)
    return None


def stop_of(status: Document) -> Cause | None:
    """Return why Kubernetes has ended a pod; ``None`` if its status has no such reason."""
    reason = text(status.get("reason"))
    message = text(status.get("message")).strip()
    for pattern, remedy in _OWN_LIMITS.items():
        if re.search(pattern, message):
            return Cause(reason=Reason.EVICTED, message=f"{message.rstrip('.')}; {remedy} in the template")
    if reason == "DeadlineExceeded":
        return Cause(reason=Reason.TERMINATED, message=f"{reason}: {message}")
    disruption = disruption_of(status)
    if reason in _EVICTED or disruption:
        if not message:
            message = disruption.message if disruption else reason
        return Cause(reason=Reason.EVICTED, message=message, is_disruption=True)
    if is_refusal(status):
        # A refusal also names the GPU if its device plugin is gone, or has no healthy device left.
        cause = Reason.GPU_UNAVAILABLE if names_gpu(f"{reason} {message}") else Reason.POD_REFUSED
        return Cause(reason=cause, message=f"{reason}: {message}", is_disruption=True)
    return None


def stop_from_events(events: Iterable[Document]) -> Cause | None:
    """Return why the kubelet has stopped a pod whose status does not say so.

    The status lacks the kubelet's reason if the program exits with 0, and never mentions a failed probe or hook.
    """
    for event in events:
        reason = text(event.get("reason"))
        message = text(event.get("message"))
        if reason == "Killing" and _FAILED_PROBE_OR_HOOK.search(message):
            # The kubelet promises a restart whatever the pod's policy is.
            return Cause(reason=Reason.TERMINATED, message=message.removesuffix(", will be restarted"))
        if stop := stop_of({"reason": reason, "message": message}):
            return stop
    return None
