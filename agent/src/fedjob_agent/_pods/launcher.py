"""The interface by which a member starts and ends its training pods, whatever runs them."""

from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple, Protocol, TypeAlias

from fedjob_agent._policy.member_wait import MemberWait
from fedjob_protocol._runtime.link import Link

Watch: TypeAlias = Callable[[MemberWait | None], None]
"""Learns what holds a pod up, or ``None`` while it starts as usual. It raises to stop the wait."""


class Ending(Enum):
    """Why a pod has ended. Among those of several pods, the one that is listed last is the cause."""

    REMOVED = auto()
    """It was deleted, evicted or preempted, or its node is gone. That is no fault of the job."""
    CRASHED = auto()
    OUT_OF_MEMORY = auto()


class PodLink(NamedTuple):
    """The link to a pod, and the address at which the further pods of its client reach it."""

    link: Link
    host: str


class Launcher(Protocol):
    """Runs one pod for each node of one job's client. Its methods block, and are never called at the same time."""

    def connect(self, watch: Watch) -> list[PodLink]:
        """Start the pods, wait without a limit until all programs listen, and return their links in the nodes' order.

        ``watch`` is called at least once a second. If it raises, the pods keep their place in the queue, and the next
        call waits for the same ones.

        Raises:
            RefusedError: The site cannot run the pod, such as without a NetworkPolicy. The server reads the message.
        """

    def ending(self) -> Ending:
        """Return why a pod's link has broken. This may wait a few seconds for the cluster to know."""

    def end(self) -> None:
        """Log the end of each pod's output, and delete the pods if there are any. This raises nothing."""
