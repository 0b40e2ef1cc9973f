"""Decide whether a site has room for a further Job: the GPUs that its limit leaves, and a slot.

A *slot* is a value of `SLOT_LABEL` for which the chart has a NetworkPolicy: pods with that value reach each other. A
Job of several pods has one to itself. So the agent needs no right to write policies.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_agent._pods.kubernetes import states
from fedjob_agent._pods.kubernetes.api import Document
from fedjob_agent._pods.kubernetes.documents import PodOrder, slot_of
from fedjob_agent._policy.member_wait import MemberWait
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_protocol._federation.jobs import PodWait

NO_GPUS: Final = MemberWait(cause=PodWait.QUEUE, detail="other jobs use the GPUs that maxGpus allows")
NO_SLOT: Final = MemberWait(cause=PodWait.QUEUE, detail="other jobs use the slots that multiNodeJobs allows")


def has_gpus(order: PodOrder, settings: PodSettings, others: Sequence[Document]) -> bool:
    """Return whether the other Jobs leave enough GPUs. A ResourceQuota would need more than a namespace's rights."""
    return states.gpus_of(others) + order.nodes * order.gpus <= settings.max_gpus


def free_slot(settings: PodSettings, jobs: Sequence[Document], pods: Sequence[Document]) -> str | None:
    """Return a slot that none of these has. The pods of a deleted Job keep theirs until they have stopped."""
    users = [job for job in jobs if not states.has_finished(job)]
    users += [pod for pod in pods if not states.has_stopped(pod)]
    taken = set(map(slot_of, users))
    slots = map(str, range(settings.multi_node_jobs))
    return next((slot for slot in slots if slot not in taken), None)
