"""Remember which rows a site's jobs have used, and refuse a job that differs by only a few patients.

If one job sums over 200 patients and the next over 199 of them, a subtraction gives the last patient's row. So before
the site's client sends anything, it compares the job's sets of rows with all earlier ones, and stores them.

The history is an SQLite file in the site's state folder; SQLite provides the lock and the commit. It holds no cell of
the data. The table ``files`` has the tokens of each version of a file. ``jobs`` has the ``kinds`` of a job's sets, and
as ``members`` one bit for each token and set; in memory, that is a `Usage`. A job has several entries, with tokens from
different lists of columns, so that its rows are still recognised after a new export has changed one column.

These comparisons see only pairs of sets, but of any jobs and across changes of the file. Combinations of studies are
seen by the site's own ledger, which `studies` keeps in the same file and under the same commit.

A project of three or more sites judges its own analyses by their pooled numbers of patients. They are in
``project_jobs``. Nothing else may share patients and columns with such a project, whichever comes first, unless the
policy allows that overlap. A project that has begun to share them goes on; then even equal sets are a danger. A site
*gives cover* if its patients hide the few of another site in a total, and its sums in another job could be subtracted
from that total. So a site whose rows are *exposed* by an earlier job gives no cover, and one that has given cover
refuses such a job. ``summed`` has the columns of the entries in ``jobs``; older ones are taken to have summed all.
"""

import hashlib
import json
import logging
import secrets
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np
from pydantic import Field

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.cohort_state import Gap
from fedjob_client._policy.pending_rows import PendingRows
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import counted_unit
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.wire import Answer
from fedjob_workloads._tables.strict.one_site import OwnStudy, is_judged_by_ledger, judge_with_earlier
from fedjob_workloads._tables.strict.row_sets import (
    ANALYSED,
    PATIENT,
    RowSet,
    Usage,
    are_similar,
    has_similar_columns,
    have_equal_set,
    recognising_columns,
    row_digests,
    usage_of,
)
from fedjob_workloads._tables.strict.shared_patients import EarlierUse, PresentFile, UsedRows
from fedjob_workloads._tables.strict.studies import FILE, LOCK_SECONDS, PastStudy, enter, name_mark, studies_on
from fedjob_workloads._tables.strict.whole_file import WholeFile

FORMAT: Final = 1
"""The version of the tables, and of the way in which cells become tokens."""
_TABLES: Final = (
    "secret (key BLOB NOT NULL)",
    "files (digest TEXT PRIMARY KEY, columns TEXT, tokens BLOB)",
    "jobs (digest TEXT PRIMARY KEY, name TEXT, at TEXT, data TEXT, file TEXT, kinds TEXT, members BLOB)",
)
_ADDED_TABLES: Final = (
    "summed (job TEXT, key TEXT, PRIMARY KEY (job, key))",
    """project_jobs (
        digest TEXT PRIMARY KEY, name TEXT, at TEXT, data TEXT, file TEXT, kinds TEXT, members BLOB,
        project TEXT, use TEXT
    )""",
)
_JOBS: Final = """
    SELECT name, at, data, jobs.digest, columns, tokens, kinds, members, NULL
    FROM jobs JOIN files ON file = files.digest
    UNION ALL
    SELECT name, at, data, project_jobs.digest, columns, tokens, kinds, members, use
    FROM project_jobs JOIN files ON file = files.digest WHERE project IS NOT :skipped_project
"""

_ENTRIES: Final = """
    SELECT name, data, jobs.digest, file, columns, kinds, members, NULL FROM jobs JOIN files ON file = files.digest
    WHERE :with_jobs
    UNION ALL
    SELECT NULL, data, NULL, file, columns, NULL, NULL, use FROM project_jobs JOIN files ON file = files.digest
    GROUP BY data, file, use
"""
_OVERLAP: Final = (
    "statistics.allowOverlapWith: the job shares patients and columns with a project, and the results of the two could "
    "be subtracted to show single patients; run the analysis in that project, or, once all its sites agree, write "
    "`statistics: {allowOverlapWith: [PROJECT]}` in the site's policy"
)

