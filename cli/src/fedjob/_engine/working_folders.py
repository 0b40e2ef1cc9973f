"""Give the processes of a local run their own copies of the job's folder, and tidy these when it stops."""

import filecmp
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from fedjob._errors import file_errors
from fedjob._local.folder import RunFolder
from fedjob._manifest.checks import is_copied, workspace_of
from fedjob._observer import inform, observer, warn
from fedjob_operator._api.resolve import runs_own_code
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._user_code.workspace import Workspace, close_workspace, open_workspace


@contextmanager
def working_folders(job: FederatedJob, folder: RunFolder, home: Path, import_path: str) -> Iterator[dict[str, str]]:
    """Yield the environment variables of the run's processes."""
    if not is_copied(job):
        yield {}
        return
    begun = job.model_copy(update={"status": folder.load().status})
    with file_errors(folder.path):
        workspace = open_workspace(workspace_of(begun, home, import_path), folder.path)
    root = Path(workspace.root)
    reads_data = any(runs_own_code(job.spec, group) for group in job.spec.client_groups)
    try:
        with file_errors(folder.path), observer().waiting("copying the job's inputs"):
            workspace.share_inputs(workspace.data if reads_data else ())
        yield workspace.variables()
    finally:
        try:
            close_workspace(workspace)
            if any(path.is_file() for path in root.glob("[!.]*/**/*")):
                inform(f"note: the files that your code has written are in {folder.path / root.name}")
                _warn_of_replaced(workspace)
        except OSError as error:
            warn(f"warning: cannot delete the copies of your files in {root}: {error}")


def _warn_of_replaced(workspace: Workspace) -> None:
    """Name the inputs that clients have overwritten, since their versions hide the user's when the run goes on."""
    listed = replace(workspace, is_bundle=False).entries(workspace.data)  # a whole folder has earlier outputs too
    given = {Path(entry.name) for entry in listed if not entry.is_folder}
    replaced = set()
    for root in Path(workspace.root).glob("[!.]*"):
        for file in filter(Path.is_file, root.rglob("*")):
            name = Path(os.path.relpath(file, root / workspace.place))
            # In a run that was killed and then moved, unchanged copies stay too.
            if name in given and name.suffix != ".py" and not filecmp.cmp(file, workspace.home / name, shallow=False):
                replaced.add(name.as_posix())
    if replaced:
        effect = "and would go on with that version; to give it yours again, delete its copies there"
        warn(f"warning: your code has overwritten its copy of {shortened(sorted(replaced), 5)}, {effect}")
