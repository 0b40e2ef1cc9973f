"""Remove the traces of a local run from its federation, for ``fedjob stop`` and ``fedjob delete``.

If the job was submitted to ``fedjob federation serve``, a ticket file makes that command resume it. The hub announces
the job to the sites.
"""

from contextlib import suppress
from pathlib import Path

from fedjob._errors import FedjobError, file_errors
from fedjob._federation.folder import FederationFolder, find_folder
from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION, RunFolder
from fedjob._observer import warn
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._core.federation.announcements import deletion_path


def withdraw(run: RunFolder) -> bool:
    """Keep `fedjob federation serve` from resuming a run; return whether it would have."""
    if (federation := _federation(run)) is None:
        return False
    with file_errors(federation.queue), suppress(FileNotFoundError):
        federation.ticket_file(run.load().metadata.uid).unlink()
        return True
    return False


def delete_run(run: RunFolder) -> None:
    """Delete a run. Its sites stop waiting for an unfinished job, but still get the results of a finished one."""
    run.check_deletable()
    if federation := _federation(run):
        from fedjob._federation.hub import LocalHub  # noqa: PLC0415 - only for a federation

        withdraw(run)
        try:
            if path := deletion_path(run.load()):
                LocalHub(federation).request("DELETE", path, None)
        except FedjobError as error:
            warn(f"warning: the sites do not know that this job is deleted: {error.message}")
    run.delete()


def _federation(run: RunFolder) -> FederationFolder | None:
    with suppress(FedjobError):  # a damaged run can still be deleted
        job = run.load()
        if name := federation_of(job.spec):
            return find_folder(name, Path(job.metadata.annotations.get(MANIFEST_FOLDER_ANNOTATION, ".")))
    return None
