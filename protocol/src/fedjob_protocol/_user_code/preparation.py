"""The task of the containers that make a job's bundle or bring it into a pod, and the receipt for that bundle.

`steps` runs them. One pod prepares the code, with the first two:

    fetch    writes the files into a volume. Only this container has the Secret, and it runs none of the user's code.
    build    makes the bundle, which the pod then serves until an aggregator has it.
    install  downloads it in each further pod, and unpacks it. An aggregator also keeps it on its volume.
"""

from typing import Final

from pydantic import Field

from fedjob_protocol._user_code.packages.lock import MAX_LOCK
from fedjob_protocol._user_code.sources import GitSource
from fedjob_protocol.wire import MAX_MESSAGE, Amount, Answer, Identifier, Sha256Digest

STEPS_MODULE: Final = "fedjob_protocol._user_code.steps"
TASK_VARIABLE: Final = "FEDJOB_CODE_TASK"
"""Environment variable with the `CodeTask` as JSON."""
BUNDLE_TOKEN_VARIABLE: Final = "FEDJOB_BUNDLE_TOKEN"  # noqa: S105 - the variable's name
"""Environment variable with the credential that opens the bundle."""
RECEIPT_FILE: Final = "receipt.json"
"""Beside the bundle that ``build`` has made."""


class Receipt(Answer):
    """The description of a bundle, by the pod that has made it."""

    digest: Sha256Digest
    bytes: Amount
    lock: str | None = Field(default=None, max_length=MAX_LOCK)
    architecture: Identifier | None = None
    """Of the processor for which its wheels were chosen, as in a node's label."""
    notes: str = Field(default="", max_length=MAX_MESSAGE)
    """Notes on omitted files and packages, for a warning."""


class SiteFiles(Answer):
    """The settings that select a bundle's files from a folder, or the sites' files from a commit."""

    include: tuple[str, ...] = ()
    scripts: tuple[str, ...] = ()
    modules: tuple[str, ...] = ()
    args: tuple[str, ...] = ()


class Recipe(Answer):
    """How a bundle is made."""

    folder: str
    """The folder that ``fetch`` fills, and ``build`` reads."""
    git: GitSource | None = None
    secret: str | None = None
    """The folder with the keys of the Secret."""
    archive: str | None = None
    """In place of `git`: the file in the ConfigMap."""
    archive_digest: str | None = None
    for_sites: SiteFiles | None = None
    needed_files: tuple[str, ...] = ()
    scripts: tuple[str, ...] = ()
    """The trainers whose imports are checked, if the code has them."""
    modules: tuple[str, ...] = ()
    """The modules that run inside fedjob's programs, and are checked too. Without any, the lock may replace PyTorch."""
    requirements: str | None = None
    """The value of ``code.requirements``."""
    index_url: str | None = None
    """The administrator's index, which is then the only one."""
    pins: str | None = None
    """The lock of an earlier bundle of the job, whose versions and commits stay."""


class Download(Answer):
    """The sources of a bundle that exists."""

    digest: str
    bytes: int
    urls: tuple[str, ...]
    """The pods that may have it, in the order in which they are asked."""
    patience_seconds: float
    """Time without a new byte after which the step fails."""


class CodeTask(Answer):
    """The task of a step. It has either a recipe or a download."""

    scratch: str
    """A folder that only this container writes to."""
    recipe: Recipe | None = None
    download: Download | None = None
    store: str | None = None
    """The folder in which the bundle stays."""
    target: str | None = None
    """The folder into which it is installed."""


def store_in(folder: str, job_uid: str) -> str:
    """Return where an aggregator keeps the bundle. A job that is given another's volume must not replace that one's."""
    return f"{folder}/bundles/{job_uid}"


def bundle_name(digest: str) -> str:
    """Return the name of a bundle's file in a store."""
    return f"{digest.removeprefix('sha256:')}.tar.gz"
