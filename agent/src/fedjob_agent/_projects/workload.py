"""The part ``cohorts``: all that an agent does with the content of a site's cohorts and ledgers.

The base class serves a site without the code of tables, which leaves all that is stored as it is. Methods block, and
raise `ClientError`. Only those for a steward's screen may import NumPy.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from fedjob_agent._dialog.screen import Section
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.cohort_state import CohortState, read_forgotten
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import lacking_tables
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._registry.workloads import part_of_tables


class WorkloadCohorts:
    """Makes the cohorts of projects, and removes patients from them."""

    member_modules: ClassVar[tuple[str, ...]] = ()
    """The modules with which a member reads a cohort. The agent has them imported before it forks one."""

    def freeze(self, policy: SitePolicy, project: Project, folder: Path, state_dir: Path) -> CohortState:
        """Make or amend the cohort in a project's folder. A refusal changes nothing."""
        raise lacking_tables("project", "freeze a cohort")

    def forget(self, folder: AgentFolder, data: str, patient: Sequence[str]) -> list[str]:
        """Remove a patient from all cohorts of a data set, and return the lines for the steward."""
        raise lacking_tables("forget", "find a patient")

    def finish_withdrawals(self, projects: Path) -> None:
        """Complete a `forget` that was interrupted."""
        if read_forgotten(projects).pending:
            raise lacking_tables("forget", "change a cohort")

    def conditions(
        self, folder: AgentFolder, policy: SitePolicy, data: str, project: Project | None, approved: Project | None
    ) -> list[Section]:
        """Compare the conditions by which analyses select rows. A ``project`` may amend the ``approved`` one."""
        return []

    def trial(self, folder: AgentFolder, policy: SitePolicy, project: Project) -> list[str]:
        """Tell a steward whether a project's listed analyses would pass on the site's rows. Nothing is sent or kept."""
        return []

    def exception_facts(self, policy: SitePolicy, mandate: Mandate) -> list[str]:
        """Tell a steward what an exception from a project's rules would show of the site's own patients."""
        raise lacking_tables("project", "read a cohort")

    def migrate(self, folder: AgentFolder) -> None:
        """Begin the ledgers that an earlier release has not kept. Each start of the agent calls this."""


def cohorts_part() -> WorkloadCohorts:
    """Return the installed part, or else the defaults."""
    return part_of_tables("cohorts", WorkloadCohorts)
