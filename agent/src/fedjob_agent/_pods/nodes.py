"""Speak to all pods of a client as one. The first runs the client, and each *follower* only ranks of its script.

The first pod's state names tensors on all nodes. So the member stores those of the followers before it, and deletes
files last: wherever the member is killed, the newest stored state is whole.
"""

from collections.abc import Callable, Sequence
from typing import IO, Final

from fedjob_agent._pods.conversation import Call, Conversation
from fedjob_agent._pods.launcher import PodLink
from fedjob_client._pods.messages import Follow, Install, Load, Node, Outcome
from fedjob_client._pods.state import StoredState
from fedjob_client._remote.identity import new_identity
from fedjob_client._remote.interface import Watch
from fedjob_protocol._runtime.link import FrameError, LinkError

SILENCE_SECONDS: Final = 60.0
"""The time after which a follower that sends none of its files counts as lost. TCP would need a quarter of an hour."""


class Nodes:
    """The links to a client's pods. If one pod is lost, any method raises `LinkError`, and all are of no further use.

    ``tick`` raises if the member stops.
    """

    def __init__(self, pods: Sequence[PodLink], state: StoredState, tick: Callable[[], None]) -> None:
        self._first_host = pods[0].host
        self._tick = tick
        self._states = [state.of_node(rank) for rank in range(1, len(pods))]
        self._first = Conversation(pods[0].link, state, self._tick_beside_followers)
        self._followers = [Conversation(pod.link, own, tick) for pod, own in zip(pods[1:], self._states, strict=True)]
        self._all = [self._first, *self._followers]
        self._are_following = False

    def greet(self, watch: Watch) -> None:
        """See `Conversation.greet`."""
        for conversation in self._all:
            conversation.greet(watch)

    def install(self, request: Install, bundle: IO[bytes], watch: Watch) -> Outcome:
        """Let all pods install the job's bundle at the same time; return the first failure, if there is one."""
        for conversation in self._all:
            conversation.send_bundle(request, bundle, watch)
        outcomes = [conversation.await_installation(watch) for conversation in self._all]
        return next((outcome for outcome in outcomes if outcome.failure), outcomes[0])

    def load(self, request: Load, watch: Watch) -> Outcome:
        """Give each new pod its state, let the followers dial the first pod, and let that load the job."""
        if not self._followers:
            return self._first.load(request, watch)
        key = new_identity("node").pem
        for rank, follower in enumerate(self._followers, 1):
            node = Node(rank=rank, first=self._first_host, key=key)
            outcome = follower.load(Follow(config=request.config, node=node), watch)
            if outcome.failure:
                return outcome
        self._are_following = True
        first = Node(rank=0, first=self._first_host, key=key)
        outcome = self._first.load(request.model_copy(update={"node": first}), watch)
        if outcome.failure:
            self._collect()  # a lost pod may be the cause
        self._check_connected(outcome)
        return outcome

    def step(self, call: Call, watch: Watch) -> tuple[Outcome, memoryview]:
        """Return the outcome of a step with its payload, once the state of every pod is stored."""
        removed: list[tuple[str, ...]] = []
        outcome, payload = self._first.step(call, watch, lambda: removed.extend(self._collect()))
        if len(removed) != len(self._states):
            raise FrameError("it has not announced the end of its step once")
        for state, names in zip(self._states, removed, strict=True):
            state.remove(names)
        self._check_connected(outcome)
        return outcome, payload

    def close(self) -> None:
        """Close the links, which ends the pods' programs."""
        for conversation in self._all:
            conversation.close()

    def _check_connected(self, outcome: Outcome) -> None:
        """Raise `LinkError` if the first pod has lost a follower, although the member still reaches both."""
        if self._followers and outcome.failure and outcome.failure.has_lost_node:
            raise LinkError(outcome.failure.message)

    def _collect(self) -> list[tuple[str, ...]]:
        """Store the changed files of the followers, and return for each the names of those that are gone."""
        return [follower.collect(SILENCE_SECONDS) for follower in self._followers]

    def _tick_beside_followers(self) -> None:
        """Notice a lost follower while the first pod works, whose ranks may wait long for it."""
        self._tick()
        if self._are_following:
            for follower in self._followers:
                follower.check_silent()
