"""Change the cohorts of a site. The functions block, and raise `ClientError`.

A child process reads the rows, so that the agent keeps neither them nor NumPy in memory. Errors may quote the site's
table, so they are for the site's own people. ``folder`` is one project's folder, and ``projects`` is its parent.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from zipfile import ZipFile

from filelock import FileLock

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.reader_process import ask_reader
from fedjob_client._policy.cohort_state import (
    COHORT_FILE,
    STATE_ENTRY,
    CohortState,
    opened_cohort,
    read_forgotten,
    read_state,
    write_forgotten,
)
from fedjob_client._policy.columns import rule_digests
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import DataError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._storage.durable import replacing
from fedjob_protocol.config import ONE_THREAD
from fedjob_workloads._tables.cohort.orders import CohortOrder, CohortOutcome, ForgetOrder, FreezeOrder, source_of

CHANGE_SECONDS: Final = 1800.0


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
    _in_child(CohortOrder(projects=folder.parent, min_cell=_min_cell(policy), freeze=order))
    with opened_cohort(folder) as (_, state):
        return state


def forget(policy: SitePolicy, projects: Path, data: str, patient: Sequence[str]) -> CohortOutcome:
    """Remove a patient, given by an id or by ``COLUMN=VALUE``, from all cohorts of a data set, now and later."""
    order = ForgetOrder(data=data, source=source_of(policy, data), patient=tuple(patient))
    return _in_child(CohortOrder(projects=projects, min_cell=_min_cell(policy), forget=order))


def finish_withdrawals(projects: Path) -> None:
    """Complete a `forget` that was interrupted. Without one, this reads a single small file."""
    if read_forgotten(projects).pending:
        _in_child(CohortOrder(projects=projects))


def report_removals(projects: Path, audit: Callable[[str], None]) -> None:
    """Call ``audit`` with the project of each new removal. A crash can repeat a call, but not lose one."""
    if read_forgotten(projects).unaudited:
        with changing(projects):
            forgotten = read_forgotten(projects)
            for name in forgotten.unaudited:
                audit(name)
            write_forgotten(projects, forgotten, unaudited=())


def resume(folder: Path) -> None:
    """Let a paused cohort serve analyses again."""
    with changing(folder.parent):
        state = read_state(folder)
        if state is None or state.paused is None:
            return
        with opened_cohort(folder) as (archive, _):
            entries = {name: archive.read(name) for name in archive.namelist()}
        entries[STATE_ENTRY] = state.model_copy(update={"paused": None}).model_dump_json(by_alias=True).encode()
        with replacing(folder / COHORT_FILE) as stream, ZipFile(stream, "w") as archive:
            for name, content in entries.items():
                archive.writestr(name, content)


def delete(folder: Path) -> None:
    """Delete a project's cohort, if it has one."""
    if any(folder.glob(f"{COHORT_FILE}*")):
        with changing(folder.parent):
            (folder / COHORT_FILE).unlink(missing_ok=True)


@contextmanager
def changing(projects: Path) -> Iterator[None]:
    """Hold the lock of all cohorts, and turn an `OSError` into a `DataError`."""
    try:
        projects.mkdir(mode=0o700, parents=True, exist_ok=True)
        with FileLock(projects / "cohorts.lock", timeout=CHANGE_SECONDS):
            for leftover in projects.glob(f"*/{COHORT_FILE}.new"):  # a killed change has left rows there
                leftover.unlink()
            yield
    except OSError as error:
        remedy = "check its disk and permissions, and try again"
        raise DataError(f"the cohorts in {projects} cannot be changed: {error.strerror or error}; {remedy}") from None


def _min_cell(policy: SitePolicy) -> int:
    return (policy.statistics or Disclosure()).min_cell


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
