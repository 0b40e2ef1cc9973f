"""Hold a site without a policy file to the one job that it has joined, or to the sessions of one ``fedjob server``.

Its owner has agreed to no other job. The state folder remembers the job, so that a restart, as by Docker, admits no
later one. Another server address or token comes from the owner, and so joins anew.
"""

import hashlib
import json
import logging
from typing import Final

from pydantic import ValidationError

from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Answer

JOINED_FILE: Final = "joined.json"

_log = logging.getLogger(__name__)


class _Joined(Answer):
    door: str
    """A hash of the server's addresses and of the token."""
    job_uid: str | None
    """``None`` for all sessions of a server."""


class JoinedJob:
    """The record of a site with these settings. Its methods raise `RefusedError`."""

    def __init__(self, settings: Settings) -> None:
        assert settings.state_dir is not None
        self._file = settings.state_dir / JOINED_FILE
        door = json.dumps([sorted(settings.server_urls), settings.registration_token])
        self._door = hashlib.sha256(door.encode()).hexdigest()
        self.has_sessions = False
        """True if the server's last answer was that of ``fedjob server``."""

    def check(self, job: ClientConfig) -> None:
        """Refuse a job unless it is the joined one, or the first."""
        joined = self._read()
        if joined is not None and joined.door == self._door and joined != self._record(job):
            raise self._refusal("the site has no policy, and so trains only for the job or server that it has joined")

    def join(self, job: ClientConfig) -> None:
        """Remember a job that the site has accepted."""
        self.check(job)
        record = self._record(job)
        if self._read() == record:
            return
        try:
            write_durably(self._file, [record.model_dump_json(by_alias=True).encode()])
        except OSError as error:
            raise RefusedError(f"{JOINED_FILE} cannot be stored in the site's state folder: {error.strerror}") from None
        joined = "the sessions of this server" if self.has_sessions else f"the job {job.job_name}"
        _log.info("this site trains only for %s; to join another, delete %s", joined, self._file)

    def _record(self, job: ClientConfig) -> _Joined:
        return _Joined(door=self._door, job_uid=None if self.has_sessions else job.job_uid)

    def _read(self) -> _Joined | None:
        try:
            return _Joined.model_validate_json(self._file.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValidationError):
            raise self._refusal("the site cannot read which job it has joined") from None

    def _refusal(self, problem: str) -> RefusedError:
        remedy = f"to join this job, delete {self._file}; to accept all that a policy allows, start with --site"
        return RefusedError(f"{problem}; {remedy}")
