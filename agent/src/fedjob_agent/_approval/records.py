"""Store a federation's jobs at a site: one folder each, with its record and its analyses.

An approval names the digest of an analysis. The agent and the commands of the site's people are separate processes that
share these files, so each change holds a lock. Methods raise `SettingsError` if a file cannot be used.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import IntEnum
from functools import lru_cache
from pathlib import Path
from typing import Final, Self

from pydantic import AwareDatetime, Field, ValidationError

from fedjob_agent._policy.data_files import file_version
from fedjob_agent._state.folder import (
    FORMAT,
    AgentFolder,
    read_content,
    read_dispensable,
    read_record,
    reporting_write_errors,
    write_record,
)
from fedjob_client._policy.mandate import STATE_PREFIX, Mandate
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision, JobState
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer, Sha256Digest, is_absent

RECORD_FILE: Final = "job.json"
DECISION_FILE: Final = "decision.json"
"""The last decision that has its line in the audit log."""
KEPT_APPROVALS: Final = 20


class Confinement(IntEnum):
    """Where a job's training runs. A higher value protects the site more."""

    BESIDE_KEY = 0
    POD = 1
    ISOLATED_POD = 2


def confinement_of(mandate: Mandate) -> Confinement:
    """Return where a job would train."""
    if mandate.pods is None:
        return Confinement.BESIDE_KEY
    return Confinement.POD if mandate.pods.waives_isolation else Confinement.ISOLATED_POD


class Scope(Answer):
    """An analysis, the columns that it gets at this site, and where it trains."""

    analysis: Sha256Digest
    columns: tuple[str, ...] | None = None
    """``None`` if the site's policy does not list its columns."""
    confinement: Confinement = Field(default=Confinement.BESIDE_KEY, exclude_if=lambda value: not value)
    """The least that a person was promised."""


class Approval(Scope):
    """A site's consent to one analysis of one job."""

    at: AwareDatetime
    by_person: bool
    standing: str | None = Field(default=None, exclude_if=is_absent)
    """The id of the standing approval that has covered the job."""
    declared: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """The entry of the chart's ``decisions.jobs`` that has covered the job."""
    predates_lists: bool = Field(default=True, exclude_if=lambda value: value)
    """For an approval without a person: true if release 0.5.0 or an earlier one has given it."""


class Reading(Scope):
    """The version of a job that a person has seen. Name and time are kept here, since the hub can change its own."""

    name: str
    at: AwareDatetime


class FirstStart(Answer):
    """The conditions under which a job has first run at this site."""

    keys: Sha256Digest
    """Digest of the list of the sites' public keys, which the job has to keep."""
    subject: Sha256Digest
    """Digest of the settings that no running job can change."""
    state: str = Field(pattern=rf"^{STATE_PREFIX}\w+$")
    """The folder of its trainer, in the state directory."""


class JobRecord(Answer):
    """All that a site keeps about a job, apart from analyses and code."""

    format: int = FORMAT
    notice: JobNotice
    """The hub's latest notice of the job, without its credential."""
    clash: str | None = None
    """The id of an earlier job whose results this one would replace."""
    approvals: tuple[Approval, ...] = ()
    """One for each approved analysis of the job, oldest first."""
    rejection: str | None = None
    """A person's reason, which may be empty. It holds for every later analysis of the job too."""
    shown: Reading | None = None
    start: FirstStart | None = None
    expired: Approval | None = None
    """The last approval before the job ended, if the hub has announced the job again since."""
    earlier_runs: tuple[Sha256Digest, ...] = ()
    """The analysis of each earlier run of the job that has left results here, oldest first."""
    project: str | None = Field(default=None, exclude_if=is_absent)
    """The project that the job's analysis names."""
    is_reopened: bool = Field(default=False, exclude_if=is_absent)
    """True if the hub has announced the job again after its end."""

    @property
    def researcher(self) -> str | None:
        """The name in the job's request."""
        return self.notice.request.researcher if self.notice.request else None

    @property
    def asks_exception(self) -> bool:
        """True if the job's request asks for an exception from its project's rules."""
        return self.notice.request is not None and self.notice.request.exception is not None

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
        """The approval of the job's current analysis, if there is one."""
        return next((approval for approval in self.approvals if approval.analysis == self.notice.analysis), None)

    @property
    def all_approvals(self) -> tuple[Approval, ...]:
        """The approvals, and the one that has expired."""
        return (*self.approvals, self.expired) if self.expired else self.approvals

    def with_approval(self, approval: Approval) -> Self:
        """Return the record of an approved job."""
        others = (earlier for earlier in self.approvals if earlier.analysis != approval.analysis)
        approvals = (*others, approval)
        return self.model_copy(update={"approvals": approvals[-KEPT_APPROVALS:], "rejection": None})


