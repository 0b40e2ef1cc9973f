"""Keep the state of a project's cohort, and of its *history*, the record of its analyses.

Either can pause the project: the cohort if a patient's withdrawal cannot be hidden, and the history if earlier analyses
no longer pass on the remaining rows. No row is read here. Functions raise `ClientError` if a file is damaged.
"""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from zipfile import ZipFile

from filelock import FileLock, Timeout

from fedjob_agent._projects.records import RECORD_FILE
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy import project_history
from fedjob_client._policy.cohort_state import (
    COHORT_FILE,
    FORGOTTEN_FILE,
    STATE_ENTRY,
    changing,
    is_removing_patient,
    opened_cohort,
    read_forgotten,
    read_state,
    write_forgotten,
)
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import RefusedError
from fedjob_protocol._storage.durable import replacing

_TRIAL_ROWS: Final = "trial-rows"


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
        if state.flow.few_gaps:
            yield f"Rows left out since few patients lack the same values: {state.flow.few_gaps}"
        if has_to_wait(path):
            yield "Removal of a patient: in progress; new analyses wait for it"


def audit_removals(folder: AgentFolder) -> None:
    """Write a line for each patient who was removed from a cohort. A crash can repeat a line, but not lose one."""
    if read_forgotten(folder.projects).unaudited:
        with changing(folder.projects):
            forgotten = read_forgotten(folder.projects)
            for name in forgotten.unaudited:
                folder.audit("federation", project=name, analysis={"event": "patient removed"})
            write_forgotten(folder.projects, forgotten, unaudited=())


def resume(project_folder: Path) -> None:
    """Let a paused cohort serve analyses again."""
    with changing(project_folder.parent):
        state = read_state(project_folder)
        if state is None or state.paused is None:
            return
        with opened_cohort(project_folder) as (archive, _):
            entries = {name: archive.read(name) for name in archive.namelist()}
        entries[STATE_ENTRY] = state.model_copy(update={"paused": None}).model_dump_json(by_alias=True).encode()
        with replacing(project_folder / COHORT_FILE) as stream, ZipFile(stream, "w") as archive:
            for name, content in entries.items():
                archive.writestr(name, content)


def delete(project_folder: Path) -> None:
    """Delete a project's cohort, if it has one."""
    if any(project_folder.glob(f"{COHORT_FILE}*")):
        with changing(project_folder.parent):
            (project_folder / COHORT_FILE).unlink(missing_ok=True)


@contextmanager
def trial_folder(folder: AgentFolder, name: str) -> Iterator[Path]:
    """Yield an empty folder for the rows of a steward's trial, and delete it afterwards."""
    path = folder.project_folder(name) / _TRIAL_ROWS
    with folder.lock(f"trial-{name}").acquire(timeout=-1):
        shutil.rmtree(path, ignore_errors=True)
        path.mkdir(mode=0o700)
        try:
            yield path
        finally:
            shutil.rmtree(path)


def delete_trial_rows(folder: AgentFolder, name: str) -> None:
    """Delete the rows that a killed trial has left."""
    path = folder.project_folder(name) / _TRIAL_ROWS
    if path.exists():
        with suppress(Timeout), folder.lock(f"trial-{name}").acquire(timeout=0):
            shutil.rmtree(path, ignore_errors=True)


def freezing_lock(folder: AgentFolder, name: str) -> FileLock:
    """Return the lock that an approval holds from before it freezes a cohort until it is stored."""
    return folder.lock(f"freezing-{folder.project_folder(name).name}")


def watched_files(folder: AgentFolder) -> list[Path]:
    """Return the files whose changes can change the verdict on a project or its jobs."""
    names = (RECORD_FILE, COHORT_FILE, project_history.FILE)
    files = [project / name for project in folder.projects.glob("*/") for name in names]
    return [*files, folder.projects / FORGOTTEN_FILE]
