"""The stored jobs of a site, with their analyses and approvals. Raises `SettingsError` if a file cannot be used."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Final, Self

from pydantic import AwareDatetime, Field, ValidationError

from fedjob_client._datasets.parameters import first_error
from fedjob_client._federation.folder import FORMAT, AgentFolder, read_record, write_record
from fedjob_client._policy.mandate import STATE_PREFIX
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision, JobFile, JobState
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._user_code.archive import digest_of
from fedjob_protocol.wire import Answer, Sha256Digest

RECORD_FILE: Final = "job.json"
DECISION_FILE: Final = "decision.json"
"""The last decision that has its line in the audit log."""
KEPT_APPROVALS: Final = 20


class Scope(Answer):
    """An analysis, and the columns that it gets at this site."""

    analysis: Sha256Digest
    columns: tuple[str, ...] | None = None


class Approval(Scope):
    """A site's consent to one analysis of one job."""

    at: AwareDatetime
    by_person: bool


class Reading(Scope):
    """The version of a job that a person has seen. Name and time are kept here, since the hub can change its own."""

    name: str
    at: AwareDatetime


class Start(Answer):
    """The list of keys with which a job's member has first run."""

    keys: Sha256Digest
    subject: Sha256Digest
    """Digest of the settings that no running job can change."""
    state: str = Field(pattern=rf"^{STATE_PREFIX}\w+$")
    """The folder of its trainer, in the state directory."""


class JobRecord(Answer):
    """All that a site keeps about a job, apart from analyses and code."""

    format: int = FORMAT
    notice: JobNotice
    """The latest, without the member's pass."""
    clash: str | None = None
    """The id of an earlier job whose results this one would replace."""
    approvals: tuple[Approval, ...] = ()
    """Oldest first."""
    rejection: str | None = None
    """A person's reason, which may be empty. It holds for every later analysis of the job too."""
    shown: Reading | None = None
    start: Start | None = None
    expired: Approval | None = None
    """The last approval before the job ended, if the hub has announced the job again since."""
    earlier_runs: tuple[Sha256Digest, ...] = ()
    """The analysis of each earlier run of the job that has left results here, oldest first."""

    @property
    def run(self) -> int:
        """The number of the current run, from 1."""
        return len(self.earlier_runs) + 1

    @property
    def is_open(self) -> bool:
        """True unless the job has ended."""
        return self.notice.state in (JobState.ACTIVE, JobState.PAUSED)

    @property
    def approval(self) -> Approval | None:
        """That of the current analysis."""
        return next((each for each in self.approvals if each.analysis == self.notice.analysis), None)

    def with_approval(self, approval: Approval) -> Self:
        """Return the record of an approved job."""
        others = (each for each in self.approvals if each.analysis != approval.analysis)
        return self.model_copy(update={"approvals": (*others, approval)[-KEPT_APPROVALS:], "rejection": None})


