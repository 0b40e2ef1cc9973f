"""A cluster in memory whose nodes have few GPUs, with a scheduler and a quota."""

from random import Random

from fedjob_operator._adapters.kube.documents import JOBS, PODS, Kind, meta, name_of, uid_of
from fedjob_operator._api.packed_status import unpack
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Document
from fedjob_protocol._kubernetes.errors import ApiRefusedError
from fedjob_protocol._kubernetes.pods.gpus import gpus_of
from tests.support.builders import JobBuilder
from tests.support.memory_network import MemoryLoop
from tests.support.virtual_time import now
from tests.support.world.cluster import NAMESPACE, START_SECONDS, SimulatedCluster
from tests.support.world.pods import NO_ROOM

NO_MATCH = "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector."
SCHEDULE_SECONDS = 0.5
"""Longest time until the scheduler notices a new pod, or free GPUs."""


class GpuCluster(SimulatedCluster):
    """Gives free GPUs to the pods that have waited longest. Node ``node-0`` has the label ``pool: node-0``, and so on.

    Args:
        loop: The running event loop.
        rng: Source of all random choices.
        nodes: The number of GPUs of each node.
        quota: The most GPUs that all pods may request together.
    """

    def __init__(self, loop: MemoryLoop, rng: Random, nodes: tuple[int, ...], quota: int | None = None) -> None:
        super().__init__(loop, rng)
        self._nodes = {f"node-{index}": gpus for index, gpus in enumerate(nodes)}
        self.quota = quota
        self._create = self.api.create
        self.api.create = self._create_within_quota
        self.history: dict[str, list[Document]] = {}
        """Every status that was written, by job."""

    def apply(self, name: str, job: JobBuilder, **labels: str) -> None:
        """Create a job whose unique id is its name."""
        created = now().isoformat(timespec="seconds")
        metadata = {"name": name, "namespace": NAMESPACE, "uid": name, "creationTimestamp": created, "labels": labels}
        document = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "spec": dict(job.spec)}
        self.api.put(JOBS, {**document, "metadata": {**metadata, "generation": 1}})

    def status(self, name: str) -> FederatedJobStatus:
        """Return the status of a job."""
        return FederatedJobStatus.model_validate(self.statuses()[name])

    def gpu_pods(self, job: str = "") -> list[Document]:
        """Return the pods that request GPUs, oldest first; of one job, or of all."""
        pods = (pod for (plural, *_), pod in self.api.objects.items() if plural == PODS.plural and gpus_of(pod))
        return [pod for pod in pods if not job or name_of(pod).startswith(f"{job}-")]

    def placed(self, job: str = "") -> list[Document]:
        """Return those of the pods that have a node."""
        return [pod for pod in self.gpu_pods(job) if pod["spec"].get("nodeName")]

    def add_node(self, gpus: int) -> None:
        """Add a node, as an autoscaler does."""
        self._nodes[f"node-{len(self._nodes)}"] = gpus
        self._schedule()

    def evict(self, pod: Document) -> None:
        """Delete a pod as a drain of its node does."""
        condition = {"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI"}
        status = pod.get("status", {})
        status = {**status, "conditions": [*status.get("conditions", ()), condition]}
        metadata = {**meta(pod), "deletionTimestamp": now().isoformat(), "deletionGracePeriodSeconds": 5}
        self.api._store(PODS, {**pod, "metadata": metadata, "status": status}, uid_of(pod))

    async def _create_within_quota(self, kind: Kind, namespace: str, document: Document, *, dry_run: bool = False):
        requested = sum(map(gpus_of, (document, *self.gpu_pods())))
        if self.quota is not None and gpus_of(document) and requested > self.quota:
            raise ApiRefusedError("pods are forbidden: exceeded quota: gpus", status=403, reason="Forbidden")
        document = {**document, "metadata": {**meta(document), "creationTimestamp": now().isoformat()}}
        return await self._create(kind, namespace, document, dry_run=dry_run)

    def _changed(self, kind: Kind, document: Document, is_gone: bool) -> None:
        if kind.plural == JOBS.plural:
            self.history.setdefault(name_of(document), []).append(unpack(document.get("status", {})))
        super()._changed(kind, document, is_gone)

    def _see(self, pod: Document, is_gone: bool) -> None:
        is_pending = gpus_of(pod) > 0 and not pod["spec"].get("nodeName")
        if is_pending and meta(pod).get("deletionTimestamp") and not is_gone:
            self.loop.call_soon(self.api.drop, PODS, pod)
        elif not is_pending or is_gone:
            super()._see(pod, is_gone)
        if gpus_of(pod) and (is_gone or "status" not in pod):
            self.loop.call_later(self.rng.random() * SCHEDULE_SECONDS, self._schedule)

    def _schedule(self) -> None:
        free = dict(self._nodes)
        for pod in self.placed():
            free[pod["spec"]["nodeName"]] -= gpus_of(pod)
        for pod in self.gpu_pods():
            if pod["spec"].get("nodeName") or meta(pod).get("deletionTimestamp"):
                continue
            matches = [name for name in free if pod["spec"].get("nodeSelector", {"pool": name}) == {"pool": name}]
            node = next((name for name in matches if free[name] >= gpus_of(pod)), None)
            if node is not None:
                free[node] -= gpus_of(pod)
                scheduled = {"type": "PodScheduled", "status": "True", "lastTransitionTime": now().isoformat()}
                status = {"phase": "Pending", "conditions": [scheduled]}
                bound = {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": status}
                self.api._store(PODS, bound, uid_of(pod))
                self.loop.call_later(self.rng.random() * START_SECONDS, self._begin, bound)
            elif "status" not in pod:
                condition = {"type": "PodScheduled", "status": "False", "message": NO_ROOM if matches else NO_MATCH}
                self.api._store(PODS, {**pod, "status": {"phase": "Pending", "conditions": [condition]}}, uid_of(pod))
