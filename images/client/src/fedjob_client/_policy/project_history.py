"""A site's durable record of a project's analyses: its ledger, whose turn it is, and how many were refused.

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
from typing import Any, Final, NamedTuple

from filelock import FileLock
from pydantic import ValidationError

from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer

FILE: Final = "history.json"
MAX_REFUSALS: Final = 20
"""Each refusal tells that some group is small, so after this many a person has to approve the project again."""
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
    charged: tuple[str, ...] = ()
    """The digests of the analyses that were begun, but not accepted in full."""
    causes: tuple[tuple[str, str], ...] = ()
    """For the site's people: the digest of each recently refused job's analysis, with the refusal."""
    paused: str | None = None
    """The reason why the ledger does not hold after a change of some cohort."""
    accepts_change: bool = False
    """True if a person has approved the project again despite that."""
    has_plain_sums: bool = False
    """True if sums have left without a ledger, as in a project of two sites."""


class Standing(NamedTuple):
    """What a steward is told about the history."""

    refusals: int
    limit: int
    paused: str | None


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

    def standing(self) -> Standing:
        """Return the number of refusals since the last approval, and why the project is paused."""
        record = self.read()
        return Standing(len(record.charged), MAX_REFUSALS, record.paused)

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

    def renew(self, *, keeps_refusals: bool = False) -> None:
        """Follow a new approval: forget the refusals, and let a paused project go on."""
        with self.locked() as record:
            accepts_change = record.accepts_change or record.paused is not None
            charged = record.charged if keeps_refusals else ()
            self._change(record, charged=charged, paused=None, accepts_change=accepts_change)

    def take_turn(self, job: str, charge: str | None) -> HistoryRecord:
        """Give a job the turn, unless the analysis with the digest ``charge`` would exceed the limit on refusals.

        An exception, which a person has approved, has no charge.
        """
        again = "the site's steward can approve the project again"
        with self.locked() as record:
            if record.paused:
                raise RefusedError(f"project: it is paused: {record.paused}")
            is_new = charge is not None and charge not in record.charged
            if is_new and len(record.charged) >= MAX_REFUSALS:
                problem = f"{MAX_REFUSALS} analyses were refused in whole or in part, which is the limit"
                raise RefusedError(f"project: {problem}; {again}")
            self._change(record, turn=job)
            return record

    def charge(self, job: str, charge: str) -> None:
        """Count the analysis of the job that has the turn as refused until it is committed."""
        with self.locked() as record:
            self.check_turn(job)
            if charge not in record.charged:
                self._change(record, charged=(*record.charged, charge))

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

    def commit(self, job: str, refund: str | None) -> None:
        """Commit a job's pending entry, and no longer count the analysis with the digest ``refund`` as refused."""
        with self.locked() as record:
            self.check_turn(job)
            charged = tuple(charge for charge in record.charged if charge != refund)
            entry = record.pending or record.committed
            self._change(record, committed=entry, pending=None, charged=charged, accepts_change=False)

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
