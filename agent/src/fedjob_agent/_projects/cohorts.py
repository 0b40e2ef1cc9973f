"""Read the state of a project's cohort, and of its *history*, the record of its analyses.

Either can pause the project: the cohort if a patient's withdrawal cannot be hidden, and the history if earlier analyses
no longer pass on the remaining rows. No row is read here. Functions raise `RefusedError` if a file is damaged.
"""

from collections.abc import Iterator
from pathlib import Path

from filelock import FileLock

from fedjob_agent._projects.records import RECORD_FILE
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy import project_history
from fedjob_client._policy.cohort_state import COHORT_FILE, FORGOTTEN_FILE, is_removing_patient, read_state
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import RefusedError
from fedjob_workloads._tables.cohort.changes import report_removals


def cohort_version(folder: AgentFolder, name: str) -> int | None:
    """Return a number that rises with each change of a project's rows; ``None`` without a cohort."""
    state = read_state(folder.project_folder(name))
    return state.version if state else None


def has_rows(folder: AgentFolder, name: str) -> bool:
    """Return whether a project's folder has a cohort, also a damaged or an unfinished one."""
    return any(folder.project_folder(name).glob(f"{COHORT_FILE}*"))


def pause_of(folder: AgentFolder, name: str) -> str | None:
    """Return why a project waits until a person accepts a risk, if it does."""
    path = folder.project_folder(name)
    state = read_state(path)
    causes = [state.paused if state else None, ProjectHistory(path).read().paused]
    return "; ".join(filter(None, causes)) or None


def has_to_wait(project_folder: Path) -> bool:
    """Return whether a patient is being removed, so that an analysis which started now would fail."""
    try:
        return is_removing_patient(project_folder)
    except RefusedError:  # the analysis starts, and tells the researcher of this error
        return False


def facts(folder: AgentFolder, name: str) -> Iterator[str]:
    """Describe a project's cohort for the site's own people."""
    path = folder.project_folder(name)
    if state := read_state(path):
        yield f"Rows of this site in the project: {state.rows} of {state.flow.offered}"
        if has_to_wait(path):
            yield "Removal of a patient: in progress; new analyses wait for it"


def audit_removals(folder: AgentFolder) -> None:
    """Write a line for each patient who was removed from a cohort, also by a command that was interrupted."""

    def audit(name: str) -> None:
        folder.audit("federation", project=name, analysis={"event": "patient removed"})

    report_removals(folder.projects, audit)


def freezing_lock(folder: AgentFolder, name: str) -> FileLock:
    """Return the lock that an approval holds from before it freezes a cohort until it is stored."""
    return folder.lock(f"freezing-{folder.project_folder(name).name}")


def watched_files(folder: AgentFolder) -> list[Path]:
    """Return the files whose changes can change the verdict on a project or its jobs."""
    names = (RECORD_FILE, COHORT_FILE, project_history.FILE)
    files = [project / name for project in folder.projects.glob("*/") for name in names]
    return [*files, folder.projects / FORGOTTEN_FILE]
