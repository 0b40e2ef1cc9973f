"""The part ``cohorts``: a site's agent freezes the rows of a project, and removes patients who withdraw."""

from typing import Final

from fedjob_agent._projects.workload import WorkloadCohorts
from fedjob_workloads._tables.cohort import changes, forgetting
from fedjob_workloads._tables.strict.migration import enter_earlier_studies


class TableCohorts(WorkloadCohorts):
    """Leaves the rows to a child process."""

    freeze = staticmethod(changes.freeze)
    forget = staticmethod(forgetting.forget)
    finish_withdrawals = staticmethod(changes.finish_withdrawals)
    migrate = staticmethod(enter_earlier_studies)


COHORTS: Final = TableCohorts()
