"""Files that list the trainings which were charged to a budget of differential privacy.

A client appends to the ledger of its job, and at a site also to that of the data set, before a training uses an
example. A restart therefore never resets the budget.

Each line is a checksum and JSON: first a `Heading`, then the `Charge` of each training. A checksum covers all earlier
lines too. It shows damage, but not a return to an older copy of the file.
"""

import hashlib
import os
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import Annotated, Final, NamedTuple
from urllib.parse import quote

from filelock import FileLock
from pydantic import Field, ValidationError

from fedjob_client._differential.errors import LedgerError
from fedjob_protocol._privacy.accountant import ORDERS
from fedjob_protocol._storage.durable import DEFAULT_MODE, sync_folder, write_durably
from fedjob_protocol.wire import Message

FOLDER: Final = "_ledgers"
"""The ledgers' folder in the state directory. No job's id begins like this, so the cleanup of jobs spares it."""
LOCK_SECONDS: Final = 30.0
CHECKSUM_LENGTH: Final = 16


class Heading(Message):
    """The first line of a ledger."""

    name: str
    """The job's id, or the name of the data set."""
    order: Annotated[int, Field(ge=ORDERS[0], le=ORDERS[-1])] | None = None
    """The order of Rényi differential privacy at which a data set's ledger adds up all jobs."""


class Step(NamedTuple):
    """All that the cost of a noisy step depends on."""

    sampling_rate: float
    noise_multiplier: float


class Charge(Message):
    """One training."""

    at: datetime
    job: str
    client: int
    round: int
    sampling_rate: float = Field(gt=0, le=1)
    noise_multiplier: float = Field(gt=0)
    steps: int = Field(ge=1)

    @property
    def counted(self) -> Counter[Step]:
        """The number of its steps, by their sampling rate and noise."""
        return Counter({Step(self.sampling_rate, self.noise_multiplier): self.steps})


class Ledger:
    """A ledger's file, and its content when it was last `locked`.

    Args:
        file: The file.
        name: The name in its heading.
        remedy: The next step if it is missing.
    """

    def __init__(self, file: Path, name: str, remedy: str) -> None:
        self.file = file
        self._remedy = remedy
        self.heading = Heading(name=name)
        self.by_client: defaultdict[int, Counter[Step]] = defaultdict(Counter)
        self.by_job: defaultdict[str, Counter[Step]] = defaultdict(Counter)
        self._verified_content = bytearray()
        self._line_count = 0
        self._last_checksum = b""
        self._thread_lock = threading.Lock()

    def create(self, order: int | None = None) -> bool:
        """Create the file unless it exists; return whether it is new.

        Raises:
            LedgerError: It cannot be written.
        """
        with self._as_ledger_errors():
            self.file.parent.mkdir(parents=True, exist_ok=True)
            with self._lock():
                if self.file.exists():
                    return False
                heading = _line(previous=b"", entry=Heading(name=self.heading.name, order=order))
                write_durably(self.file, [heading], temporary=self.file.with_suffix(".new"), mode=DEFAULT_MODE)
                sync_folder(self.file.parent.parent)  # the folder of the ledgers may be new too
        return True

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Read the ledger, and keep other threads and processes from it meanwhile.

        Raises:
            LedgerError: It is missing, damaged or cannot be written.
        """
        with self._as_ledger_errors():
            if not self.file.exists():
                raise self._error(f"is missing; {self._remedy}")
            with self._lock():
                with self.file.open("r+b") as stream:  # for writing too, so that a read-only ledger fails here
                    self._count_new_lines(stream.read())
                yield

    def append(self, charge: Charge) -> None:
        """Make a charge durable. Call it while the ledger is `locked`.

        Raises:
            LedgerError: It cannot be written.
        """
        line = _line(self._last_checksum, charge)
        with self._as_ledger_errors(), self.file.open("ab", buffering=0) as stream:
            try:
                rest = memoryview(line)
                while rest:
                    written = stream.write(rest)
                    rest = rest[written:]
                os.fsync(stream.fileno())
            except OSError:
                with suppress(OSError):  # the training does not start, and half a line would refuse all later ones
                    stream.truncate(len(self._verified_content))
                raise
        self._count_line(line)

    @contextmanager
    def _lock(self) -> Iterator[None]:
        with self._thread_lock, FileLock(self.file.with_suffix(".lock"), timeout=LOCK_SECONDS):
            yield

    @contextmanager
    def _as_ledger_errors(self) -> Iterator[None]:
        try:
            yield
        except TimeoutError as error:
            raise self._error(f"has been locked for {LOCK_SECONDS:g} s; stop the other client that uses it") from error
        except OSError as error:
            raise self._error(f"cannot be written: {error.strerror}; check its disk and permissions") from error

    def _count_new_lines(self, content: bytes) -> None:
        """Count the lines added since the last read. A process with thousands of clients cannot parse all for each."""
        if not content.startswith(self._verified_content):
            raise self._error("has lost or changed lines since this client read it; restore it")
        for line in content[len(self._verified_content) :].splitlines(keepends=True):
            self._count_line(line)
        if not self._line_count:
            raise self._damaged()

    def _count_line(self, line: bytes) -> None:
        """Verify the next line, and add it to the totals."""
        checksum, _, text = line.removesuffix(b"\n").partition(b" ")
        if not line.endswith(b"\n") or checksum != _checksum(self._last_checksum, text):
            raise self._damaged()
        is_first_line = self._line_count == 0
        try:
            entry = Heading.model_validate_json(text) if is_first_line else Charge.model_validate_json(text)
        except ValidationError:
            raise self._damaged() from None
        if isinstance(entry, Charge):
            self.by_client[entry.client] += entry.counted
            self.by_job[entry.job] += entry.counted
        elif entry.name == self.heading.name:
            self.heading = entry
        else:
            raise self._error(f"is not the one of {self.heading.name!r}; restore that")
        self._verified_content += line
        self._line_count += 1
        self._last_checksum = checksum

    def _damaged(self) -> LedgerError:
        return self._error(f"is damaged in line {self._line_count + 1}; restore a copy that has all of its trainings")

    def _error(self, problem: str) -> LedgerError:
        return LedgerError(f"privacy: the ledger {FOLDER}/{self.file.name} in the client's state directory {problem}")


@cache
def job_ledger(state: Path, job_uid: str) -> Ledger:
    """Return the ledger of a job, for all its clients with this state directory."""
    remedy = "without it, the spending so far is unknown: restore it, or start a new job"
    return Ledger(state / FOLDER / f"job-{job_uid}.log", job_uid, remedy)


@cache
def data_ledger(state: Path, name: str) -> Ledger:
    """Return the ledger of a site's data set."""
    remedy = f"restore it, or if these data were never used, run `fedjob-client ledger create {name}` at the site"
    return Ledger(state / FOLDER / f"data-{quote(name, safe='')}.log", name, remedy)


def _line(previous: bytes, entry: Message) -> bytes:
    text = entry.model_dump_json(by_alias=True, exclude_none=True).encode()
    return _checksum(previous, text) + b" " + text + b"\n"


def _checksum(previous: bytes, text: bytes) -> bytes:
    return hashlib.sha256(previous + text).hexdigest()[:CHECKSUM_LENGTH].encode()
