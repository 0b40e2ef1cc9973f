"""Takes pods of a running job away as a cluster does, and checks that each disruption has hit."""

import json
from dataclasses import dataclass
from random import Random
from typing import Final

from tests.e2e.faults.nodes import Nodes
from tests.e2e.installation import OPERATOR_SELECTOR
from tests.e2e.jobs import is_ending, job_selector
from tests.support.kubectl import Document, Kubectl
from tests.support.waiting import wait_until

END_SECONDS: Final = 180.0
SHUTDOWN: Final = {
    "type": "DisruptionTarget",
    "status": "True",
    "reason": "TerminationByKubelet",
    "message": "Pod was terminated in response to imminent node shutdown.",
}


def _is_running(pod: Document) -> bool:
    return pod["status"]["phase"] == "Running" and not is_ending(pod)


@dataclass(frozen=True, slots=True)
class Disruptor:
    """Disrupts one job. Each method returns the pods that it has hit."""

    kubectl: Kubectl
    operator: Kubectl
    nodes: Nodes
    job: str
    random: Random

    def evict_client(self) -> list[Document]:
        """Evict a client through the API, as an autoscaler does."""
        return self._evict(self.random.choice(self._running("client")))

    def evict_aggregator(self) -> list[Document]:
        """Evict the aggregator through the API."""
        return self._evict(self.random.choice(self._running("aggregator")))

    def evict_operator(self) -> list[Document]:
        """Evict the operator through the API."""
        (pod,) = filter(_is_running, self.operator.list("pods", OPERATOR_SELECTOR))
        return self._evict(pod)

    def shut_down_client(self) -> list[Document]:
        """End a client as a kubelet does before its node shuts down: with a condition and SIGTERM. The pod stays."""
        pod = self.random.choice(self._running("client"))
        change = json.dumps({"status": {"conditions": [SHUTDOWN]}})
        self.kubectl("patch", "pod", pod["metadata"]["name"], "--subresource=status", "-p", change)
        self.nodes.kill(pod, "fedjob-client", signal="TERM")
        return self._ended([pod])

    def drain(self) -> list[Document]:
        """Drain a node that has pods of the job. It then returns, since the volumes of kind are local to it."""
        pods = self._running()
        node = self.random.choice(sorted({pod["spec"]["nodeName"] for pod in pods}))
        self.nodes.drain(node)
        self.nodes.uncordon(node)
        return self._ended([pod for pod in pods if pod["spec"]["nodeName"] == node])

    def _running(self, role: str | None = None) -> list[Document]:
        selector = job_selector(self.job) + (f",fedjob.dev/role={role}" if role else "")
        return sorted(filter(_is_running, self.kubectl.list("pods", selector)), key=lambda pod: pod["metadata"]["name"])

    def _evict(self, pod: Document) -> list[Document]:
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        path = f"/api/v1/namespaces/{namespace}/pods/{name}/eviction"
        self.kubectl("create", "--raw", path, "-f", "-", text=json.dumps(eviction))
        return self._ended([pod])

    def _ended(self, pods: list[Document]) -> list[Document]:
        """Wait until pods of one namespace do not run any more."""
        there, uids = self.kubectl.within(pods[0]["metadata"]["namespace"]), {pod["metadata"]["uid"] for pod in pods}

        def have_ended() -> bool:
            return not any(pod["metadata"]["uid"] in uids and _is_running(pod) for pod in there.list("pods"))

        wait_until(have_ended, "the end of the disrupted pods", END_SECONDS)
        return pods
