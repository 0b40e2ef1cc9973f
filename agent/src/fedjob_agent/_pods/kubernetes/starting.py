"""Lead the pods of one Job from their creation to a link with each: protect them, probe them, release them, dial them.

The job's image starts in none of them before all have passed the probe.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from fedjob_agent._pods.kubernetes import states
from fedjob_agent._pods.kubernetes.api import Document, NamespaceApi
from fedjob_agent._pods.kubernetes.documents import PROBE, ROLE_LABEL, SLOT_LABEL, TRAINER
from fedjob_agent._pods.kubernetes.isolation import (
    SeparatedError,
    UnprovenError,
    Way,
    listener_word,
    openings_of,
    release,
)
from fedjob_agent._pods.kubernetes.policies import policy_problem
from fedjob_agent._pods.kubernetes.protection import protect
from fedjob_agent._pods.launcher import PodLink
from fedjob_agent._policy.member_wait import MemberWait
from fedjob_client._pods.link import TRAINER_PORT, LinkKeys, dial
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._runtime.link import LinkError

ENFORCEMENT_SECONDS: Final = 15.0
"""The time in which a cluster has to apply the NetworkPolicies to a new pod."""
LISTEN_SECONDS: Final = 300.0

NOT_ISOLATED: Final = (
    "pods: the site's cluster does not cut training pods off from the network: {}, "
    "or set waiveIsolation in the chart fedjob-site"
)
SEPARATED: Final = (
    "nodes: the job's training pods at the site do not reach each other; "
    "its administrator has to restore the chart's NetworkPolicies, and exempt these pods from rules that override them"
)
REJECTED: Final = "pods: the site's cluster cannot run a training pod; the log of its agent has the cause"
NO_LISTENER: Final = MemberWait(cause=PodWait.START, detail="it waits for an answer of the Deployment listener")


class UnfitError(Exception):
    """The site cannot run the pods. The server reads the ``message``, and only the log has the ``detail``."""

    def __init__(self, message: str, detail: str) -> None:
        super().__init__(message)
        self.detail = detail


@dataclass(slots=True, kw_only=True)
class StartingPod:
    """How far the member has got with one pod."""

    name: str
    is_released: bool
    host: str | None = None
    is_proven: bool = False
    is_probing: bool = False
    unfit_since: float | None = None
    running_since: float | None = None
    link: PodLink | None = None

    @property
    def container(self) -> str:
        """The container that runs, or is next."""
        return TRAINER if self.is_released else PROBE

    @property
    def is_overdue(self) -> bool:
        """True if its program has run for long without listening."""
        is_awaited = self.link is None and self.running_since is not None
        return is_awaited and time.monotonic() - (self.running_since or 0) > LISTEN_SECONDS


def listener_hosts(api: NamespaceApi) -> list[str]:
    """Return the addresses of the site's listener, one of each family, if it answers."""
    for pod in api.watched("pods", labelSelector=f"{ROLE_LABEL}=listener"):
        hosts = [entry["ip"] for entry in pod.get("status", {}).get("podIPs", ())]
        if hosts and states.ending_of(pod) is None and listener_word(hosts):
            return hosts
    return []


