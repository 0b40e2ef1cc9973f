"""The task of the containers that prepare a pod's code, and their receipt.

A job with ``code.git`` or ``code.requirements`` has up to three such steps, which `steps` runs:

    fetch    writes the files into a volume. Only this container has the Secret, and it runs none of the user's code.
    lock     chooses the packages, once for the job, in a pod of its own.
    install  installs them in each further pod.
"""

from dataclasses import dataclass
from typing import Final, Self

from fedjob_protocol._user_code.sources import GitSource
from fedjob_protocol.wire import Answer

STEPS_MODULE: Final = "fedjob_protocol._user_code.steps"
TASK_VARIABLE: Final = "FEDJOB_CODE_TASK"
"""Environment variable with the `CodeTask` as JSON."""
_NO_LOCK: Final = "-"


class CodeTask(Answer):
    """The task of a step."""

    volume: str
    """The folder that ``fetch`` fills, and the other containers read."""
    scratch: str
    """A folder that only this container has."""
    git: GitSource | None = None
    """If absent, the files are in an archive."""
    secret: str | None = None
    """The folder with the keys of the Secret."""
    scripts: tuple[str, ...] = ()
    """The files that the code must have."""
    requirements: str | None = None
    index_url: str | None = None
    lock: str | None = None
    """For ``install``."""
    checks_requirements: bool = True
    """False for a pod that only adds the lock to another image than the one for which it was made."""
    patience_seconds: int = 0
    """Time limit for retries after a server has failed."""


def files_in(volume: str) -> str:
    """Return the folder of the code in the volume of a `CodeTask`."""
    return f"{volume}/files"


@dataclass(frozen=True, slots=True, kw_only=True)
class Receipt:
    """The termination message of a step that has done its task."""

    lock_digest: str | None = None
    left_out: str = ""
    """The entries of the commit that the pods lack, for a warning."""

    def text(self) -> str:
        """Return the message."""
        return f"{self.lock_digest or _NO_LOCK} {self.left_out}".strip()

    @classmethod
    def of(cls, text: str) -> Self:
        """Return the receipt in a message."""
        digest, _, left_out = text.partition(" ")
        return cls(lock_digest=None if digest == _NO_LOCK else digest, left_out=left_out)
