"""Give the clients of a local run their own working folders, and collect their files when it stops.

Runs of earlier releases, and Flower apps, whose ``ServerApp`` shares files with its clients, work in the manifest's
folder. They only get the warning about files that pass between clients.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from fedjob._errors import file_errors
from fedjob._local.folder import RunFolder
from fedjob._manifest.checks import own_modules
from fedjob._observer import inform, warn
from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.conditions import is_finished
from fedjob_protocol._user_code.workspace import close_workspace, create_workspace, restore_files, run_root

ANNOTATION: Final = "fedjob.dev/working-folders"


def with_own_folders(job: FederatedJob) -> FederatedJob:
    """Return a new run's job, which records that each client has its own folder."""
    if not _has_own_code(job):
        return job
    return job.with_annotation(ANNOTATION, "own")


@contextmanager
def working_folders(folder: RunFolder, home: Path, warnings: list[str]) -> Iterator[dict[str, str]]:
    """Yield the clients' environment variables; at the end, add the ``warnings`` about shared files."""
    job = folder.load()
    if not _has_own_code(job):
        yield {}
        return
    run = folder.path.resolve()
    with file_errors(folder.path):
        root = run_root(run, job.metadata.uid)
        workspace = create_workspace(home, root, run, is_private=ANNOTATION in job.metadata.annotations)
        if not is_finished(job.status):
            restore_files(workspace)
    try:
        yield workspace.variables()
    finally:
        try:
            warnings += workspace.warnings()
            for note in close_workspace(workspace):
                inform(f"note: {note}")
        except OSError as error:
            warn(f"warning: cannot collect the clients' files, which stay in {root}: {error}")


def _has_own_code(job: FederatedJob) -> bool:
    return bool(own_modules(job) or scripts_of(job.spec))