class JobStore:
    """The jobs in a site's folder."""

    def __init__(self, folder: AgentFolder) -> None:
        self.folder = folder

    def read(self, uid: str) -> JobRecord | None:
        """Return the record in a job's folder."""
        return read_record(self.folder.job_folder(uid) / RECORD_FILE, JobRecord)

    @contextmanager
    def changing(self, uid: str) -> Iterator[JobRecord | None]:
        """Read a record, and keep other processes from changing any."""
        with self.folder.locked("approvals"):
            yield self.read(uid)

    def write(self, record: JobRecord) -> None:
        """Replace a record, while `changing` it."""
        write_record(self.folder.job_folder(record.notice.uid) / RECORD_FILE, record)

    def all(self) -> tuple[list[JobRecord], list[str]]:
        """Return the jobs, oldest first, and the errors of those that cannot be read."""
        records, problems = [], []
        for file in self.folder.jobs.glob(f"*/{RECORD_FILE}"):
            try:
                records.append(read_record(file, JobRecord))
            except SettingsError as error:
                problems.append(str(error))
        return sorted(filter(None, records), key=lambda each: (each.notice.announced_at, each.notice.uid)), problems

    def find(self, typed: str) -> JobRecord:
        """Return the job with a name, or with an id that begins so. A name means its active jobs, else open ones."""
        records, problems = self.all()
        named = [each for each in records if each.notice.name == typed]
        named = [each for each in named if each.notice.state is JobState.ACTIVE] or named
        by_id = [each for each in records if each.notice.uid == typed]
        by_id = by_id or [each for each in records if typed and each.notice.uid.startswith(typed)]
        found = {each.notice.uid: each for each in (*([each for each in named if each.is_open] or named), *by_id)}
        if len(found) > 1:
            jobs = shortened([f"{uid} ({each.notice.state})" for uid, each in found.items()], 10)
            raise SettingsError(f"{quote(typed)} fits several jobs; give the start of one id: {jobs}")
        if not found:
            remedy = f"`{self.folder.command('jobs')}` lists those that the agent has received"
            raise SettingsError("; ".join([f"this site has no job {quote(typed)}", *problems[:1], remedy]))
        return next(iter(found.values()))

    def last_decision(self, uid: str) -> Decision | None:
        """Return the last decision for the hub; ``None`` also if it is damaged, since the next one replaces it."""
        with suppress(SettingsError):
            return read_record(self.folder.job_folder(uid) / DECISION_FILE, Decision)
        return None

    def results_folder(self, record: JobRecord) -> Path:
        """Return the folder for the results of a job's current run."""
        return self.folder.results_folder(record.notice, record.run)

    def earlier_state(self, uid: str, run: int) -> Path:
        """Return the folder with the site's own models as an earlier run of a job has left them."""
        return self.folder.job_folder(uid) / f"state-{run}"

    def analysis(self, uid: str, digest: str) -> JobScope | None:
        """Return the analysis if it is stored with this digest; raise `RefusedError` if this version cannot read it."""
        if (content := _content(self._analysis_file(uid, digest))) is None:
            return None
        analysis, found = _parsed(content)
        return analysis if found == digest else None

    def keep_analysis(self, record: JobRecord, content: bytes) -> None:
        """Store the current analysis as it was sent, for a later version may read it. Drop unapproved earlier ones."""
        uid, digest = record.notice.uid, record.notice.analysis
        _store(self._analysis_file(uid, digest), content)
        approved = [each.analysis for each in (*record.approvals, record.expired) if each]
        kept = {self._analysis_file(uid, each) for each in (digest, *approved, *record.earlier_runs)}
        for file in {*self.folder.job_folder(uid).glob("analysis-*.json")} - kept:
            file.unlink(missing_ok=True)

    def has_code(self, uid: str, digest: str) -> bool:
        """Return whether a job's archive is stored with this digest."""
        archive = _content(self.folder.job_folder(uid) / JobFile.CODE.value)
        return archive is not None and digest_of(archive) == digest

    def keep_code(self, uid: str, archive: bytes) -> None:
        """Store a job's archive."""
        _store(self.folder.job_folder(uid) / JobFile.CODE.value, archive)

    def _analysis_file(self, uid: str, digest: str) -> Path:
        return self.folder.job_folder(uid) / f"analysis-{digest[-32:]}.json"


@lru_cache(32)
def _parsed(content: bytes) -> tuple[JobScope, str]:
    try:
        analysis = JobScope.model_validate_json(content)
    except ValidationError as error:
        found = f"the site's version {__version__} cannot read it ({first_error(error.errors())[:300]})"
        raise RefusedError(f"analysis: {found}; upgrade fedjob at the site") from None
    return analysis, analysis.digest


def _content(file: Path) -> bytes | None:
    try:
        return retry_while_busy(file.read_bytes)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise SettingsError(f"{file} cannot be read: {error.strerror}; run this as the user of the agent") from error


def _store(file: Path, content: bytes) -> None:
    try:
        if _content(file) != content:
            write_durably(file, [content])
    except OSError as error:
        raise SettingsError(f"{file} cannot be written: {error.strerror}; check its disk and permissions") from error
