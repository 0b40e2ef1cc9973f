"""Keep the rows of a federation's job out of the site's history until the job's first task.

A site refuses a set of rows that is nearly equal to one in its history. Another site may still refuse this job.
It has then revealed nothing, and must not block its corrected version.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from typing_extensions import override

from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.strict.one_site import OwnStudy
from fedjob_workloads._tables.strict.row_sets import RowSet
from fedjob_workloads._tables.strict.whole_file import WholeFile


class PendingRows:
    """The sets of rows that a job's client has compared with the history, but not stored."""

    def __init__(self) -> None:
        self.writes: list[Callable[[], None]] = []
        """The postponed calls, each of which compares some sets again and stores them."""
        self.is_committed = False

    def history(self, **settings: Any) -> RowHistory:
        """Return a history with these settings that stores nothing before `commit`."""
        return _DeferredHistory(**settings, pending=self)

    def commit(self) -> None:
        """Compare the sets again and store them; raise `RefusedError` if a similar job has begun meanwhile."""
        for write in self.writes:
            write()
        self.writes.clear()
        self.is_committed = True


@dataclass(frozen=True, slots=True, kw_only=True)
class _DeferredHistory(RowHistory):
    """A history that postpones its writes. It names its base class, since ``super()`` fails with ``slots=True``."""

    pending: PendingRows

    @override
    def use(self, file: WholeFile, sets: Sequence[RowSet], study: OwnStudy | None = None) -> None:
        if self.pending.is_committed:
            RowHistory.use(self, file, sets, study)
        else:
            RowHistory.use(replace(self, is_trial=True), file, sets, study)  # a trial compares, and stores nothing
            self.pending.writes.append(partial(RowHistory.use, self, file, sets, study))
