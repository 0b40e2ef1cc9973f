"""Check a job against Kueue's limit on the shapes of pods in a group.

Kueue is a queue that can admit a job's pods together, as one *Workload*. Pods have the same *shape* if their resources
and placement are equal. With too many shapes, they would wait forever, without a Workload or an Event.

The cluster supplies both numbers, since they depend on Kueue's version and on other admission plugins. Kueue's webhook
names the shape of a pod in a dry run, and the schema of Workloads has the limit.
"""

import asyncio
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import PODS, label, meta
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.pods import build_pod
from fedjob_operator._build.queues import GROUP_NAME_LABEL
from fedjob_operator._core.scheduling.pods import is_admitted_together
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import groups_of, needs_evaluator
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import CallError
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError

LOWEST_LIMIT: Final = 8
"""A job with at most so many shapes needs no check."""
SHAPE_ANNOTATION: Final = "kueue.x-k8s.io/role-hash"
FAST_ANNOTATION: Final = "kueue.x-k8s.io/pod-group-fast-admission"
"""The annotation that, if ``true``, makes Kueue take the first pod for the shape of all."""


async def shape_problem(api: KubeClient, job: FederatedJob, settings: JobSettings) -> str | None:
    """Return why Kueue would never admit a job with valid templates; ``None`` if it may.

    Raises:
        CallError: The API server is unavailable.
    """
    if not is_admitted_together(job):
        return None
    samples = _samples(job)
    if len(samples) <= LOWEST_LIMIT:
        return None
    try:
        common = ObjectMetadata.of_job(job, settings)
        pods = [common.added_to(build_pod(job, action, settings)) for action in samples]
        annotated_pods = await asyncio.gather(*(_dry_run(api, job.metadata.namespace, pod) for pod in pods))
        count = _most_shapes(annotated_pods)
        limit = await _limit(api) if count > LOWEST_LIMIT else None
    except ApiError as error:
        raise CallError(f"Kueue's limit cannot be checked: {error}") from error
    if limit is None or count <= limit:
        return None
    return (
        f"spec.clientGroups: clients and evaluator have {count} pod shapes, but Kueue admits at most {limit} together; "
        "give more groups the same resources and placement, or create the job with clientPods: PerRound"
    )


def _samples(job: FederatedJob) -> list[CreatePod]:
    """Return the first pod of each client group, and the evaluator: all that can differ in shape."""
    first_indices = [indices.first for indices, group in groups_of(job) if group.replicas]
    samples = [CreatePod(role=PodRole.CLIENT, index=index, ordinal=0) for index in first_indices]
    if needs_evaluator(job):
        samples.append(CreatePod(role=PodRole.EVALUATOR, index=0, ordinal=0))
    return samples


async def _dry_run(api: KubeClient, namespace: str, pod: Document) -> Document:
    try:
        return await api.create(PODS, namespace, pod, dry_run=True)
    except ApiRefusedError:  # by a full ResourceQuota, for example; an unknown shape must not refuse the job
        return {}


def _most_shapes(pods: list[Document]) -> int:
    """Return the most shapes in one pod group; templates may name several groups."""
    groups: dict[str, set[str]] = {}
    for pod in pods:
        annotations = as_object(meta(pod).get("annotations"))
        is_counted = SHAPE_ANNOTATION in annotations and annotations.get(FAST_ANNOTATION) != "true"
        if is_counted and (group := label(pod, GROUP_NAME_LABEL)):
            groups.setdefault(group, set()).add(annotations[SHAPE_ANNOTATION])
    return max(map(len, groups.values()), default=0)


async def _limit(api: KubeClient) -> int | None:
    for version in ("v1beta2", "v1beta1"):
        try:
            schema = await api.read(f"/openapi/v3/apis/kueue.x-k8s.io/{version}")
        except ApiRefusedError:
            continue
        workload = f"io.x-k8s.kueue.{version}.Workload"
        for key in ("components", "schemas", workload, "properties", "spec", "properties", "podSets"):
            schema = as_object(schema.get(key))
        return schema.get("maxItems")
    return None
