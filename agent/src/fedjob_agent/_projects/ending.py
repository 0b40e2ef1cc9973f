"""End a project at a site for good, and delete its cohort. None of this needs the hub or a valid policy.

The end is stored first, which stops the project's jobs. So a crash leaves only rows that the next call deletes.
"""

from contextlib import suppress

from filelock import Timeout

from fedjob_agent._projects.cohorts import delete, delete_trial_rows, freezing_lock, has_rows
from fedjob_agent._projects.records import ProjectRecord, ProjectStore
from fedjob_protocol._runtime.process import utc_now


def enforce_end(store: ProjectStore, name: str) -> None:
    """Store that a project is over, if it is, and delete rows that no approval covers; raise `ClientError`."""
    folder = store.folder
    delete_trial_rows(folder, name)
    if _covers_rows(_with_stored_end(store, name)) or not has_rows(folder, name):
        return
    # An approval that holds this lock calls this function when it has finished.
    with suppress(Timeout), freezing_lock(folder, name).acquire(timeout=0):
        record = store.read(name)
        if record and not _covers_rows(record) and has_rows(folder, name):
            delete(folder.project_folder(name))
            event = {"event": "cohort deleted", "cause": record.ending or "its approval was not finished"}
            folder.audit("federation", project=name, analysis=event)


def _with_stored_end(store: ProjectStore, name: str) -> ProjectRecord | None:
    with store.changing(name) as record:
        if record is None or record.ending:
            return record
        ending = record.end_at(utc_now())
        if record.approval and store.folder.enrolment().has_left:
            ending = "the site has left the federation"
        return store.write(record, ending=ending) if ending else record


def _covers_rows(record: ProjectRecord | None) -> bool:
    return record is not None and record.approval is not None and record.ending is None
