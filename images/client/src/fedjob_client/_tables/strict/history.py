"""Remember which rows a strict site's jobs have used, and refuse a job that differs by only a few patients.

If one job sums over 200 patients and the next over 199 of them, a subtraction gives the last patient's row. So before
the site's client sends anything, it compares the job's sets of rows with all earlier ones, and stores them.

The history is an SQLite file in the site's state folder; SQLite provides the lock and the commit. It holds no cell of
the data. A row is a *token*, a hash of some of its columns under the site's secret key. The table ``files`` has the
tokens of each version of a file. ``jobs`` has the ``kinds`` of a job's sets, and as ``members`` one bit for each token
and set; in memory, that is a `Usage`. A job has several entries, with tokens from different lists of columns, so that
its rows are still recognised after a new export has changed one column.
"""

import hashlib
import json
import logging
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import StrictTerms
from fedjob_client._tables.strict.row_sets import (
    PATIENT,
    RowSet,
    Usage,
    are_similar,
    has_similar_columns,
    recognising_columns,
    row_digests,
    usage_of,
)
from fedjob_client._tables.strict.whole_file import WholeFile
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import counted_unit
from fedjob_protocol._runtime.process import utc_now

FILE: Final = "_used_rows.sqlite"
FORMAT: Final = 1
"""The version of the tables, and of the way in which cells become tokens."""
LOCK_SECONDS: Final = 60.0
_TABLES: Final = (
    "secret (key BLOB NOT NULL)",
    "files (digest TEXT PRIMARY KEY, columns TEXT, tokens BLOB)",
    "jobs (digest TEXT PRIMARY KEY, name TEXT, at TEXT, data TEXT, file TEXT, kinds TEXT, members BLOB)",
)
_JOBS: Final = """
    SELECT name, at, data, jobs.digest, columns, tokens, kinds, members FROM jobs JOIN files ON file = files.digest
"""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class RowHistory:
    """One job's access to the history, which all data sets and servers of a site share."""

    folder: Path
    job: str
    terms: StrictTerms
    """The policy's name for the file, and the columns that it offers."""
    limits: Disclosure
    is_trial: bool = False
    """True to compare only, and store nothing."""

    def use(self, file: WholeFile, sets: Sequence[RowSet]) -> None:
        """Store a job's sets durably. Raise `RefusedError` if one is similar to an earlier one, or storing fails."""
        if self.is_trial and not (self.folder / FILE).exists():
            return
        with self._transaction() as database:
            ((secret,),) = database.execute("SELECT key FROM secret")

            @cache
            def usage_by(columns_json: str) -> Usage:
                """Describe this job's sets by the tokens that some columns give."""
                keys = json.loads(columns_json)
                return usage_of(row_digests(file, keys, secret), sets, has_patients=PATIENT in keys)

            if not self.limits.allow_similar_rows:
                self._compare(database, file, usage_by)
            for columns in recognising_columns(file, self.terms):
                columns_json = json.dumps(columns)
                self._store(database, columns_json, usage_by(columns_json))

    def _compare(self, database: sqlite3.Connection, file: WholeFile, usage_by: Callable[[str], Usage]) -> None:
        """Compare this job with each stored entry, by the columns with which that entry was made."""
        min_cell = self.limits.min_cell
        with_groups = not self.limits.allow_small_groups
        with closing(database.execute(_JOBS)) as entries:
            for job_name, accepted_at, data_name, digest, columns_json, tokens, kinds, members in entries:
                if _digest(data_name, columns_json, tokens, kinds, members) != digest:
                    raise sqlite3.DatabaseError("an entry is damaged")
                keys = json.loads(columns_json)
                is_by_patient = PATIENT in keys
                if is_by_patient and file.patients is None:  # that job's entry without patients is compared instead
                    continue
                old = _decoded(tokens, kinds, members, has_patients=is_by_patient)
                new = usage_by(columns_json)
                is_same_data = data_name == self.terms.data or has_similar_columns(file, keys)
                if are_similar(old, new, min_cell, is_same_data=is_same_data, with_groups=with_groups):
                    # The earlier job may be that of another server, so only the site learns its name.
                    _log.warning("the rows are nearly those of the job %s, accepted at %s", job_name, accepted_at)
                    raise RefusedError(
                        f"statistics.allowSimilarRows: the job's rows, or a group of them, differ from earlier ones by "
                        f"fewer than {min_cell} {counted_unit(file.patients)}, which a subtraction would show; use the "
                        "same file, subset, thresholds and columns with gaps as before, or write "
                        "`statistics: {allowSimilarRows: true}` in the site's policy"
                    )

    def _store(self, database: sqlite3.Connection, columns_json: str, usage: Usage) -> None:
        tokens = usage.tokens.astype("<u8").tobytes()
        file_digest = _digest(columns_json, tokens)
        database.execute("INSERT OR IGNORE INTO files VALUES (?, ?, ?)", (file_digest, columns_json, tokens))

        kinds = json.dumps(usage.kinds)
        members = np.packbits(usage.members, axis=1).tobytes()
        digest = _digest(self.terms.data, columns_json, tokens, kinds, members)
        accepted_at = utc_now().isoformat(timespec="seconds")
        entry = (digest, self.job, accepted_at, self.terms.data, file_digest, kinds, members)
        database.execute("INSERT OR IGNORE INTO jobs VALUES (?, ?, ?, ?, ?, ?, ?)", entry)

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
                f"strict: {FILE} in the site's state folder cannot be used: {cause}; {remedy}"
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
        raise RefusedError(f"strict: {FILE} in the site's state folder has the format {version}; upgrade the client")


def _digest(*parts: str | bytes) -> str:
    encoded = [part.encode() if isinstance(part, str) else part for part in parts]
    return hashlib.sha256(b"\0".join(encoded)).hexdigest()


def _decoded(token_bytes: bytes, kinds_json: str, member_bytes: bytes, *, has_patients: bool) -> Usage:
    tokens = np.frombuffer(token_bytes, dtype="<u8")
    kinds = json.loads(kinds_json)
    packed = np.frombuffer(member_bytes, dtype=np.uint8).reshape(len(kinds), -1)
    members = np.unpackbits(packed, axis=1, count=len(tokens)).astype(bool)
    return Usage(tokens=tokens, kinds=kinds, members=members, has_patients=has_patients)
