"""Change the rows of a site's cohorts. The functions block, and raise `ClientError`.

A child process reads the rows, so that the agent keeps neither them nor NumPy in memory. Errors may quote the site's
table, so they are for the site's own people. ``folder`` is one project's folder, and ``projects`` is its parent.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from fedjob_client._policy.cohort_state import (
    CHANGE_SECONDS,
    CohortState,
    opened_cohort,
    read_forgotten,
    read_state,
)
from fedjob_client._policy.columns import rule_digests
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import DataError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol.config import ONE_THREAD
from fedjob_workloads._tables.cohort.orders import CohortOrder, CohortOutcome, ForgetOrder, FreezeOrder, source_of
from fedjob_workloads._tables.reading.reader_process import ask_reader


def freeze(policy: SitePolicy, project: Project, folder: Path, state_dir: Path) -> CohortState:
    """Make the cohort that a project or its amendment defines, unless the site has it. A refusal changes nothing."""
    finish_withdrawals(folder.parent)
    source = source_of(policy, project.data)
    if source is None:
        raise DataError(f"the policy offers no table {project.data}; offer it, and approve again")
    state = read_state(folder)
    order = FreezeOrder(
        project=project,
        source=source,
        folder=folder,
        state_dir=state_dir,
        rules=rule_digests(policy, project.data, project.columns),
    )
    if state and order.is_met_by(state):
        return state
    _in_child(CohortOrder(projects=folder.parent, min_cell=policy.disclosure.min_cell, freeze=order))
    with opened_cohort(folder) as (_, state):
        return state


def forget(policy: SitePolicy, projects: Path, data: str, patient: Sequence[str]) -> CohortOutcome:
    """Remove a patient, given by an id or by ``COLUMN=VALUE``, from all cohorts of a data set, now and later."""
    order = ForgetOrder(data=data, source=source_of(policy, data), patient=tuple(patient))
    return _in_child(CohortOrder(projects=projects, min_cell=policy.disclosure.min_cell, forget=order))


def finish_withdrawals(projects: Path) -> None:
    """Complete a `forget` that was interrupted. Without one, this reads a single small file."""
    if read_forgotten(projects).pending:
        _in_child(CohortOrder(projects=projects))


def _in_child(order: CohortOrder) -> CohortOutcome:
    outcome = CohortOutcome.model_validate_json(_run_child(order.model_dump_json(by_alias=True).encode()))
    if outcome.problem:
        raise DataError(outcome.problem)
    return outcome


def _run_child(order: bytes) -> bytes:
    try:
        return ask_reader(f"{__package__}.program", order, CHANGE_SECONDS, env=os.environ | ONE_THREAD)
    except DataError as error:
        raise DataError(f"the change of the cohort was interrupted: {error}; try again") from None
