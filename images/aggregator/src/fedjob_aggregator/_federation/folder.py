"""The folder of a hub. Each record is one file with a checksum, and is replaced as a whole.

The hub stores its keys and sites, each site's offer, and each job with its files, and reads them all when it starts. A
log lists the changes for people.
"""

import json
import logging
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from pydantic import TypeAdapter, ValidationError

from fedjob_aggregator._federation.jobs import HubJob
from fedjob_aggregator._federation.keyring import Keyring
from fedjob_aggregator._federation.membership import Membership
from fedjob_aggregator._storage.checkpoints import locked
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.jobs import FileInfo
from fedjob_protocol._storage.durable import append_line, write_durably
from fedjob_protocol._storage.job_folder import FolderError, _checked, with_checksum

FORMAT: Final = 2
HUB_FILE: Final = "hub.json"
LOG_FILE: Final = "changes.jsonl"
OFFERS_FOLDER: Final = "offers"
JOBS_FOLDER: Final = "announced"
JOB_FILE: Final = "job.json"
_RESTORE: Final = "restore the folder from a backup, or use an empty one and invite the sites again"

_log = logging.getLogger(__name__)
T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class HubRecord:
    """Content of ``hub.json``."""

    format: int = FORMAT
    """The version of the whole folder's format."""
    keyring: Keyring
    members: Membership


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferRecord:
    """A site's part of the catalogue."""

    since: int
    """The version of the list of keys in which the site joined. It tells the site from an earlier one of its name."""
    offer: SiteOffer


_HUB: Final = TypeAdapter(HubRecord)
_OFFER: Final = TypeAdapter(OfferRecord)
_JOB: Final = TypeAdapter(HubJob)


@contextmanager
def refusing_on_disk_error() -> Iterator[None]:
    """Refuse the request if the disk fails."""
    try:
        yield
    except OSError as error:
        _log.error("cannot write to the hub's folder: %s", error)
        problem = f"the hub cannot write to its folder ({error.strerror})"
        raise Refusal(ErrorCode.STORAGE_FULL, f"{problem}; the coordinator has to check its disk") from error


