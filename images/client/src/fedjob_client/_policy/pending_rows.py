"""Keep the rows of a federation's job out of the site's history until the job's first task.

A site refuses a set of rows that is nearly equal to one in its history. Another site may still refuse this job.
It has then revealed nothing, and must not block its corrected version.
"""

from collections.abc import Callable


class PendingRows:
    """The sets of rows that a job's client has compared with the history, but not stored."""

    def __init__(self) -> None:
        self.writes: list[Callable[[], None]] = []
        """The postponed calls, each of which compares some sets again and stores them."""
        self.is_committed = False

    def commit(self) -> None:
        """Compare the sets again and store them; raise `RefusedError` if a similar job has begun meanwhile."""
        for write in self.writes:
            write()
        self.writes.clear()
        self.is_committed = True
