"""Select a cohort's rows by its project's ``subset``, and by the sums that its analyses have sent.

If one patient withdrew, the difference between an earlier sum and a later one would show that patient. So further rows
are left out too, which the project's ledger decides.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from fedjob_client._policy.cohort_state import epoch_of
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.data.dataset import Array
from fedjob_protocol._federation.projects import Project
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.pooled.withdrawal import hiding_set
from fedjob_workloads._tables.reading.frozen import Cohort
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.workload import cohort_rows


@dataclass(frozen=True, slots=True)
class SentSums:
    """The sums over a cohort that may have left the site."""

    ledger: Ledger | None
    """``None`` if no ledger describes them all, as in a project of two sites."""

    def hiding_rows(self, cohort: Cohort, is_withdrawn: Array, min_cell: int) -> Array | None:
        """Flag the rows to leave out, so that no difference of sums shows a withdrawal; ``None`` if no set does."""
        project = cohort.project
        rows = cohort_rows(project, cohort.table, cohort.since, epoch_of(project))
        return hiding_set(self.ledger, rows, is_withdrawn, min_cell)


@contextmanager
def sent_sums(folder: Path) -> Iterator[SentSums | None]:
    """Yield a project's sums, or ``None`` if none has left. No analysis is accepted meanwhile."""
    history = ProjectHistory(folder)
    with history.locked():
        if not history.has_sent_sums():
            yield None
            return
        ledgers = history.ledgers()
        yield SentSums(Ledger.model_validate_json(ledgers[-1]) if ledgers else None)


def rows_in_subset(project: Project, table: Table) -> Array:
    """Flag the rows that meet the project's ``subset``; raise `ColumnError` if it cannot be computed."""
    if project.subset is None:
        return np.ones(table.rows, dtype=bool)
    return cohort_rows(project, table).meeting(project.subset)