class HubFolder:
    """A locked folder. Reading raises `FolderError` or `OSError`, and writing `Refusal`."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.scratch = path / "scratch"
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = locked(path, f"another hub is using {path}; stop it first")

    def close(self) -> None:
        """Release the lock."""
        self._lock.release()

    def read(self, name: str) -> HubRecord | None:
        """Return keys and sites of the federation with this name; ``None`` if the folder is new."""
        file = self.path / HUB_FILE
        if not file.exists():
            if any((self.path / entry).exists() for entry in (LOG_FILE, OFFERS_FOLDER, JOBS_FOLDER)):
                raise FolderError(Reason.CHECKPOINT_LOST, f"{file} is missing, with the hub's keys; {_RESTORE}")
            return None
        with suppress(ValueError, LookupError, TypeError, RecursionError):  # the checksum reports damage
            if (number := json.loads(file.read_bytes())["format"]) > FORMAT:
                problem = f"{file} has format {number}, but fedjob {__version__} reads format {FORMAT}"
                raise FolderError(Reason.UNSUPPORTED_FORMAT, f"{problem}; nothing was changed; upgrade fedjob")
        record = read_record(file, _HUB, _RESTORE)
        if (stored_name := record.keyring.identity.federation) != name:
            problem = f"{self.path} belongs to the federation {stored_name}, not to {name}"
            raise FolderError(Reason.FOREIGN_VOLUME, f"{problem}; keep that name, or use another folder")
        return record

    def read_offers(self) -> dict[str, OfferRecord]:
        """Return the offers, by site."""
        remedy = "restore it, or delete it and restart the site's agent"
        return {file.stem: read_record(file, _OFFER, remedy) for file in (self.path / OFFERS_FOLDER).glob("[!.]*.json")}

    def read_jobs(self) -> dict[str, HubJob]:
        """Return the jobs, in the order of their announcements."""
        jobs = []
        for file in (self.path / JOBS_FOLDER).glob(f"*/{JOB_FILE}"):
            remedy = f"restore it, or delete {file.parent}; a job that still runs is announced again"
            job = read_record(file, _JOB, remedy)
            jobs.append(job)
            for info in job.stored.values():
                path = self.file(job.uid, info)
                if not path.is_file() or path.stat().st_size != info.size:
                    raise FolderError(Reason.CHECKPOINT_LOST, f"{path} is missing or damaged; {remedy}")
        return {job.uid: job for job in sorted(jobs, key=lambda job: job.turn)}

    def prepare(self) -> None:
        """Keep other users and git out, and delete what a crash has left. Call it once all was read."""
        with suppress(PermissionError):  # the root of a pod's volume belongs to another user
            self.path.chmod(0o700)
        if not (self.path / ".gitignore").exists():
            write_durably(self.path / ".gitignore", [b"*\n"])
        self.scratch.mkdir(mode=0o700, exist_ok=True)
        for file in self.scratch.glob("hub-*"):
            file.unlink()
        for folder in (self.path / JOBS_FOLDER).glob("*"):
            if not (folder / JOB_FILE).exists():
                shutil.rmtree(folder, ignore_errors=True)

    def write(self, record: HubRecord) -> None:
        """Store keys and sites."""
        write_record(self.path / HUB_FILE, _HUB, record)

    def write_offer(self, site: str, offer: OfferRecord) -> None:
        """Store a site's offer."""
        write_record(self.path / OFFERS_FOLDER / f"{site}.json", _OFFER, offer)

    def delete_offer(self, site: str) -> None:
        """Delete a site's offer."""
        with refusing_on_disk_error():
            (self.path / OFFERS_FOLDER / f"{site}.json").unlink(missing_ok=True)

    def write_job(self, job: HubJob) -> None:
        """Store a job, and delete the files that it does not list."""
        file = self.path / JOBS_FOLDER / job.uid / JOB_FILE
        write_record(file, _JOB, job)
        listed = {self.file(job.uid, info) for info in job.stored.values()}
        with suppress(OSError):  # Windows keeps a file that a site is reading; it is deleted with the job
            for stale in set(file.parent.iterdir()) - listed - {file}:
                stale.unlink()

    def delete_job(self, uid: str) -> None:
        """Delete a job, its record first."""
        with refusing_on_disk_error():
            (self.path / JOBS_FOLDER / uid / JOB_FILE).unlink(missing_ok=True)
        shutil.rmtree(self.path / JOBS_FOLDER / uid, ignore_errors=True)

    def file(self, uid: str, info: FileInfo) -> Path:
        """Return the path of a job's file. New content gets a new path, so it only counts with the job's record."""
        return self.path / JOBS_FOLDER / uid / f"{info.digest[-16:]}-{info.name}"

    def has_logged(self, change: str, site: str) -> bool:
        """Return whether the log has a change of a site; false if it cannot be read."""
        # `log` writes these two fields side by side, so no line has to be parsed.
        fields = json.dumps({"change": change, "site": site}).strip("{}").encode()
        try:
            with (self.path / LOG_FILE).open("rb") as stream:
                return any(fields in line for line in stream)
        except OSError:
            return False

    def log(self, at: datetime, change: str, **facts: object) -> None:
        """Append a stored change to the log. The change holds even if this fails."""
        _log.info("%s: %s", change, ", ".join(f"{name} {value}" for name, value in facts.items()))
        line = json.dumps({"at": at.isoformat(), "change": change, **facts}).encode()
        try:
            with open(self.path / LOG_FILE, "a+b", opener=partial(os.open, mode=0o600)) as stream:
                append_line(stream, line)
        except OSError as error:
            _log.warning("cannot add that change to %s: %s", self.path / LOG_FILE, error)


def read_record(file: Path, kind: TypeAdapter[T], remedy: str) -> T:
    """Return a record, or raise `FolderError` with the remedy for a damaged file."""
    content = _checked(file.read_bytes())
    if content is None:
        raise FolderError(Reason.CHECKPOINT_LOST, f"{file} was changed or is damaged: its checksum differs; {remedy}")
    try:
        return kind.validate_json(content)
    except ValidationError:
        problem = f"{file} has fields that fedjob {__version__} cannot read"
        raise FolderError(Reason.UNSUPPORTED_FORMAT, f"{problem}; nothing was changed; upgrade fedjob") from None


def write_record(file: Path, kind: TypeAdapter[T], record: T) -> None:
    """Replace a record durably, or raise `Refusal`."""
    with refusing_on_disk_error():
        write_durably(file, [with_checksum(kind.dump_json(record, by_alias=True))])