_log = logging.getLogger(__name__)


class SimilarRowsError(RefusedError):
    """A set of a job's rows differs from an earlier one by a few patients."""


class OverlapError(RefusedError):
    """A job shares patients and columns with a project that it does not belong to."""


class EarlierJobError(RefusedError):
    """A project shares patients and columns with an ordinary job that has come first."""


class OtherGapsError(RefusedError):
    """A project's cohort has other gaps than the jobs that have summed its patients since it was frozen."""


class ProjectUse(Answer):
    """How an analysis of a project uses its rows."""

    key: str
    """Tells the project from one of the same name in another federation."""
    name: str
    columns: tuple[str, ...]
    """The keys of all columns of the project."""
    gaps: tuple[Gap, ...] = Field(default=(), exclude_if=lambda gaps: not gaps)
    """The missing values for which its cohort leaves patients out."""
    gives_cover: bool = False
    is_in_ledger: bool = True
    """False if the project's rules do not know its rows. They are then compared here with its other analyses."""


class _User(NamedTuple):
    """An earlier job, or a project with the columns that it had at some time."""

    name: str
    data: str
    project: ProjectUse | None
    columns: tuple[str, ...]


class _Overlap(NamedTuple):
    """An earlier job that has some set of this one, or nearly."""

    job: str
    accepted_at: str
    project: ProjectUse | None
    is_similar: bool
    """True if two sets differ, but by few patients."""
    is_subtractable: bool
    """True if the two jobs share a column, and no project."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RowHistory:
    """One job's access to the history, which all data sets and servers of a site share."""

    folder: Path
    job: str
    offer: Offer
    """The policy's name for the file, and the columns that it offers."""
    limits: Disclosure
    is_trial: bool = False
    """True to compare only, and store nothing."""
    pending: PendingRows | None = None
    """If set, nothing is stored before that is committed."""
    project: ProjectUse | None = None
    continues_jobs: bool = False
    """True in a project of two sites that has sent sums. Its analyses are stored like ordinary jobs."""
    marks: tuple[str, ...] = ()
    """Further ways for the ledger to recognise the data set, besides its name and its content."""
    cohort: tuple[str, ...] = ()
    """In a project: the conditions by which its rows were taken from the file."""

    def use(self, file: WholeFile, sets: Sequence[RowSet], study: OwnStudy | None = None) -> None:
        """Store a job's sets and study durably. Raise `RefusedError` if earlier jobs forbid it, or storing fails."""
        if self.pending and not self.pending.is_committed:
            immediate = replace(self, pending=None)
            replace(immediate, is_trial=True).use(file, sets, study)
            self.pending.writes.append(partial(immediate.use, file, sets, study))
            return
        if self.is_trial and not (self.folder / FILE).exists():
            return
        with self._transaction() as database:
            self._check_shared_patients(database, file, sets)
            models = _describers(database, file, sets)
            overlaps = {model: list(self._overlaps(database, file, usage_by)) for model, usage_by in models.items()}
            # An exception can waive similar rows but not a cover, so a refusal names the cover first.
            for overlap in chain(*overlaps.values()):
                self._check_cover(overlap)
            for model, found in overlaps.items():
                for overlap in found:
                    self._check_similarity(overlap, counted_unit(file.patients), model)
            if study:
                self._enter(database, file, study)
            for columns in recognising_columns(file, self.offer):
                columns_json = json.dumps(columns)
                for usage_by in models.values():
                    self._store(database, columns_json, usage_by(columns_json), file.summed)

    def is_exposed(self, file: WholeFile, sets: Sequence[RowSet]) -> bool:
        """Return whether a job outside the project has summed one of its columns over one of these sets, or nearly."""
        with self._transaction() as database:
            models = _describers(database, file, sets).values()
            overlaps = [overlap for usage_by in models for overlap in self._overlaps(database, file, usage_by)]
        exposing = [overlap for overlap in overlaps if overlap.is_subtractable]
        if exposing:
            _log.info("the job %s has summed these rows, so they hide no patient of another site", exposing[0].job)
        return bool(exposing)

    def earlier_gaps(self, file: WholeFile, rows: Array, columns: Collection[str]) -> tuple[Gap, ...] | None:
        """Return the gaps that earlier sums over these rows and columns have left out; ``None`` without any sum."""
        if not (self.folder / FILE).exists():
            return None
        with self._transaction() as database:
            return _gaps_of(_earlier_uses(database, with_jobs=True), self._present(database, file), rows, columns)

    def recognising_lists(self) -> list[list[str]]:
        """Return the lists of columns by which the site recognises the rows of its earlier jobs."""
        if not (self.folder / FILE).exists():
            return []
        with self._transaction() as database:
            return [json.loads(columns) for (columns,) in database.execute("SELECT DISTINCT columns FROM files")]

    def _enter(self, database: sqlite3.Connection, file: WholeFile, study: OwnStudy) -> None:
        """Judge a study by the ledger of its data set. One that the policy exempts is entered all the same."""
        content = np.sort(_hasher(database, file)(sorted(file.cells)))
        marks = (name_mark(self.offer.data), *self.marks, f"content {_digest(content.tobytes())}")
        is_judged = is_judged_by_ledger(self.limits)
        if is_judged:
            judge_with_earlier(study, studies_on(database, marks), self.limits.min_cell)
        past = PastStudy(
            job=self.job,
            at=utc_now().isoformat(timespec="seconds"),
            marks=marks,
            record=study.record.model_copy(update={"cohort": self.cohort}),
            judged_rows=len(study.rows) if is_judged else None,
        )
        enter(database, past)

    def _check_shared_patients(self, database: sqlite3.Connection, file: WholeFile, sets: Sequence[RowSet]) -> None:
        """Refuse a new overlap between a project and anything else."""
        own = self.project
        uses = _earlier_uses(database, with_jobs=own is not None or self.continues_jobs)
        present = self._present(database, file)
        is_used = np.full(file.rows, own is not None)  # a project counts all rows of its cohort
        for row_set in sets:
            is_used[row_set.rows] = True
        own_uses = [use for user, use in uses.items() if self._is_own(user)]

        for user, use in uses.items():
            protected = user.project or own
            if protected is None or self._is_own(user) or self._is_released(protected):
                continue
            if not (present.shared_rows(use, own.columns if own else file.summed) & is_used).any():
                continue
            if any(_had_overlap(present, before, use) for before in own_uses):
                _log.warning("the project goes on, although it shares patients and columns with %s", user.name)
                continue
            # The other may be that of another server, so only the site learns its name.
            remedy = f"name {protected.name} in statistics.allowOverlapWith once all its sites agree"
            _log.warning("the job shares patients and columns with %s; to allow that, %s", user.name, remedy)
            if user.project:
                raise OverlapError(_OVERLAP)
            raise EarlierJobError("project: another job has summed its patients and columns; ask the site's steward")
        # Whoever has allowed an overlap has not chosen these few patients, so that does not waive this.
        if own and not own_uses and _gaps_of(uses, present, is_used, own.columns) not in (None, own.gaps):
            raise OtherGapsError("project: another job has left out other patients for missing values")

    def _present(self, database: sqlite3.Connection, file: WholeFile) -> PresentFile:
        digests_by = _hasher(database, file)
        return PresentFile(file=file, data=self.offer.data, digests_by=digests_by, min_cell=self.limits.min_cell)

    def _projects_apart(self, database: sqlite3.Connection, file: WholeFile) -> set[str]:
        """Return the keys of the projects with other patients. Two cohorts of about one size would pass for similar."""
        if self.project is None:
            return set()
        present = self._present(database, file)
        is_apart: dict[str, bool] = defaultdict(lambda: True)
        for user, use in _earlier_uses(database, with_jobs=False).items():
            if user.project and not self._is_own(user):
                is_apart[user.project.key] &= present.has_other_patients(use, self.project.columns)
        return {key for key in is_apart if is_apart[key]}

    def _is_own(self, user: _User) -> bool:
        if self.project is None:
            return self.continues_jobs and user.project is None
        return user.project is not None and user.project.key == self.project.key

    def _overlaps(
        self, database: sqlite3.Connection, file: WholeFile, usage_by: Callable[[str], Usage]
    ) -> Iterator[_Overlap]:
        """Compare this job with each stored entry, by the columns with which that entry was made."""
        own = self.project
        min_cell = self.limits.min_cell
        skipped_project = own.key if own and own.is_in_ledger else None
        projects_apart = self._projects_apart(database, file)
        with closing(database.execute(_JOBS, {"skipped_project": skipped_project})) as entries:
            for job_name, accepted_at, data_name, digest, columns_json, tokens, kinds, members, use in entries:
                concerns_project = own is not None or use is not None
                if self.limits.allow_similar_rows and not concerns_project:
                    continue
                if _digest(data_name, columns_json, tokens, kinds, members, use) != digest:
                    raise sqlite3.DatabaseError("an entry is damaged")
                project = ProjectUse.model_validate_json(use) if use else None
                if project and project.key in projects_apart:
                    continue
                is_same_project = own is not None and project is not None and project.key == own.key
                keys = json.loads(columns_json)
                is_by_patient = PATIENT in keys
                if is_by_patient and file.patients is None:  # that job's entry without patients is compared instead
                    continue
                old = _decoded(tokens, kinds, members, has_patients=is_by_patient)
                new = usage_by(columns_json)
                is_same_data = data_name == self.offer.data or has_similar_columns(file, keys)
                has_given_cover = project is not None and project.gives_cover
                with_groups = has_given_cover or not self.limits.allow_small_groups
                if is_same_project and any(each.is_in_ledger for each in (own, project) if each):
                    with_groups = False  # the ledger allows groups that are small at one site
                is_similar = are_similar(old, new, min_cell, is_same_data=is_same_data, with_groups=with_groups)
                if is_similar or (concerns_project and have_equal_set(old, new, min_cell, is_same_data=is_same_data)):
                    earlier_columns = project.columns if project else _summed_by(database, digest)
                    shares_column = _may_share(earlier_columns, own.columns if own else file.summed)
                    shares_column |= data_name != self.offer.data  # another offer may name the columns differently
                    yield _Overlap(job_name, accepted_at, project, is_similar, shares_column and not is_same_project)

    def _check_cover(self, overlap: _Overlap) -> None:
        if not overlap.is_subtractable:
            return
        if self.project and self.project.gives_cover:
            raise RefusedError("project: another job has summed the same rows meanwhile; run the analysis again")
        project = overlap.project
        if project and project.gives_cover and not self._is_released(project):
            # The project may be that of another server, so only the site learns its name.
            _log.warning("the rows hide patients of other sites in the project %s", project.name)
            raise OverlapError(_OVERLAP)

    def _check_similarity(self, overlap: _Overlap, unit: str, model: str) -> None:
        is_same_project = self.project and overlap.project and self.project.key == overlap.project.key
        is_released = not is_same_project and (self._is_released(self.project) or self._is_released(overlap.project))
        if not overlap.is_similar or self.limits.allow_similar_rows or is_released:
            return
        # The earlier job may be that of another server, so only the site learns its name.
        _log.warning("the rows are nearly those of the job %s, accepted at %s", overlap.job, overlap.accepted_at)
        waiver = "allowOverlapWith: [PROJECT]" if overlap.project else "allowSimilarRows: true"
        rows = f"the rows of model {model!r}" if model else "the job's rows"
        raise SimilarRowsError(
            f"statistics.allowSimilarRows: {rows}, or a group of them, differ from earlier ones by "
            f"fewer than {self.limits.min_cell} {unit}, which a subtraction would show; use the "
            "same file, subset, thresholds and columns with missing values as before, or write "
            f"`statistics: {{{waiver}}}` in the site's policy"
        )

    def _is_released(self, project: ProjectUse | None) -> bool:
        return project is not None and project.name in self.limits.allow_overlap_with

    def _store(self, database: sqlite3.Connection, columns_json: str, usage: Usage, summed: Collection[str]) -> None:
        tokens = usage.tokens.astype("<u8").tobytes()
        file_digest = _digest(columns_json, tokens)
        database.execute("INSERT OR IGNORE INTO files VALUES (?, ?, ?)", (file_digest, columns_json, tokens))

        kinds = json.dumps(usage.kinds)
        members = np.packbits(usage.members, axis=1).tobytes()
        use = self.project.model_dump_json() if self.project else None
        digest = _digest(self.offer.data, columns_json, tokens, kinds, members, use)
        accepted_at = utc_now().isoformat(timespec="seconds")
        entry = (digest, self.job, accepted_at, self.offer.data, file_digest, kinds, members)
        if self.project:
            skipped_by = self.project.key if self.project.is_in_ledger else ""
            in_project = (*entry, skipped_by, use)
            database.execute("INSERT OR IGNORE INTO project_jobs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", in_project)
            return
        is_new = database.execute("INSERT OR IGNORE INTO jobs VALUES (?, ?, ?, ?, ?, ?, ?)", entry).rowcount > 0
        # Jobs with equal sets share an entry. If the columns of one are unknown, so are the entry's.
        if not summed:
            database.execute("DELETE FROM summed WHERE job = ?", (digest,))
        elif is_new or _summed_by(database, digest):
            database.executemany("INSERT OR IGNORE INTO summed VALUES (?, ?)", [(digest, key) for key in summed])

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        path = self.folder / FILE
        try:
            if not path.exists():
                self.folder.mkdir(parents=True, exist_ok=True)
                path.touch(0o600)
            with closing(sqlite3.connect(path, timeout=LOCK_SECONDS, isolation_level=None)) as database:
                database.execute("PRAGMA synchronous = EXTRA")
                database.execute("BEGIN IMMEDIATE")
                _create_or_check_tables(database)
                yield database
                database.execute("ROLLBACK" if self.is_trial else "COMMIT")
        except (OSError, sqlite3.Error) as error:
            cause = error.strerror if isinstance(error, OSError) else error
            remedy = "check its disk and permissions, or restore it"
            raise RefusedError(
                f"history: {FILE} in the site's state folder cannot be used: {cause}; {remedy}"
            ) from error


