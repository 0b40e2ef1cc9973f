"""The polls of a site's agent, from which the hub knows whether the site is connected.

A site opens no port. Its agent keeps a request waiting at the federation's hub, which answers it early when there is
news.
"""

import asyncio
import math
from collections import deque
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._federation.site_api import AgentPoll, Notice

MAX_REPLACED: Final = 16
MAX_OPEN_POLLS: Final = 8
"""A proxy may keep a poll open that its agent has given up. Beyond this number, the oldest is answered."""


@dataclass(slots=True, kw_only=True)
class Presence:
    """The state of one site that is only in memory."""

    boot_id: str | None = None
    replaced: deque[str] = field(default_factory=lambda: deque(maxlen=MAX_REPLACED))
    """The boot ids of the site's earlier agents, which may no longer poll."""
    polls: int = 0
    """Number of the latest poll."""
    connected_until: float = -math.inf
    """The time on the monotonic clock until which the site counts as connected."""
    last_contact: datetime | None = None
    notice: Notice | None = None
    """The cached notice; ``None`` if it has to be built again."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)

    def begin(self, poll: AgentPoll, now: datetime) -> int:
        """Count a poll and return its number. A new agent takes the place of the one before."""
        self.check(poll.boot_id)
        if self.boot_id is not None and self.boot_id != poll.boot_id:
            self.replaced.append(self.boot_id)
        self.boot_id = poll.boot_id
        self.last_contact = now
        self.polls += 1
        self.changed.set()
        return self.polls

    def check(self, boot_id: str) -> None:
        """Refuse an agent that was replaced."""
        if boot_id in self.replaced:
            problem = "another agent with this site's key has connected in its place"
            raise Refusal(ErrorCode.REPLACED, f"{problem}; if that was not you, ask the coordinator to remove the site")

    def wake(self) -> None:
        """Make the open polls look at the notice again."""
        self.notice = None
        self.changed.set()
