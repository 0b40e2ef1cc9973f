"""Carry out ``fedjob-client forget``, which removes a patient from the projects' cohorts.

The audit log records that a cohort has changed, but not who the patient is.
"""

from collections.abc import Iterator, Sequence

from fedjob_agent._projects.cohorts import audit_removals
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import DataError
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.cohort.orders import Removal


def forget(folder: AgentFolder, data: str, patient: Sequence[str]) -> list[str]:
    """Remove the patient with an id, or with some ``COLUMN=VALUE``, and return the lines for the steward.

    Raises:
        ClientError: No patient or several were found, or a cohort may still have the patient.
    """
    with folder.locked():  # this refuses another user, whose files the agent could not read
        policy = folder.policy()
    try:
        outcome = changes.forget(policy, folder.projects, data, patient)
    finally:  # a command that finds no patient may still have completed an earlier one
        audit_removals(folder)
    removals = sorted(outcome.removals.items())
    lines = [f"{name}: {' '.join(_sentences(folder, name, removal))}" for name, removal in removals]
    if outcome.may_be_in_source:
        lines.append(f"Also delete the patient from your table {data}, which jobs outside projects read as it is.")
    if any(removal.doubt for removal in outcome.removals.values()):
        raise DataError(" ".join(lines))
    return lines


def _sentences(folder: AgentFolder, name: str, removal: Removal) -> Iterator[str]:
    if removal.doubt:
        yield f"The patient was not found, but {removal.doubt}."
    elif not removal.rows:
        yield "The patient is not in the cohort."
    else:
        rows = "1 row" if removal.rows == 1 else f"{removal.rows} rows"
        yield f"The patient is deleted ({rows})."
    if removal.further_patients:
        yield f"To hide the change, the cohort leaves out {removal.further_patients} more of its patients, at random."
    if removal.is_paused:
        yield "The project is paused, since a comparison with earlier results could show the patient."
        yield f"To read of that risk, run `{folder.command(f'show {name}')}`."