def _create_or_check_tables(database: sqlite3.Connection) -> None:
    ((version,),) = database.execute("PRAGMA user_version")
    is_new = version == 0
    if is_new:
        for table in _TABLES:
            database.execute(f"CREATE TABLE {table}")
        database.execute("INSERT INTO secret VALUES (?)", (secrets.token_bytes(32),))
        database.execute(f"PRAGMA user_version = {FORMAT}")
    elif version != FORMAT:
        raise RefusedError(f"history: {FILE} in the site's state folder has the format {version}; upgrade the client")
    for table in _ADDED_TABLES:
        database.execute(f"CREATE TABLE IF NOT EXISTS {table}")


def _earlier_uses(database: sqlite3.Connection, *, with_jobs: bool) -> dict[_User, EarlierUse]:
    """Return what the projects, and perhaps the ordinary jobs, have summed."""

    @cache
    def tokens_of(file: str) -> bytes:
        ((tokens,),) = database.execute("SELECT tokens FROM files WHERE digest = ?", (file,))
        return bytes(tokens)

    found: dict[_User, list[UsedRows]] = defaultdict(list)
    entries = database.execute(_ENTRIES, {"with_jobs": with_jobs}).fetchall()
    for name, data, digest, file, keys_json, kinds, members, use in entries:
        keys = json.loads(keys_json)
        if use:
            project = ProjectUse.model_validate_json(use)
            identity = ProjectUse(key=project.key, name=project.name, columns=project.columns, gaps=project.gaps)
            user = _User(f"the project {project.name}", data, identity, project.columns)
            tokens = np.frombuffer(tokens_of(file), dtype="<u8")
            usage = Usage(tokens=tokens, kinds=[ANALYSED], members=np.ones((1, len(tokens)), dtype=bool))
        else:
            user = _User(f"the job {name}", data, None, tuple(_summed_by(database, digest)))
            usage = _decoded(tokens_of(file), kinds, members, has_patients=PATIENT in keys)
        found[user].append(UsedRows(keys, usage))
    return {
        user: EarlierUse(data=user.data, columns=user.columns, descriptions=rows, is_project=user.project is not None)
        for user, rows in found.items()
    }


