"""The code of a job with ``spec.code.git`` on this machine: the files of its commit, called the *checkout*.

A check fetches them into a temporary folder. A run keeps a copy, so that it never needs the server again. As in a pod,
the programs work in the checkout, so the manifest's folder lends them neither modules nor settings.
"""

import os
import shutil
import tempfile
import weakref
from pathlib import Path
from typing import TYPE_CHECKING

from fedjob._errors import ManifestError, UsageError, file_errors
from fedjob._local.code import CHECKOUT_FOLDER, Code
from fedjob._local.data_paths import anchored
from fedjob._observer import observer, warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.git import fetch
from fedjob_protocol._user_code.git_access import OWN_ACCESS
from fedjob_protocol._user_code.sources import GitSource
from fedjob_protocol._user_code.workspace import data_home_file

if TYPE_CHECKING:
    from fedjob._local.folder import RunFolder


class _Scratch:
    """A temporary folder that lasts as long as this object."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="fedjob-")).resolve()
        weakref.finalize(self, shutil.rmtree, self.path, ignore_errors=True)


def git_of(spec: FederatedJobSpec) -> GitSource | None:
    """Return the commit that has a job's code, if it names one."""
    return spec.code.git if spec.code else None


def checked_out(job: FederatedJob, code: Code, home: Path, run: "RunFolder | None" = None) -> tuple[FederatedJob, Code]:
    """Return a job as it runs here, and its code. Only ``code.git`` changes them.

    Args:
        job: The job.
        code: The user's code beside the manifest.
        home: The manifest's folder.
        run: The run that is resumed.

    Raises:
        FedjobError: If the commit cannot be fetched.
    """
    if (git := git_of(job.spec)) is None:
        return job, code
    if code.modules:
        raise UsageError("the job's code comes from spec.code.git, so it cannot have a notebook's class; commit that")
    if run and git_of(run.load().spec) == git and (run.path / CHECKOUT_FOLDER).is_dir():
        return anchored(job, home), run.code()
    checkout = fetched(git)
    with file_errors(checkout.folder):
        data_home_file(checkout.folder).write_bytes(os.fsencode(home))
    return anchored(job, home), checkout


def working_folder(job: FederatedJob, code: Code, home: Path) -> Path:
    """Return the folder in which a job's programs work, given the results of `checked_out`."""
    return code.folder if git_of(job.spec) else home


def fetched(git: GitSource) -> Code:
    """Fetch a commit with the user's own access. Its files last as long as the result."""
    scratch = _Scratch()
    folder = scratch.path / CHECKOUT_FOLDER
    try:
        with observer().waiting(f"fetching {title_of(git)}"), file_errors(folder):
            left_out = fetch(git, folder, OWN_ACCESS)
    except CodeError as error:
        raise ManifestError([Problem("spec.code.git", str(error))]) from None
    if left_out:
        warn(f"warning: spec.code.git: left out, as on a cluster: {shortened(left_out, 8, ', ')}")
    return Code(folder, owner=scratch)


def kept_in(run: "RunFolder", checkout: Code) -> Code:
    """Copy a checkout into a locked run, unless it is there; return the copy."""
    folder = (run.path / CHECKOUT_FOLDER).resolve()
    if folder != checkout.folder:
        partial = folder.with_name(f"{CHECKOUT_FOLDER}.partial")  # a kill must not leave a part that looks whole
        with file_errors(folder):
            shutil.rmtree(partial, ignore_errors=True)
            shutil.copytree(checkout.folder, partial, symlinks=True)
            shutil.copyfile(data_home_file(checkout.folder), data_home_file(folder))
            shutil.rmtree(folder, ignore_errors=True)
            partial.rename(folder)
    return Code(folder)


def check_has_files(folder: Path, git: GitSource) -> None:
    """Raise `UsageError` unless a folder has the files of a commit."""
    checkout = fetched(git)
    with file_errors(folder):
        for file in sorted(filter(Path.is_file, checkout.folder.rglob("*"))):
            name = file.relative_to(checkout.folder)
            if not (folder / name).is_file() or (folder / name).read_bytes() != file.read_bytes():
                problem = f"the job ran {title_of(git)}, but {folder / name} is missing or differs"
                raise UsageError(f"{problem}; check that commit out, and run this command there")


def title_of(git: GitSource) -> str:
    """Name a commit for a message."""
    commit = f"commit {git.commit[:12]} of {git.url}"
    return f"{git.path} in {commit}" if git.path else commit
