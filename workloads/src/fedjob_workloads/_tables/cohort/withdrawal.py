"""Delete a patient from all cohorts of a data set, so that no interruption leaves the patient in use.

1. One write adds the patient's hashes to the site's list, and marks the rows in each cohort as *pending*. From then on
   these cohorts serve no analysis, and no new cohort takes the patient.
2. Each cohort is replaced by its next version. If sums have left, that also lacks some further patients: the
   difference between old and new sums would otherwise be the one patient's row. If none can hide it, it is paused.
3. The marks of step 1 give way to notes for the audit log.

After a crash, the agent or the next command goes on with step 2.
"""

from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._policy.cohort_state import (
    COHORT_FILE,
    PendingWithdrawal,
    read_forgotten,
    read_state,
    write_forgotten,
)
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ClientError, DataError
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._tables.cohort.analyses import sent_sums
from fedjob_workloads._tables.cohort.freezing import with_state
from fedjob_workloads._tables.cohort.lookup import find_patient
from fedjob_workloads._tables.cohort.orders import CohortOutcome, ForgetOrder, Removal
from fedjob_workloads._tables.cohort.source import SourceTable, cohort_keys
from fedjob_workloads._tables.reading.frozen import Cohort, load_cohort, store_cohort

PAUSE: Final = "a patient has withdrawn, and the difference between earlier and new results could show that patient"


def forget_patient(projects: Path, order: ForgetOrder, min_cell: int) -> CohortOutcome:
    """Find a patient, and delete the rows; raise `ClientError` if none or several are found."""
    cohorts, removals = _cohorts_of(projects, order.data)
    source = None
    obstacle = f"the policy offers no table {order.data}"
    if order.source:
        try:
            source = SourceTable(order.source)
            source.grid  # noqa: B018 - a table that no longer fits the policy must not hold up the deletion
        except ClientError as error:
            source = None
            obstacle = str(error)
    if source is None and not cohorts:
        raise DataError(f"no project has a readable cohort of {order.data}, and {obstacle}; check the name")

    found = find_patient(order.patient, source, cohorts)
    if not found.keys:
        hints = [f"{name}: {doubt}" for name, doubt in found.doubts.items()]
        if source is None:
            hints.append(f"only the cohorts were searched, so repeat this when the table can be read: {obstacle}")
        problem = f"{order.data} has no such patient; check the spelling, unless the patient is forgotten already"
        raise DataError("; ".join([problem, *hints]))
    pending = {}
    for name, flags in found.rows.items():
        removals[name] = Removal(doubt=found.doubts.get(name))
        if flags.any():
            rows = tuple(np.flatnonzero(flags).tolist())
            pending[name] = PendingWithdrawal(version=cohorts[name].state.version, rows=rows, min_cell=min_cell)
    forgotten = read_forgotten(projects)
    patients = dict.fromkeys([*forgotten.patients, *found.keys])
    write_forgotten(projects, forgotten, patients=tuple(patients), pending=pending)
    removals |= finish_pending(projects)
    return CohortOutcome(removals=removals, may_be_in_source=found.is_in_source or source is None)


def finish_pending(projects: Path) -> dict[str, Removal]:
    """Delete all pending rows, and return the effect on each project."""
    forgotten = read_forgotten(projects)
    removals = {}
    for name, pending in forgotten.pending.items():
        state = read_state(projects / name)
        if state and state.version == pending.version:
            removals[name] = _withdraw(projects / name, pending)
    if forgotten.pending:
        write_forgotten(projects, forgotten, pending={}, unaudited=(*forgotten.unaudited, *forgotten.pending))
    return removals


def _cohorts_of(projects: Path, data: str) -> tuple[dict[str, Cohort], dict[str, Removal]]:
    """Return the cohorts of a data set, and a doubt for each that cannot be read. Those must not hold up the rest."""
    cohorts = {}
    unreadable = {}
    for file in sorted(projects.glob(f"*/{COHORT_FILE}")):
        try:
            cohort = load_cohort(file.parent)
        except ClientError:
            unreadable[file.parent.name] = Removal(doubt=f"{file} cannot be read; delete it, or check its permissions")
            continue
        if cohort.state.definition.data == data:
            cohorts[file.parent.name] = cohort
    return cohorts, unreadable


def _withdraw(folder: Path, pending: PendingWithdrawal) -> Removal:
    cohort = load_cohort(folder)
    is_patient = np.zeros(cohort.table.rows, dtype=bool)
    is_patient[list(pending.rows)] = True
    is_removed = _with_hiding_rows(folder, cohort, is_patient, pending.min_cell)
    paused = cohort.state.paused
    if is_removed is None:
        is_removed = is_patient
        paused = PAUSE
    origin = cohort.origin.model_copy(update={"left_out": (*cohort.origin.left_out, cohort_keys(cohort, is_removed))})
    remaining = replace(cohort, origin=origin).of(np.flatnonzero(~is_removed))
    store_cohort(folder, with_state(remaining, version=pending.version + 1, paused=paused))
    further_patients = count_patients(is_removed & ~is_patient, cohort.table.patients)
    return Removal(rows=len(pending.rows), further_patients=further_patients, is_paused=paused is not None)


def _with_hiding_rows(folder: Path, cohort: Cohort, is_patient: Array, min_cell: int) -> Array | None:
    try:
        with sent_sums(folder) as sums:
            return is_patient if sums is None else sums.hiding_rows(cohort, is_patient, min_cell)
    except Exception:  # noqa: BLE001 - whatever fails here, the patient is deleted, and the project pauses
        return None
