"""The interface by which a member starts and ends its training pod, whatever runs that pod."""

from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol, TypeAlias

from fedjob_agent._policy.member_wait import MemberWait
from fedjob_protocol._runtime.link import Link

Watch: TypeAlias = Callable[[MemberWait | None], None]
"""Learns what holds a pod up, or ``None`` while it starts as usual. It raises to stop the wait."""


class Ending(Enum):
    """Why a pod has ended."""

    REMOVED = auto()
    """It was deleted, evicted or preempted, or its node is gone. That is no fault of the job."""
    CRASHED = auto()
    OUT_OF_MEMORY = auto()


class Launcher(Protocol):
    """Runs one pod at a time for one job. Its methods block, and are never called at the same time."""

    def connect(self, watch: Watch) -> Link:
        """Start a pod, wait without a limit until its program listens, and return the link to it.

        ``watch`` is called at least once a second. If it raises, the pod keeps its place in the queue, and the next
        call waits for the same one.

        Raises:
            RefusedError: The site cannot run the pod, such as without a NetworkPolicy. The server reads the message.
        """

    def ending(self) -> Ending:
        """Return why the pod's link has broken. This may wait a few seconds for the cluster to know."""

    def end(self) -> None:
        """Log the end of the pod's output, and delete the pod if there is one. This raises nothing."""
