"""Find further problems in a job's pods and volume claims for ``fedjob describe``; its status names only one cause."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from fedjob._cluster.job import ClusterJob
from fedjob._errors import FedjobError
from fedjob_operator._adapters.kube.documents import CLAIMS
from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._api.types import Document, Phase
from fedjob_operator._api.v1alpha1 import JOB_UID_LABEL, FederatedJob
from fedjob_operator._core.state.clients import hosted_clients, pod_title
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason

SCHEDULED_WITHIN: Final = timedelta(seconds=20)


@dataclass(frozen=True, slots=True)
class Unreported:
    """A problem of one pod or claim."""

    subject: str
    reason: Reason
    message: str


def read_unreported(source: ClusterJob, job: FederatedJob, now: datetime, *, is_held_up: bool) -> list[Unreported]:
    """Return the problems that the user has the permission to see; those of pods only if the job is held up."""
    cluster = source.cluster
    selector = f"{JOB_UID_LABEL}={job.metadata.uid}"
    problems: list[Unreported] = []
    with suppress(FedjobError):
        problems += of_claims(cluster.items(cluster.path(CLAIMS), labelSelector=selector))
    if is_held_up and job.status.phase in (Phase.STARTING, Phase.RUNNING, Phase.WAITING_FOR_CLIENTS):
        with suppress(FedjobError):
            problems += of_pods(job, cluster.pods(selector), now)
    return problems


def program_title(job: FederatedJob, role: str, index: int) -> str:
    """Return the title of a pod's program, such as ``client 3``, or a range if the pod has several clients."""
    with suppress(LookupError):  # a pod may have any index in its labels
        if hosted_clients(job, role, index):
            return pod_title(job, index)
    return f"{role} {index}"


def of_claims(claims: list[Document]) -> Iterator[Unreported]:
    """Yield the claims that have been deleted. Kubernetes keeps such a claim only while a pod uses it."""
    for claim in claims:
        if "deletionTimestamp" in claim["metadata"]:
            name = claim["metadata"]["name"]
            yield Unreported(f"claim {name}", Reason.VOLUME_UNAVAILABLE, "it was deleted, and ends with its pod")


def of_pods(job: FederatedJob, pods: list[Document], now: datetime) -> Iterator[Unreported]:
    """Yield what pods wait for, and why some have ended: during the open round, or without a ready successor."""
    current = job.status.current_round
    round_start = current.started_at if current and current.started_at else now
    views = [(pod, document["spec"]) for document in pods if (pod := view(document))]  # skips pods of no job
    ready = {(pod.role, pod.index, pod.node) for pod, _ in views if pod.phase is PodPhase.READY}
    for pod, spec in views:
        subject = program_title(job, pod.role, pod.index)
        if pod.node:
            subject += f", node {pod.node}"
        exit_matters = pod.since >= round_start or (pod.role, pod.index, pod.node) not in ready
        cause = pod.waiting or (pod.exit if exit_matters else None)
        scheduler = spec.get("schedulerName", "default-scheduler")
        is_unscheduled = pod.phase is PodPhase.STARTING and not spec.get("nodeName") and not pod.waiting
        # Another scheduler may not be installed. The default one is left out: it is also silent while a volume is made.
        if is_unscheduled and scheduler != "default-scheduler" and now - pod.since > SCHEDULED_WITHIN:
            yield Unreported(subject, Reason.UNSCHEDULABLE, f"the scheduler {scheduler} has given its pod no node")
        elif pod.role is PodRole.CLIENT and cause:
            yield Unreported(subject, cause.reason, cause.message)
    for ended in job.status.ended_pods or ():
        if ended.ended_at >= round_start and ended.reason in set(Reason):
            yield Unreported(program_title(job, ended.role, ended.index), Reason(ended.reason), ended.message)
