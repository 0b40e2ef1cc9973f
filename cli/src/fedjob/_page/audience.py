"""Keep the page of a run served until the browser tabs that show it have seen its end.

A tab spends the pause between two reads in a request to `Audience.pause`, which returns at once when the run ends. A
timer would not do: browsers hold back those of a hidden tab for up to a minute. The tab then reads the run a last time,
and leaves. A run without an open page does not wait.
"""

import time
from threading import Condition
from typing import Final

PATIENCE_SECONDS: Final = 10.0
"""Time for a tab to send its next request, and the longest that the end of a run is held up."""
MAX_PAUSE_SECONDS: Final = 10.0
LAUNCH_SECONDS: Final = 60.0
"""Time for a browser to start."""
ARRIVING: Final = ""
"""Stands for a tab that is being opened, until its script gives a name."""


class Audience:
    """The tabs that show a page. Any thread may call its methods."""

    def __init__(self) -> None:
        self.has_ended = False
        """True once the run is over, although its process may still hold the folder's lock."""
        self._due: dict[str, float] = {}
        """For each tab: the time on the monotonic clock after which it counts as gone."""
        self._changed = Condition()

    def expect(self, seconds: float = PATIENCE_SECONDS) -> None:
        """Count on a tab that is being opened, for at most this long."""
        with self._changed:
            self._due[ARRIVING] = time.monotonic() + seconds

    def pause(self, tab: str, seconds: float) -> bool:
        """Let a tab wait for some time or until the run ends; return whether it has ended."""
        seconds = min(MAX_PAUSE_SECONDS, seconds)
        with self._changed:
            if tab not in self._due:
                self._due.pop(ARRIVING, None)
            self._due[tab] = time.monotonic() + seconds + PATIENCE_SECONDS
            return self._changed.wait_for(lambda: self.has_ended, seconds)

    def leave(self, tab: str) -> None:
        """Forget a tab that is closed, or has seen the end."""
        with self._changed:
            self._due.pop(tab, None)
            self._changed.notify_all()

    def see_end(self) -> None:
        """Tell the tabs that the run has ended, and wait until they have left."""
        limit = time.monotonic() + PATIENCE_SECONDS
        with self._changed:
            self.has_ended = True
            self._changed.notify_all()
            while (seconds := min(max(self._due.values(), default=0), limit) - time.monotonic()) > 0:
                self._changed.wait(seconds)
