"""Labels and annotations for Kueue.

In a queue, clients and evaluator are one group that is admitted as a whole. With ``clientPods: PerRound``, clients are
admitted one by one, as they never all exist at the same time; one with several nodes is then a group. The aggregator is
in no queue: it serves the model after the other pods are gone, and would keep the quota of the group until then. Nor
are the short-lived pods that prepare the code or deliver results.
"""

from hashlib import sha256
from typing import Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import (
    POD_GROUP_LABEL,
    unique_name,
)
from fedjob_operator._core.scheduling.pods import QUEUE_LABEL, is_admitted_together
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import group_pods, needs_evaluator, node_count
from fedjob_operator._core.state.observed import PodRole

PRIORITY_LABEL: Final = "kueue.x-k8s.io/priority-class"
GROUP_NAME_LABEL: Final = "kueue.x-k8s.io/pod-group-name"
TOTAL_ANNOTATION: Final = "kueue.x-k8s.io/pod-group-total-count"
RETRIABLE_ANNOTATION: Final = "kueue.x-k8s.io/retriable-in-group"
"""``false`` frees the group's quota once none of its pods runs. Otherwise the pods of a suspended job would be kept
until others replace them."""


def queue_metadata(job: FederatedJob, action: CreatePod) -> tuple[dict[str, str], dict[str, str]]:
    """Return the labels and annotations of a pod whose job is in a queue."""
    job_labels = job.metadata.labels
    if action.role in (PodRole.AGGREGATOR, PodRole.RESULTS, PodRole.CODE) or QUEUE_LABEL not in job_labels:
        return {}, {}
    labels = {name: job_labels[name] for name in (QUEUE_LABEL, PRIORITY_LABEL) if name in job_labels}
    pod_group = str(action.pod_group or 0)
    if is_admitted_together(job):
        total_pods = sum(map(group_pods, job.spec.client_groups)) + (1 if needs_evaluator(job) else 0)
        suffix = pod_group
    else:
        total_pods = node_count(job, action.role, action.index)
        if total_pods == 1:
            return labels, {}
        # A label has no room for all three numbers.
        suffix = sha256(f"{action.index}/{action.ordinal}/{pod_group}".encode()).hexdigest()[:12]
    labels |= {GROUP_NAME_LABEL: unique_name(job, suffix), POD_GROUP_LABEL: pod_group}
    return labels, {TOTAL_ANNOTATION: str(total_pods), RETRIABLE_ANNOTATION: "false"}
