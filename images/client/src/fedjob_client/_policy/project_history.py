"""A site's durable record of a project's analyses: its ledger, whose turn it is, and why some were refused.

The ledger has no data, and all sites must judge the next analysis against the same one. They achieve that by a
two-phase commit:

1. An analysis takes the *turn*, and the site tells its committed entry. No earlier analysis can go on from here, so
   nobody waits for a lock, and a killed job leaves none behind.
2. The sites judge it against the newest entry that any of them has committed, and store the result as *pending*.
3. A site commits once all have signed that they have that result. Only then does it send a sum.

So an entry that one site has committed is at least pending at all others. An entry that none has committed when the
next analysis has taken all turns has revealed nothing, and is replaced. This module must not import NumPy.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from filelock import FileLock
from pydantic import ValidationError

from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer

FILE: Final = "history.json"
KEPT_CAUSES: Final = 100
LOCK_SECONDS: Final = 60.0


class LedgerEntry(Answer):
    """The ledger after some analysis."""

    sequence: int = 0
    ledger: str | None = None
    """As JSON; ``None`` before the first analysis."""
    has_changed_cohort: bool = False
    """True if some site has removed or added patients since the first analysis."""
    cohort: str | None = None
    """Identifies this site's rows on which it was judged. This field and the next differ between the sites."""
    is_exposed: bool = False
    """True once a job outside the project has summed the same rows, so that this site hides nobody else's patients."""

    @property
    def digest(self) -> str:
        """The digest that the sites compare."""
        return digest_of("ledger", self.sequence, self.ledger, self.has_changed_cohort)


class HistoryRecord(Answer):
    """The content of the file."""

    turn: str | None = None
    """The job that may change the ledger."""
    committed: LedgerEntry = LedgerEntry()
    pending: LedgerEntry | None = None
    causes: tuple[tuple[str, str], ...] = ()
    """For the site's people: the digest of each recently refused job's analysis, with the refusal."""
    paused: str | None = None
    """The reason why the ledger does not hold after a change of some cohort."""
    accepts_change: bool = False
    """True if a person has approved the project again despite that."""
    has_plain_sums: bool = False
    """True if sums have left without a ledger, as in a project of two sites."""


class ProjectHistory:
    """The history in a project's folder, which the agent and all members share. Methods raise `RefusedError`."""

    def __init__(self, folder: Path) -> None:
        self._file = folder / FILE
        self._lock = FileLock(folder / "history.lock", timeout=LOCK_SECONDS)

    def read(self) -> HistoryRecord:
        """Return the record. It is replaced as a whole, so reading needs no lock."""
        with stored_safely():
            if not self._file.exists():
                return HistoryRecord()
            return HistoryRecord.model_validate_json(retry_while_busy(self._file.read_bytes))

    def copy_for(self, trial: str) -> "ProjectHistory":
        """Return the history of a trial, which begins as a copy of this one."""
        copy = ProjectHistory(self._file.parent / "trials" / trial)
        with stored_safely():
            copy._file.parent.mkdir(parents=True, exist_ok=True)
            if not copy._file.exists():
                write_durably(copy._file, [self.read().model_dump_json(by_alias=True).encode()])
        return copy

    def ledgers(self) -> list[str]:
        """Return the committed ledger and the pending one, as far as they exist. The last one has the most columns."""
        record = self.read()
        return [entry.ledger for entry in (record.committed, record.pending) if entry and entry.ledger]

    def has_sent_sums(self) -> bool:
        """Return whether any sum over the cohort may have left the site."""
        return self.read().has_plain_sums or bool(self.ledgers())

    @contextmanager
    def locked(self) -> Iterator[HistoryRecord]:
        """Yield the record, and keep other processes from changing it meanwhile."""
        with stored_safely():
            self._lock.acquire()
        try:
            yield self.read()
        finally:
            self._lock.release()

    def renew(self) -> None:
        """Follow a new approval: let a paused project go on."""
        with self.locked() as record:
            self._change(record, paused=None, accepts_change=record.accepts_change or record.paused is not None)

    def take_turn(self, job: str) -> HistoryRecord:
        """Give a job the turn, unless the project is paused."""
        with self.locked() as record:
            if record.paused:
                raise RefusedError(f"project: it is paused: {record.paused}")
            self._change(record, turn=job)
            return record

    def note_refusal(self, analysis: str, cause: str) -> None:
        """Remember why the sites have refused a job's analysis."""
        with self.locked() as record:
            causes = dict(record.causes) | {analysis: cause}
            self._change(record, causes=tuple(causes.items())[-KEPT_CAUSES:])

    def check_turn(self, job: str) -> None:
        """Refuse a job that has lost its turn."""
        if self.read().turn != job:
            raise RefusedError("project: another analysis has begun before this one was accepted; run it again")

    def prepare(self, job: str, base: LedgerEntry, entry: LedgerEntry) -> None:
        """Store a job's entry as pending. ``base`` is the one before it, which some site has committed."""
        with self.locked() as record:
            self.check_turn(job)
            if record.committed != entry:
                self._change(record, committed=base, pending=entry)

    def commit(self, job: str) -> None:
        """Commit a job's pending entry."""
        with self.locked() as record:
            self.check_turn(job)
            self._change(record, committed=record.pending or record.committed, pending=None, accepts_change=False)

    def pause(self, reason: str) -> None:
        """Refuse all analyses until `renew`, unless a person has accepted the risk already."""
        with self.locked() as record:
            if not record.accepts_change:
                self._change(record, paused=reason)

    def note_plain_sums(self) -> None:
        """Remember that sums are about to leave without a ledger."""
        with self.locked() as record:
            self._change(record, has_plain_sums=True)

    def _change(self, record: HistoryRecord, **fields: Any) -> None:
        changed = record.model_copy(update=fields)
        if changed != record:
            with stored_safely():
                write_durably(self._file, [changed.model_dump_json(by_alias=True).encode()])


@contextmanager
def stored_safely() -> Iterator[None]:
    """Turn a fault of the history's files into a refusal that names no path."""
    problem = "project: its history in the site's state folder"
    try:
        yield
    except ValidationError as error:
        raise RefusedError(f"{problem} is damaged; restore that folder") from error
    except OSError as error:
        cause = error.strerror or "it stays locked"
        raise RefusedError(f"{problem} cannot be used: {cause}; check its disk and permissions") from error
