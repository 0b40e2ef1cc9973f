"""The messages between a site's commands and the child process that changes its cohorts. They stay at the site."""

from pathlib import Path
from typing import Any

from pydantic import Field

from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.cohort_state import CohortState, definition_of
from fedjob_client._policy.job_data import site_offer_terms
from fedjob_client._policy.offers import CSV, declared_format
from fedjob_client._policy.policy import SitePolicy, query_of
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.summary import MIN_CELL, TABLE
from fedjob_protocol.wire import Message


class CohortSource(Message):
    """A table of the policy, with all that says how it is read."""

    path: str
    query: str | None
    parameters: dict[str, Any]
    offer: Offer


class FreezeOrder(Message):
    """The order to make or amend a cohort."""

    project: Project
    source: CohortSource
    folder: Path
    state_dir: Path
    rules: dict[str, str]
    """The digests of the policy's rules for the project's columns."""

    def is_met_by(self, state: CohortState) -> bool:
        """Return whether a cohort needs no change."""
        has_its_gaps = state.models == self.project.protected_models or ProjectHistory(self.folder).has_sent_sums()
        return has_its_gaps and state.definition == definition_of(self.project) and state.rules == self.rules


class ForgetOrder(Message):
    """The order to remove a patient."""

    data: str
    source: CohortSource | None
    patient: tuple[str, ...]


class CohortOrder(Message):
    """The child's input. It always completes the pending withdrawals first."""

    projects: Path
    min_cell: int = MIN_CELL
    freeze: FreezeOrder | None = None
    forget: ForgetOrder | None = None


class Removal(Message):
    """The effect of a withdrawal on one cohort."""

    rows: int = 0
    """The number of the patient's rows."""
    further_patients: int = 0
    is_paused: bool = False
    doubt: str | None = None
    """Why the cohort may still have the patient, and what to do."""


class CohortOutcome(Message):
    """The child's output."""

    problem: str | None = None
    removals: dict[str, Removal] = Field(default={})
    """By the project's name."""
    may_be_in_source: bool = False
    """True if the site's table still has the forgotten patient, or cannot be read."""


def source_of(policy: SitePolicy, name: str) -> CohortSource | None:
    """Return a data set of a policy, or ``None`` unless it is a table."""
    entry = policy.data.get(name)
    if entry is None or entry.path is None or declared_format(policy, name) not in (TABLE, CSV):
        return None
    return CohortSource(
        path=entry.path,
        query=query_of(entry),
        parameters=entry.model_extra or {},
        offer=site_offer_terms(policy, name),
    )
