"""Download MNIST or CIFAR-10 in a child process, for ``fedjob data fetch`` and before a run that needs them."""

import subprocess
from pathlib import Path
from typing import Final

from fedjob._errors import DataError
from fedjob._local.processes import child_environment, module_command
from fedjob._observer import observer
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._runtime.system import UTF8_STREAMS

PUBLISHED: Final = ("cifar10", "mnist")
"""Data sets that the client's program can download."""


def fetch_data(name: str, folder: Path | None = None, *, base: str | None = None, is_quiet: bool = False) -> Path:
    """Download the files of a data set that are missing.

    Args:
        name: Name of the data set.
        folder: Folder for the files. Default: the one that jobs without ``data.path`` use.
        base: URL of a mirror's folder.
        is_quiet: Print nothing if all files are there.

    Returns:
        The folder.
    """
    values = {"--dir": folder, "--from": base, "--quiet": is_quiet or None}
    options = [f"{flag}={value}" for flag, value in values.items() if value is not None]
    process = subprocess.run(  # noqa: S603 - our own program
        module_command("fedjob_client._datasets.published", name, *options),
        stdout=subprocess.PIPE,
        stderr=None if observer().has_terminal else subprocess.DEVNULL,
        env={**child_environment(), **UTF8_STREAMS},
        encoding="utf-8",
        check=False,
    )
    # Its standard output is either the error message or the folder.
    if process.returncode:
        raise DataError(process.stdout or f"the download of {name} ended with exit code {process.returncode}")
    return Path(process.stdout)


def fetch_missing(job: FederatedJob) -> None:
    """Download the data that the job reads, so that its clients find them."""
    sources = (job.spec.data, job.spec.evaluation.data, *(group.data for group in job.spec.client_groups))
    names_without_path = {source.name for source in sources if source and source.name and source.path is None}
    for name in sorted(names_without_path.intersection(PUBLISHED)):
        fetch_data(name, is_quiet=True)
