"""Labels and annotations for Kueue.

In a queue, clients and evaluator are one group that is admitted as a whole. On-demand pods are admitted one by one, as
they never all exist at the same time. The aggregator is in no queue: it serves the model after the other pods are gone,
and would keep the quota of the group until then.
"""

from math import ceil
from typing import Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import (
    POD_GROUP_LABEL,
    unique_name,
)
from fedjob_operator._core.scheduling.pods import QUEUE_LABEL, is_admitted_together
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import clients_per_pod, needs_evaluator
from fedjob_operator._core.state.observed import PodRole

PRIORITY_LABEL: Final = "kueue.x-k8s.io/priority-class"
GROUP_NAME_LABEL: Final = "kueue.x-k8s.io/pod-group-name"
TOTAL_ANNOTATION: Final = "kueue.x-k8s.io/pod-group-total-count"
RETRIABLE_ANNOTATION: Final = "kueue.x-k8s.io/retriable-in-group"
"""``false`` frees the group's quota once none of its pods runs. Otherwise the pods of a suspended job would be kept
until others replace them."""


def queue_metadata(job: FederatedJob, action: CreatePod) -> tuple[dict[str, str], dict[str, str]]:
    """Return the labels and annotations of a pod whose job is in a queue."""
    labels = job.metadata.labels
    if action.role is PodRole.AGGREGATOR or QUEUE_LABEL not in labels:
        return {}, {}
    passed = {name: labels[name] for name in (QUEUE_LABEL, PRIORITY_LABEL) if name in labels}
    if not is_admitted_together(job):
        return passed, {}
    # Members have no replicas, and no pods.
    clients = sum(ceil((item.replicas or 0) / clients_per_pod(item)) for item in job.spec.client_groups)
    group = str(action.pod_group or 0)
    total = clients + (1 if needs_evaluator(job) else 0)
    passed |= {GROUP_NAME_LABEL: unique_name(job, group), POD_GROUP_LABEL: group}
    return passed, {TOTAL_ANNOTATION: str(total), RETRIABLE_ANNOTATION: "false"}
