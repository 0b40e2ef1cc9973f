"""Turn the document of a pod into the view that decisions use. Pure.

The program is our aggregator or client in the pod; a template may add init containers and sidecars. The ordinal numbers
the successive pods with one role and index. A hub is the pod that the sites of a federation connect to.

A program's termination message is not trusted: its length and its possible reasons are limited.
"""

import ipaddress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from signal import SIGTERM
from types import MappingProxyType
from typing import Final

from fedjob_operator._adapters.kube.documents import integer, job_of, label, meta, text, time, uid_of
from fedjob_operator._api.types import Document, as_object, entries, named
from fedjob_operator._api.v1alpha1 import INDEX_LABEL, ROLE_LABEL
from fedjob_operator._build.names import (
    CORRECTION_LABEL,
    FETCH_CONTAINER,
    INSTALL_CONTAINER,
    KEY_LABEL,
    NODE_LABEL,
    NODES_LABEL,
    ORDINAL_LABEL,
    POD_GROUP_LABEL,
    container_name,
)
from fedjob_operator._core.lifecycle.preparation import INSTALLING
from fedjob_operator._core.state.observed import MAX_MESSAGE, Cause, PodPhase, PodRole, PodView
from fedjob_operator._core.state.placement import placement_of
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT, __version__
from fedjob_protocol._federation.routes import ADMIN_PORT
from fedjob_protocol._kubernetes.objects import condition_of
from fedjob_protocol._kubernetes.pods import faults
from fedjob_protocol._kubernetes.pods.faults import PodFault
from fedjob_protocol._kubernetes.pods.gpus import gpus_of
from fedjob_protocol._user_code.preparation import STEPS_MODULE
from fedjob_protocol.wire import printable

