"""Show the pods of a client with several nodes to the decision as one pod. Pure.

They form a *set*, which starts and ends as a whole, so the rules on failures and disruptions count it once::

    any pod is deleted or missing   the set is stopping; the decision deletes the survivors, and creates a new set
    any pod has exited              the set has exited, and lingers: the decision records the cause, and deletes all
    all pods are ready              the set is ready, at the address of the first
    otherwise                       the set is starting

The *culprit* is the pod that explains the phase. Messages name it, and its log is recorded.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from fedjob_operator._adapters.kube.pod_view import one_line
from fedjob_operator._core.state.clients import pod_name
from fedjob_operator._core.state.observed import Cause, PodPhase, PodView
from fedjob_protocol._codes.reasons import Reason

_RESTARTED: Final = Cause(reason=Reason.CRASHED, message="its container was restarted")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSet:
    """The identity of a set, which each of its pods has in its labels."""

    first_uid: str
    size: int


def joined(job_name: str, node_set: NodeSet, pods: Iterable[PodView], *, is_growing: bool) -> PodView:
    """Return the view of a set, given those of its pods that exist. ``is_growing`` says that more are being created."""
    nodes = tuple(sorted(pods, key=lambda pod: pod.node))
    missing = sorted(set(range(node_set.size)).difference(pod.node for pod in nodes))
    if (missing and not is_growing) or any(pod.phase is PodPhase.STOPPING for pod in nodes):
        whole = _stopping(nodes, missing)
    elif exited := [pod for pod in map(_ended_if_restarted, nodes) if pod.phase is PodPhase.EXITED]:
        whole = _exited(nodes, exited)
    elif missing or any(pod.phase is PodPhase.STARTING for pod in nodes):
        whole = _starting(nodes)
    else:
        whole = replace(nodes[0], since=max(pod.since for pod in nodes))
    culprit = pod_name(job_name, whole.role, whole.index, whole.ordinal, whole.node)
    return replace(
        whole,
        incarnation=f"{node_set.first_uid}/0",
        nodes=nodes,
        exit=_naming(culprit, whole.exit),
        waiting=_naming(culprit, whole.waiting),
        gpus_held=sum(pod.gpus_held for pod in nodes),
        placed_at=None if missing else max((pod.placed_at for pod in nodes if pod.placed_at), default=None),
    )


def _stopping(nodes: tuple[PodView, ...], missing: list[int]) -> PodView:
    stopping = [pod for pod in nodes if pod.phase is PodPhase.STOPPING]
    has_survivors = len(stopping) < len(nodes)
    culprit = min(stopping or nodes, key=lambda pod: (pod.exit is None, pod.since))
    disruption = culprit.exit if stopping else None
    return PodView(
        role=culprit.role,
        index=culprit.index,
        ordinal=culprit.ordinal,
        incarnation=culprit.incarnation,
        phase=PodPhase.STOPPING,
        since=culprit.since,
        exit=disruption,
        node=missing[0] if missing and not disruption else culprit.node,
        has_survivors=has_survivors,
        silent_since=None if has_survivors else _silent_since(nodes),
        is_kept=all(pod.is_kept for pod in nodes),
        has_ended=all(pod.has_ended for pod in nodes),
        pod_group=culprit.pod_group,
        placement=culprit.placement,
        key_id=culprit.key_id,
        correction=culprit.correction,
    )


def _silent_since(nodes: tuple[PodView, ...]) -> datetime | None:
    """Return since when only silent machines keep a deleted set from ending."""
    times = [pod.silent_since for pod in nodes if not pod.is_kept]
    return max(filter(None, times)) if times and all(times) else None


def _ended_if_restarted(pod: PodView) -> PodView:
    """Take a pod as exited if its container has been restarted, which the rules of a template can ask for."""
    if pod.incarnation.endswith("/0") or pod.phase is PodPhase.EXITED:
        return pod
    return replace(pod, phase=PodPhase.EXITED, exit=pod.exit or _RESTARTED, url=None, waiting=None)


def _exited(nodes: tuple[PodView, ...], exited: list[PodView]) -> PodView:
    """Blame the cluster if it has taken any pod, and else a further node, whose loss can end the first one."""
    culprit = min(exited, key=lambda pod: (not (pod.exit and pod.exit.is_disruption), pod.node == 0, pod.since))
    for pod in nodes:
        if pod.waiting and pod.waiting.reason is Reason.NODE_UNREACHABLE:
            culprit = replace(culprit, node=pod.node, exit=replace(pod.waiting, is_disruption=True))
    return replace(culprit, lingers=True, was_refused=all(pod.was_refused for pod in nodes))


def _starting(nodes: tuple[PodView, ...]) -> PodView:
    starting = [pod for pod in nodes if pod.phase is PodPhase.STARTING]
    unplaced = [pod for pod in starting if pod.placed_at is None]
    culprit = min(unplaced or starting or nodes, key=lambda pod: pod.waiting is None)
    return replace(
        culprit,
        phase=PodPhase.STARTING,
        url=None,
        is_half_placed=0 < len(unplaced) < len(nodes),
        expects_node=any(pod.expects_node for pod in unplaced),
    )


def _naming(pod: str, cause: Cause | None) -> Cause | None:
    return cause and replace(cause, message=one_line(f"pod {pod}: {cause.message}"))