class StartingPods:
    """The pods of a Job, which share throwaway keys. The methods raise `UnfitError` and `ApiError`."""

    def __init__(self, api: NamespaceApi, nodes: int, *, waives_isolation: bool) -> None:
        self._api = api
        self._nodes = nodes
        self._waives_isolation = waives_isolation
        self.keys = LinkKeys.new()
        self.by_node: dict[int, StartingPod] = {}
        """The latest pod of each node. After a preemption, a queue gives the same Job others."""

    def meet(self, documents: Sequence[Document]) -> None:
        """Take note of those of the Job's current pods that are new."""
        for document in documents:
            node = states.node_of(document)
            name = document["metadata"]["name"]
            known = self.by_node.get(node)
            if known and known.name == name:
                continue
            if known and known.link:
                known.link.link.close()
            self.by_node[node] = StartingPod(name=name, is_released=self._waives_isolation)
            if not self._waives_isolation and (additions := states.additions_to(document)):
                problem = f"a webhook adds {', '.join(additions)} to training pods"
                raise UnfitError(REJECTED, f"{problem}; exempt them from it")

    def advance(self, documents: Sequence[Document], slot: str | None) -> list[PodLink] | MemberWait | None:
        """Take the next step with the pods that `meet` has got. At last, return their links in the nodes' order."""
        for document in documents:
            self._observe(document)
        if not states.are_placed(documents, self._nodes):
            return None
        pods = [pod for _, pod in sorted(self.by_node.items())]
        for pod in pods:
            self._dial(pod)  # at once, since a pod that is not called ends while another still pulls its image
        if held := [pod for pod in pods if not pod.is_released]:
            return self._probe(held, documents, slot) if all(pod.is_probing for pod in held) else None
        links = [pod.link for pod in pods if pod.link]
        return links if len(links) == self._nodes else None

    def close(self) -> None:
        """Close all links."""
        for pod in self.by_node.values():
            if pod.link:
                pod.link.link.close()

    def _observe(self, document: Document) -> None:
        pod = self.by_node[states.node_of(document)]
        host = document.get("status", {}).get("podIP")
        if host and pod.host is None:
            protect(self._api, pod.name, is_working=True)
            pod.host = host
        pod.is_probing = pod.host is not None and "running" in states.state_of(document, PROBE)
        if "running" in states.state_of(document, TRAINER):
            pod.running_since = pod.running_since or time.monotonic()

    def _dial(self, pod: StartingPod) -> None:
        if pod.host and pod.is_released and pod.link is None:
            with suppress(LinkError):
                pod.link = PodLink(dial(pod.host, TRAINER_PORT, self.keys), pod.host)

    def _probe(self, held: Sequence[StartingPod], documents: Sequence[Document], slot: str | None) -> MemberWait | None:
        """Check the next of the pods that are held, and release all after the last."""
        listener = listener_hosts(self._api)
        if not listener:
            return NO_LISTENER
        policies = self._api.find("networkpolicies")
        for document in documents:
            if problem := policy_problem(policies, document["metadata"]["labels"], slot):
                raise UnfitError(NOT_ISOLATED.format(Way.POLICY.value), problem)
        if slot and (stranger := self._stranger_in(slot)):
            return states.waiting(PodWait.START, f"it waits for the end of {stranger}, which has the same {SLOT_LABEL}")
        try:
            if pod := next((pod for pod in held if not pod.is_proven), None):
                self._prove(pod, listener, [peer.host for peer in held if peer.host and peer is not pod])
            if all(pod.is_proven for pod in held):
                self._release(held)
        except LinkError:  # a probe does not listen yet
            return None
        except UnprovenError as error:
            return states.waiting(PodWait.START, f"it waits for an answer of {error}")
        return None

    def _stranger_in(self, slot: str) -> str | None:
        """Return the name of a further pod that the policy of a slot would let these reach."""
        own = {pod.name for pod in self.by_node.values()}
        pods = self._api.find("pods", labelSelector=f"{SLOT_LABEL}={slot}")
        names = (pod["metadata"]["name"] for pod in pods if not states.has_stopped(pod))
        return next((name for name in names if name not in own), None)

    def _prove(self, pod: StartingPod, listener: Sequence[str], peers: Sequence[str]) -> None:
        assert pod.host is not None
        try:
            openings = openings_of(pod.host, self.keys, listener, self._api.namespace, peers)
        except SeparatedError as error:
            _refuse_in_time(pod, SEPARATED, str(error))
            return
        pod.is_proven = not openings
        if openings:
            details = "; ".join(opening.detail for opening in openings)
            _refuse_in_time(pod, NOT_ISOLATED.format(openings[0].way.value), details)

    def _release(self, pods: Sequence[StartingPod]) -> None:
        for pod in pods:
            assert pod.host is not None
            release(pod.host, self.keys)
            pod.is_released = True


def _refuse_in_time(pod: StartingPod, message: str, detail: str) -> None:
    """Raise `UnfitError` once the cluster has had its time to apply the policies."""
    pod.unfit_since = pod.unfit_since or time.monotonic()
    if time.monotonic() - pod.unfit_since > ENFORCEMENT_SECONDS:
        raise UnfitError(message, f"after {ENFORCEMENT_SECONDS:g} s, {pod.name} {detail}")
