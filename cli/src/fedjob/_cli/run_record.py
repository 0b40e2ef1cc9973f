"""Keep the options of ``fedjob run`` in the run's folder, for ``fedjob resume``.

The folder's job has the spec already. Environment variables, such as tokens, are not kept.
"""

import hashlib
from pathlib import Path
from typing import Self

from pydantic import ValidationError

from fedjob._engine.security import Security
from fedjob._errors import UsageError, file_errors
from fedjob._local.folder import RunFolder
from fedjob_protocol.wire import Message


class RunRecord(Message):
    """The fields of `RunOptions` that a resumed run needs, with absolute paths."""

    file: Path
    file_digest: str | None
    """The digest of the manifest at the start; ``None`` for a Flower app."""
    runs: Path
    overrides: tuple[str, ...] = ()
    events: Path | None = None
    mlflow: str | None = None
    listen: tuple[str, int] | None = None
    run_config: tuple[str, ...] = ()
    substitute: bool = False
    include: tuple[str, ...] = ()
    security: Security = Security()

    def save(self, folder: RunFolder) -> None:
        """Write the record to a run's folder."""
        with file_errors(folder.options_file):
            folder.options_file.write_text(self.model_dump_json(by_alias=True), encoding="utf-8")

    @classmethod
    def load(cls, folder: RunFolder) -> Self | None:
        """Return the record of a run, if it has one; raise `FedjobError` if it cannot be read."""
        file = folder.options_file
        try:
            with file_errors(file):
                return cls.model_validate_json(file.read_bytes()) if file.exists() else None
        except ValidationError:
            raise UsageError(f"{file} is damaged; {manual_resume(folder)}") from None


def manual_resume(folder: RunFolder) -> str:
    """Return the advice for a run whose record cannot be used."""
    return f"use `fedjob run FILE --dir {folder.target} --resume`, with the options that it ran with"


def digest_of(file: Path) -> str | None:
    """Return the digest of a manifest; ``None`` if it is not a regular file that can be read."""
    try:
        return hashlib.sha256(file.read_bytes()).hexdigest() if file.is_file() else None
    except OSError:
        return None