class JobStore:
    """The jobs in a site's folder."""

    def __init__(self, folder: AgentFolder) -> None:
        self.folder = folder
        self._ended: dict[Path, tuple[object, JobRecord]] = {}
        """The records of ended jobs with the versions of their files. A project leaves hundreds."""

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
        records = []
        problems = []
        for file in self.folder.jobs.glob(f"*/{RECORD_FILE}"):
            try:
                if record := self._read_unless_known(file):
                    records.append(record)
            except SettingsError as error:
                problems.append(str(error))
        records.sort(key=lambda stored: (stored.notice.announced_at, stored.notice.uid))
        return records, problems

    def could_mean(self, typed: str) -> bool:
        """Return whether a text fits a job that a person has read, or an open one outside the projects."""
        records, _ = self.all()
        for record in records:
            is_candidate = record.shown is not None or (record.is_open and record.project is None)
            names = (record.notice.name, record.shown.name if record.shown else None)
            if is_candidate and (typed in names or record.notice.uid.startswith(typed)):
                return True
        return False

    def find(self, typed: str) -> JobRecord:
        """Return the one job that a person means by a name, or by the start of an id."""
        records, problems = self.all()
        matches = {record.notice.uid: record for record in _with_name(records, typed) + _with_id(records, typed)}
        if len(matches) > 1:
            jobs = shortened([f"{uid} ({record.notice.state})" for uid, record in matches.items()], 10)
            raise SettingsError(f"{quote(typed)} fits several jobs; give the start of one id: {jobs}")
        if not matches:
            remedy = f"`{self.folder.command('jobs')}` lists those that the agent has received"
            raise SettingsError("; ".join([f"this site has no job {quote(typed)}", *problems[:1], remedy]))
        return next(iter(matches.values()))

    def last_decision(self, uid: str) -> Decision | None:
        """Return the last decision for the hub; ``None`` also if it is damaged, since the next one replaces it."""
        return read_dispensable(self.folder.job_folder(uid) / DECISION_FILE, Decision)

    def results_folder(self, record: JobRecord) -> Path:
        """Return the folder for the results of a job's current run."""
        return self.folder.results_folder(record.notice, record.run)

    def earlier_state(self, uid: str, run: int) -> Path:
        """Return the folder with the site's own models as an earlier run of a job has left them."""
        return self.folder.job_folder(uid) / f"state-{run}"

    def analysis(self, uid: str, digest: str) -> JobScope | None:
        """Return the analysis if it is stored with this digest; raise `RefusedError` if this version cannot read it."""
        if (content := read_content(self._analysis_file(uid, digest))) is None:
            return None
        analysis, stored_digest = _parsed(content)
        return analysis if stored_digest == digest else None

    def readable_analysis(self, uid: str, digest: str) -> JobScope | None:
        """Return a stored analysis if this version can read it. If not, the job's verdict says why."""
        with suppress(RefusedError):
            return self.analysis(uid, digest)
        return None

    def current_analysis(self, notice: JobNotice) -> JobScope | None:
        """Return the analysis that the hub has announced, if it can be read."""
        return self.readable_analysis(notice.uid, notice.analysis)

    def approved_code(self, record: JobRecord) -> Iterator[tuple[Approval, JobScope]]:
        """Yield a job's approvals of analyses that bring code, each with its analysis."""
        for approval in record.all_approvals:
            analysis = self.readable_analysis(record.notice.uid, approval.analysis)
            if analysis and analysis.code:
                yield approval, analysis

    def keep_analysis(self, record: JobRecord, content: bytes) -> None:
        """Store the current analysis as it was sent, for a later version may read it. Drop unapproved earlier ones."""
        uid = record.notice.uid
        digest = record.notice.analysis
        current = self._analysis_file(uid, digest)
        if read_content(current) != content:
            with reporting_write_errors(current):
                write_durably(current, [content])
        approved = [approval.analysis for approval in record.all_approvals]
        kept = {self._analysis_file(uid, needed) for needed in (digest, *approved, *record.earlier_runs)}
        stored = set(self.folder.job_folder(uid).glob("analysis-*.json"))
        for file in stored - kept:
            file.unlink(missing_ok=True)

    def _read_unless_known(self, file: Path) -> JobRecord | None:
        version = file_version(file)
        known = self._ended.get(file)
        if known and known[0] == version:
            return known[1]
        record = read_record(file, JobRecord)
        if record and record.start and not record.is_open:
            self._ended[file] = (version, record)
        return record

    def _analysis_file(self, uid: str, digest: str) -> Path:
        return self.folder.job_folder(uid) / f"analysis-{digest[-32:]}.json"


@lru_cache(maxsize=32)  # the agent reads each analysis after every poll
def _parsed(content: bytes) -> tuple[JobScope, str]:
    try:
        analysis = JobScope.model_validate_json(content)
    except ValidationError as error:
        problem = f"the site's version {__version__} cannot read it ({first_error(error.errors())[:300]})"
        raise RefusedError(f"analysis: {problem}") from None
    return analysis, analysis.digest


def _with_name(records: list[JobRecord], name: str) -> list[JobRecord]:
    """Return the active jobs of a name; failing that the paused ones, and then the ended ones."""
    named = [record for record in records if record.notice.name == name]
    active = [record for record in named if record.notice.state is JobState.ACTIVE]
    still_open = [record for record in named if record.is_open]
    return active or still_open or named


def _with_id(records: list[JobRecord], start: str) -> list[JobRecord]:
    """Return the job with exactly this id, or else those whose id begins so."""
    if not start:
        return []
    exact = [record for record in records if record.notice.uid == start]
    return exact or [record for record in records if record.notice.uid.startswith(start)]