def _gaps_of(
    uses: dict[_User, EarlierUse], present: PresentFile, rows: Array, columns: Collection[str]
) -> tuple[Gap, ...] | None:
    """Return the gaps of the projects that have summed some flagged rows and columns; ``None`` if no job has."""
    users = [user for user, use in uses.items() if (present.shared_rows(use, columns) & rows).any()]
    of_projects = {user.project.gaps for user in users if user.project}
    if len(of_projects) == 1:
        return of_projects.pop()
    return () if users else None


def _had_overlap(present: PresentFile, own: EarlierUse, other: EarlierUse) -> bool:
    """Return whether two earlier uses have shared a patient of the present file, and a column."""
    return bool((present.shared_rows(own, own.columns) & present.shared_rows(other, own.columns)).any())


def _hasher(database: sqlite3.Connection, file: WholeFile) -> Callable[[Sequence[str]], Array]:
    """Return a function that hashes each row of a file by a list of columns."""
    ((secret,),) = database.execute("SELECT key FROM secret")
    digests_by = cache(lambda columns: row_digests(file, columns, secret))
    return lambda columns: digests_by(tuple(columns))


def _describers(
    database: sqlite3.Connection, file: WholeFile, sets: Sequence[RowSet]
) -> dict[str, Callable[[str], Usage]]:
    """Return for each model a function that describes its sets by the tokens that a list of columns, in JSON, gives."""
    digests_by = _hasher(database, file)

    @cache
    def usage_by(model: str, columns_json: str) -> Usage:
        own_sets = [row_set for row_set in sets if row_set.model == model]
        columns = json.loads(columns_json)
        return usage_of(digests_by(columns), own_sets, has_patients=PATIENT in columns)

    return {row_set.model: partial(usage_by, row_set.model) for row_set in sets}


def _summed_by(database: sqlite3.Connection, digest: str) -> list[str]:
    return [key for (key,) in database.execute("SELECT key FROM summed WHERE job = ?", (digest,))]


def _may_share(first: Collection[str], second: Collection[str]) -> bool:
    """Return whether two jobs may have summed the same column. An empty list stands for unknown columns."""
    return not first or not second or not set(first).isdisjoint(second)


def _digest(*parts: str | bytes | None) -> str:
    encoded = [part.encode() if isinstance(part, str) else part for part in parts if part is not None]
    return hashlib.sha256(b"\0".join(encoded)).hexdigest()


def _decoded(token_bytes: bytes, kinds_json: str, member_bytes: bytes, *, has_patients: bool) -> Usage:
    tokens = np.frombuffer(token_bytes, dtype="<u8")
    kinds = json.loads(kinds_json)
    packed = np.frombuffer(member_bytes, dtype=np.uint8).reshape(len(kinds), -1)
    members = np.unpackbits(packed, axis=1, count=len(tokens)).astype(bool)
    return Usage(tokens=tokens, kinds=kinds, members=members, has_patients=has_patients)
