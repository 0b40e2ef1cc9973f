"""The options of ``fedjob run`` that the run's folder keeps for ``fedjob resume``.

The folder's job has the spec already. Environment variables, such as tokens, are not kept.
"""

import hashlib
from dataclasses import replace
from pathlib import Path
from typing import Self

from pydantic import ValidationError

from fedjob._engine.security import Security
from fedjob._errors import UsageError, file_errors
from fedjob._local.folder import RUNS, RunFolder
from fedjob._local.locations import absolute
from fedjob_protocol.wire import Message


class RunOptions(Message):
    """The options that stay the same when a run is resumed."""

    file: Path
    """A manifest, or the folder of a Flower app."""
    file_digest: str | None = None
    """The digest of the manifest at the start; ``None`` for a Flower app."""
    runs: Path = RUNS
    """Parent of the runs, where ``model.initFrom.federatedJob`` is looked up."""
    overrides: tuple[str, ...] = ()
    events: Path | None = None
    """Parent folder of TensorBoard event files."""
    mlflow: str | None = None
    """MLflow tracking server."""
    listen: tuple[str, int] | None = None
    """Address of the aggregator; ``None`` means a free port of 127.0.0.1."""
    run_config: tuple[str, ...] = ()
    """Overrides of a Flower app's own settings."""
    substitute: bool = False
    """Aggregate with the nearest strategy of fedjob instead of a Flower app's own."""
    include: tuple[str, ...] = ()
    security: Security = Security()

    def record(self) -> Self:
        """Return the options to save: with absolute paths, and with the manifest's digest."""
        security = self.security
        changes = {
            "file": self.file.resolve(),
            "file_digest": self.file_digest or digest_of(self.file),
            "runs": self.runs.absolute(),
            "events": absolute(self.events),
            "security": replace(security, tls_cert=absolute(security.tls_cert), tls_key=absolute(security.tls_key)),
        }
        return self.model_copy(update=changes)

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