MAX_INDEX: Final = 1_000_000
MAX_NODE: Final = 63
MAX_POD_GROUP: Final = 10**11
"""Largest id of a group of pods that a queue admits together. Such an id is a time in seconds since 1970."""
EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_SIGNALLED: Final = frozenset({0, 137, 128 + SIGTERM})  # 137 is SIGKILL, which Windows lacks
"""Exit codes of a container that a kubelet has stopped."""
_ASKED_TO_STOP: Final = MappingProxyType(
    {
        code: Cause(reason=Reason.TERMINATED, message=f"the program {how}, and its pod names no cause")
        for code, how in ((0, "was stopped, or ended without an error"), (128 + SIGTERM, "was stopped by SIGTERM"))
    }
)
WITHOUT_CAUSE: Final = frozenset(_ASKED_TO_STOP.values())
"""Ends of a pod that its Events may explain."""
_CODE_STEPS: Final = (FETCH_CONTAINER, INSTALL_CONTAINER)
_NO_PROGRAM: Final = MappingProxyType(
    {126: "the program cannot be executed", 127: "the program is not in the image", 128: "the program was not started"}
)
"""Meanings of exit codes of shells and container runtimes."""
_OTHER_RELEASE: Final = Cause(
    reason=Reason.PROTOCOL_MISMATCH,
    message=f"the fedjob in this image cannot read the settings of fedjob {__version__}; rebuild it on that version",
)
_CANNOT_INSTALL: Final = Cause(
    reason=Reason.PROTOCOL_MISMATCH,
    message="the python of this image has no fedjob that can install the job's code; rebuild it on the current image",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldUp:
    """A pod that has not started, and whose status does not say why."""

    uid: str
    role: PodRole
    index: int
    since: datetime
    """When it was scheduled; before that, when it was created."""
    claims: tuple[str, ...] = ()
    """Names of its volume claims until it is scheduled; one of them may have no volume."""


class _Pod:
    """Parts of a pod's document; missing ones are empty."""

    def __init__(self, document: Document, role: PodRole) -> None:
        self.document = document
        self.meta = meta(document)
        self.spec = as_object(document.get("spec"))
        self.status = as_object(document.get("status"))
        self.is_over = self.status.get("phase") in ("Failed", "Succeeded")
        self.program_name = container_name(role)
        self.container = named(self.status.get("containerStatuses"), self.program_name)
        """Status of the program's container."""
        self.state = as_object(self.container.get("state"))
        self.terminated = as_object(self.state.get("terminated"))
        self.last_terminated = _last_terminated(self.container)
        self.restarts_in_place = self.spec.get("restartPolicy") == "Always"
        self.sidecars = [item for item in entries(self.status.get("containerStatuses")) if item is not self.container]
        """Statuses of the other regular containers."""

    def is_init(self, container: Document) -> bool:
        """Return whether a status is that of an init container that runs to its end, unlike a native sidecar."""
        declared = named(self.spec.get("initContainers"), text(container.get("name")))
        is_listed = container in entries(self.status.get("initContainerStatuses"))
        return is_listed and declared.get("restartPolicy") != "Always"

    def ended_sidecar(self) -> Document:
        """Return the status of a sidecar that ended for good before the program: the pod is never ready again."""
        if self.restarts_in_place or self.terminated:
            return {}
        return next((sidecar for sidecar in self.sidecars if _terminated(sidecar)), {})

    def failed_step(self) -> Document:
        """Return the status of the container that has failed to fetch, build or install the code, for good."""
        steps = (item for item in entries(self.status.get("initContainerStatuses")) if item.get("name") in _CODE_STEPS)
        failed = (step for step in steps if integer(_terminated(step).get("exitCode")))
        return {} if self.restarts_in_place else next(failed, {})

    def final_termination(self) -> Document:
        """Return the state ``terminated`` of the container that has ended the pod: the program's, or a sidecar's."""
        return self.terminated or _terminated(self.ended_sidecar())

    def lingers(self) -> bool:
        """Return whether a container keeps the pod from ending. The kubelet stops native sidecars by itself."""
        return not self.is_over and not all(map(_terminated, (self.container, *self.sidecars)))

    def has_ended(self) -> bool:
        """Return whether no container runs, or will run again."""
        return self.is_over or not (self.restarts_in_place or self.lingers())

    def condition(self, kind: str) -> Document:
        """Return a condition of the pod."""
        return condition_of(self.status, kind)


def _terminated(container: Document) -> Document:
    return as_object(as_object(container.get("state")).get("terminated"))


def _last_terminated(container: Document) -> Document:
    return as_object(as_object(container.get("lastState")).get("terminated"))


def view(document: Document) -> PodView | None:
    """Return the view of a pod; ``None`` if no job controls it, whatever its labels say."""
    role, index, ordinal = _slot(document)
    if role is None or index is None or ordinal is None or not uid_of(document) or job_of(document) is None:
        return None
    return _view(document, role, index, ordinal)


def hub_view(document: Document) -> PodView:
    """Return the view of a hub's pod, which runs like an aggregator's. Its URL is that of the coordinator's port."""
    pod_view = _view(document, PodRole.AGGREGATOR, index=0, ordinal=0)
    if not pod_view.url:
        return pod_view
    return replace(pod_view, url=f"https://{PodRole.AGGREGATOR}-0@{_host(document)}:{ADMIN_PORT}")


def _view(document: Document, role: PodRole, index: int, ordinal: int) -> PodView:
    pod = _Pod(document, role)
    uid = uid_of(document)
    phase, end = _phase(pod)
    # A pod holds its GPUs from scheduling to its end, also while it is being deleted.
    holds_gpus = bool(pod.spec.get("nodeName")) and not pod.is_over
    return PodView(
        role=role,
        index=index,
        ordinal=ordinal,
        incarnation=f"{uid}/{integer(pod.container.get('restartCount')) or 0}",
        phase=phase,
        since=_since(pod, phase),
        url=_url(document, role, index) if phase is PodPhase.READY else None,
        exit=end,
        memory_limit=one_line(_memory_limit(pod), 32) or None,
        waiting=_waiting(pod) if phase is PodPhase.STARTING and end is None else None,
        silent_since=_silent_since(pod) if phase is PodPhase.STOPPING else None,
        is_kept=phase is PodPhase.STOPPING and pod.is_over and bool(pod.meta.get("finalizers")),
        has_ended=phase is PodPhase.STOPPING and pod.has_ended(),
        was_refused=phase is PodPhase.EXITED and faults.is_refusal(pod.status) and not pod.container,
        awaits_verdict=end is not None and phase is PodPhase.EXITED and _awaits_verdict(pod, end),
        lingers=phase is PodPhase.EXITED and role is not PodRole.AGGREGATOR and pod.lingers(),
        failed_sidecar=text((pod.ended_sidecar() or pod.failed_step()).get("name")) or None,
        pod_group=_number(label(document, POD_GROUP_LABEL), most=MAX_POD_GROUP),
        key_id=label(document, KEY_LABEL) or None,
        correction=_number(label(document, CORRECTION_LABEL)) or 0,
        gpus_held=gpus_of(document) if holds_gpus else 0,
        placement=placement_of(document),
        expects_node=bool(pod.status.get("nominatedNodeName")),
        node=_number(label(document, NODE_LABEL), most=MAX_NODE) or 0,
        placed_at=_placed_at(pod),
    )


def _placed_at(pod: _Pod) -> datetime | None:
    if not pod.spec.get("nodeName"):
        return None
    return time(pod.condition("PodScheduled").get("lastTransitionTime")) or time(pod.meta.get("creationTimestamp"))


def nodes_in(document: Document) -> int:
    """Return the number of pods that a pod's client has."""
    return _number(label(document, NODES_LABEL), most=MAX_NODE + 1) or 1


def held_up(document: Document) -> HeldUp | None:
    """Return a pod that waits for volumes, if its status does not say why."""
    role, index, _ = _slot(document)
    return None if role is None or index is None else _held_up(document, role, index)


def hub_held_up(document: Document) -> HeldUp | None:
    """Return a hub's pod that waits for volumes, if its status does not say why."""
    return _held_up(document, PodRole.AGGREGATOR, index=0)


def _held_up(document: Document, role: PodRole, index: int) -> HeldUp | None:
    pod = _Pod(document, role)
    volumes = entries(pod.spec.get("volumes"))
    names = (text(as_object(volume.get("persistentVolumeClaim")).get("claimName")) for volume in volumes)
    claims = tuple(name for name in names if name)
    since = _held_up_since(pod, has_claims=bool(claims))
    if since is None:
        return None
    claims = () if pod.spec.get("nodeName") or faults.awaits_resource_claims(document) else claims
    return HeldUp(uid=uid_of(document), role=role, index=index, since=since, claims=claims)


def _held_up_since(pod: _Pod, *, has_claims: bool) -> datetime | None:
    if pod.meta.get("deletionTimestamp") or pod.status.get("phase") != "Pending":
        return None
    scheduled = pod.condition("PodScheduled")
    if scheduled.get("status") != "True":
        if faults.awaits_resource_claims(pod.document):
            return time(pod.meta.get("creationTimestamp"))
        # While a volume is provisioned for the chosen node, the scheduler reports nothing.
        is_unbound = not scheduled or faults.UNBOUND in text(scheduled.get("message"))
        return time(pod.meta.get("creationTimestamp")) if is_unbound and has_claims else None
    # Volumes are mounted before the sandbox exists, images are pulled after that: a slow pull is not a hold-up.
    has_sandbox = pod.condition("PodReadyToStartContainers").get("status") == "True"
    if has_sandbox or _waiting_reason(pod.state) not in faults.NOT_STARTED:
        return None
    return time(scheduled.get("lastTransitionTime"))


def pod_uid(incarnation: str) -> str:
    """Return a pod's unique id from the identity of the program that runs in it."""
    return incarnation.partition("/")[0]


def one_line(value: str, most: int = MAX_MESSAGE) -> str:
    """Return untrusted text as one printable line of at most ``most`` characters."""
    line = " ".join(printable(value[: most * 4]).split())
    return line if len(line) <= most else line[: most - 3] + "..."


def _slot(document: Document) -> tuple[PodRole | None, int | None, int | None]:
    """Return role, index and ordinal of a pod."""
    try:
        role = PodRole(label(document, ROLE_LABEL))
    except ValueError:
        role = None
    return role, _number(label(document, INDEX_LABEL)), _number(label(document, ORDINAL_LABEL))


def _number(value: str, *, most: int = MAX_INDEX) -> int | None:
    if not (value.isascii() and value.isdigit() and len(value) <= len(str(most))):
        return None
    return int(value) if int(value) <= most else None


def _phase(pod: _Pod) -> tuple[PodPhase, Cause | None]:
    """Return the pod's phase, and why the program ended, for good or the last time."""
    if pod.meta.get("deletionTimestamp"):
        disruption = faults.disruption_of(pod.status)
        return PodPhase.STOPPING, cause_of(disruption) if disruption else None
    has_program_ended = pod.terminated and not pod.restarts_in_place
    if pod.is_over or has_program_ended or pod.ended_sidecar():
        return PodPhase.EXITED, _end(pod)
    if pod.state.get("running") and pod.condition("Ready").get("status") == "True":
        return PodPhase.READY, None
    last = pod.terminated or pod.last_terminated
    return PodPhase.STARTING, _exit(pod, last) if last else None


def _awaits_verdict(pod: _Pod, end: Cause) -> bool:
    """Return whether the kubelet may still report that it has stopped the pod, and why.

    It reports the exits of the containers first, and its reason only with the pod's final phase.
    """
    code = integer(pod.final_termination().get("exitCode")) or 0
    may_be_stopped = end.reason in (Reason.CRASHED, Reason.TERMINATED, Reason.SIDECAR_FAILED) and code in _SIGNALLED
    return may_be_stopped and not pod.is_over


def cause_of(fault: PodFault, prefix: str = "") -> Cause:
    """Return a fault as a cause, with its message in one printable line."""
    return Cause(reason=fault.reason, message=one_line(prefix + fault.message), is_disruption=fault.is_disruption)


def _since(pod: _Pod, phase: PodPhase) -> datetime:
    """Return when the pod entered its phase, as exactly as the document says."""
    created = time(pod.meta.get("creationTimestamp")) or EPOCH
    readiness = time(pod.condition("Ready").get("lastTransitionTime"))
    match phase:
        case PodPhase.STOPPING:
            # The deletionTimestamp is the end of the grace period, not the time of the request.
            end = time(pod.meta.get("deletionTimestamp")) or created
            return end - timedelta(seconds=integer(pod.meta.get("deletionGracePeriodSeconds")) or 0)
        case PodPhase.EXITED:
            return time(pod.final_termination().get("finishedAt")) or readiness or created
        case PodPhase.READY:
            return readiness or created
        case PodPhase.STARTING:
            return time((pod.terminated or pod.last_terminated).get("finishedAt")) or created


def _host(document: Document) -> str | None:
    try:
        address = ipaddress.ip_address(text(as_object(document.get("status")).get("podIP")))
    except ValueError:
        return None
    return f"[{address}]" if address.version == 6 else str(address)


def _url(document: Document, role: PodRole, index: int) -> str | None:
    """Return the URL of a pod, with the name that callers verify."""
    if (host := _host(document)) is None:
        return None
    port = AGGREGATOR_PORT if role in (PodRole.AGGREGATOR, PodRole.CODE) else CLIENT_PORT
    return f"https://{role}-{index}@{host}:{port}"


def _silent_since(pod: _Pod) -> datetime | None:
    """Return when a deleted pod should have ended, unless its kubelet reports it ready.

    A live kubelet reports the end of the containers, and then removes the pod. A node may vanish before either.
    """
    is_ready = pod.condition("Ready").get("status") == "True"
    if is_ready or not pod.spec.get("nodeName"):
        return None
    return time(pod.meta.get("deletionTimestamp"))


def _waiting(pod: _Pod) -> Cause | None:
    """Return why a pod is not ready."""
    if pod.state.get("running") and faults.has_lost_node(pod.document):
        node = one_line(text(pod.spec.get("nodeName")), 253)
        return Cause(reason=Reason.NODE_UNREACHABLE, message=f"node {node} is unreachable")
    if fault := faults.unscheduled(pod.document):
        return cause_of(fault)
    containers = (*entries(pod.status.get("initContainerStatuses")), *entries(pod.status.get("containerStatuses")))
    for check in (_container_waiting, _awaited):
        for container in containers:
            if cause := check(pod, container):
                return cause
    return None


def _awaited(pod: _Pod, container: Document) -> Cause | None:
    """Return the cause if the pod waits for an added container that runs."""
    if container is pod.container or not as_object(container.get("state")).get("running"):
        return None
    name = one_line(text(container.get("name")), 63)
    if name == INSTALL_CONTAINER:
        return Cause(reason=Reason.WAITING_FOR_CONTAINER, message=INSTALLING)
    if pod.is_init(container):
        return Cause(reason=Reason.WAITING_FOR_CONTAINER, message=f"init container {name} has not finished")
    if container.get("ready"):
        return None
    return Cause(reason=Reason.WAITING_FOR_CONTAINER, message=f"sidecar {name} is not ready")


def _waiting_reason(state: Document) -> str:
    return text(as_object(state.get("waiting")).get("reason"))


def _container_waiting(pod: _Pod, container: Document) -> Cause | None:
    """Return why a container does not start."""
    state = as_object(container.get("state"))
    reason = _waiting_reason(state)
    last = _terminated(container) or _last_terminated(container)
    is_successful_init = pod.is_init(container) and not integer(last.get("exitCode"))
    is_down_after_exit = last and reason in ("", "CrashLoopBackOff") and not container.get("ready")
    if is_down_after_exit and not is_successful_init:
        return _added_exit(pod, container, last)
    fault = faults.start_fault(pod.document, container)
    if fault is None:
        return None
    if container is pod.container or fault.reason is Reason.IMAGE_PULL_FAILED:
        return cause_of(fault)
    return cause_of(fault, f"container {text(container.get('name'))}: ")


def _end(pod: _Pod) -> Cause:
    """Return why a pod ended for good."""
    reason = text(pod.status.get("reason"))
    message = text(pod.status.get("message"))
    if stop := faults.stop_of(pod.status):
        return cause_of(stop)
    for container in entries(pod.status.get("initContainerStatuses")):
        if pod.is_init(container) and integer(_terminated(container).get("exitCode")):
            return _added_exit(pod, container, _terminated(container))
    if sidecar := pod.ended_sidecar():
        return _added_exit(pod, sidecar, _terminated(sidecar))
    if pod.terminated:
        return _exit(pod, pod.terminated)
    if text(pod.last_terminated.get("reason")) in faults.LOST_CONTAINER:
        return _exit(pod, pod.last_terminated)
    if reason:
        message = f"{reason}: {message}"
    return Cause(reason=Reason.CRASHED, message=one_line(message or "the pod ended"))


def _added_exit(pod: _Pod, container: Document, terminated: Document) -> Cause:
    """Return why an init container or a sidecar ended."""
    name = text(container.get("name"))
    if name in _CODE_STEPS and (reported := _reported(text(terminated.get("message")))):
        return reported
    cause = _exit_of(terminated, container=name)
    reason = Reason.INIT_CONTAINER_FAILED if pod.is_init(container) else Reason.SIDECAR_FAILED
    return cause if cause.reason is Reason.OOM_KILLED or cause.is_disruption else replace(cause, reason=reason)


def _exit(pod: _Pod, terminated: Document) -> Cause:
    """Return why the program ended."""
    return _exit_of(terminated, memory=_memory_limit(pod))


def _memory_limit(pod: _Pod) -> str:
    declared = named(pod.spec.get("containers"), pod.program_name)
    limits = as_object(as_object(declared.get("resources")).get("limits"))
    return str(limits.get("memory") or "")


def _exit_of(terminated: Document, *, container: str = "", memory: str = "") -> Cause:
    """Return why a container ended; ``container`` is its name, or empty for our program.

    A pod with several clients writes the one that is at work into its termination message. `Cause.during` adds it.
    """
    is_program = not container
    code = integer(terminated.get("exitCode")) or 0
    prefix = f"container {one_line(container, 63)}: " if container else ""
    message = text(terminated.get("message"))
    if fault := faults.exit_fault(terminated, one_line(memory, 32)):
        cause = cause_of(fault, prefix)
        return cause.during(message) if fault.reason is Reason.OOM_KILLED else cause
    if is_program and (reported := _reported(message)):
        return reported
    end = Cause.with_code(code)
    if is_program and code in _ASKED_TO_STOP:
        return _ASKED_TO_STOP[code]
    if code in _NO_PROGRAM:
        end = Cause(reason=Reason.CONTAINER_CANNOT_RUN, message=f"{_NO_PROGRAM[code]} (exit code {code})")
    with_client = end.during(message)
    if with_client != end:
        return with_client
    # Without a termination message this is the end of the log, whose last line is the most useful one.
    _, _, last_line = message.strip().rpartition("\n")
    detail = one_line(last_line, 256)
    return Cause(reason=end.reason, message=prefix + end.message + (f": {detail}" if detail else ""))


def _reported(message: str) -> Cause | None:
    """Return the cause that one of our programs has left, or that the image lacks this version of them."""
    if reported := Cause.reported(message):
        is_other_release = reported.reason is Reason.INVALID_SPEC and "FEDJOB_CONFIG" in reported.message
        return _OTHER_RELEASE if is_other_release else Cause(reason=reported.reason, message=one_line(reported.message))
    return _CANNOT_INSTALL if STEPS_MODULE in message and "No module named" in message else None
