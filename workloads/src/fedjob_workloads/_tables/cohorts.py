"""The part ``cohorts``: a site's agent freezes the rows of a project, and removes patients who withdraw."""

import os
from typing import Final

from typing_extensions import override

from fedjob_agent._dialog.screen import Section
from fedjob_agent._projects.workload import WorkloadCohorts
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.settings import prepare_environment
from fedjob_protocol._federation.projects import Project
from fedjob_workloads._tables.cohort import changes, forgetting
from fedjob_workloads._tables.strict.migration import enter_earlier_studies


class TableCohorts(WorkloadCohorts):
    """Leaves the changes of rows to a child process."""

    member_modules = ("fedjob_workloads._tables.reading.preloaded",)
    freeze = staticmethod(changes.freeze)
    forget = staticmethod(forgetting.forget)
    finish_withdrawals = staticmethod(changes.finish_withdrawals)
    migrate = staticmethod(enter_earlier_studies)

    @override
    def conditions(
        self, folder: AgentFolder, policy: SitePolicy, data: str, project: Project | None, approved: Project | None
    ) -> list[Section]:
        prepare_environment(os.environ)  # has to come before NumPy is imported
        from fedjob_workloads._tables.project.conditions import conditions  # noqa: PLC0415 - imports NumPy

        return conditions(folder, policy, data, project, approved)

    @override
    def trial(self, folder: AgentFolder, policy: SitePolicy, project: Project) -> list[str]:
        prepare_environment(os.environ)
        from fedjob_workloads._tables.project.local_trial import local_trial  # noqa: PLC0415 - imports NumPy

        return list(local_trial(folder, policy, project))

    @override
    def exception_facts(self, policy: SitePolicy, mandate: Mandate) -> list[str]:
        prepare_environment(os.environ)
        from fedjob_workloads._tables.project.exception_facts import exception_facts  # noqa: PLC0415 - imports NumPy

        return exception_facts(policy, mandate)


COHORTS: Final = TableCohorts()
