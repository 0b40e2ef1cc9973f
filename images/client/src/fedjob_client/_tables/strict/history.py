"""The sets of rows that a site's jobs have used, in its state folder. SQLite provides the lock and the commit."""

import hashlib
import json
import logging
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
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
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._tables.patients import (
    counted_unit,
)

FILE: Final = "_used_rows.sqlite"
FORMAT: Final = 1
"""Covers the tables, and the way in which cells become tokens."""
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
    limits: Disclosure
    is_trial: bool = False
    """Only compare, and store nothing."""

    def use(self, file: WholeFile, sets: Sequence[RowSet]) -> None:
        """Store some sets durably. Raise `RefusedError` if one is similar to an earlier one, or storing fails."""
        if self.is_trial and not (self.folder / FILE).exists():
            return
        with self._transaction() as database:
            ((key,),) = database.execute("SELECT key FROM secret")

            @cache
            def usage(columns: str) -> Usage:
                keys = json.loads(columns)
                return usage_of(row_digests(file, keys, key), sets, has_patients=PATIENT in keys)

            if not self.limits.allow_similar_rows:
                self._compare(database, file, usage)
            for columns in map(json.dumps, recognising_columns(file, self.terms)):
                self._store(database, columns, usage(columns))

    def _compare(self, database: sqlite3.Connection, file: WholeFile, usage: Callable[[str], Usage]) -> None:
        cell, with_groups = self.limits.min_cell, not self.limits.allow_small_groups
        with closing(database.execute(_JOBS)) as jobs:
            for name, at, data, digest, columns, *content in jobs:
                if _digest(data, columns, *content) != digest:
                    raise sqlite3.DatabaseError("an entry is damaged")
                keys = json.loads(columns)
                if PATIENT in keys and file.patients is None:  # that job also has an entry by row
                    continue
                old = replace(_decoded(*content), has_patients=PATIENT in keys)
                is_same_data = data == self.terms.data or has_similar_columns(file, keys)
                if are_similar(old, usage(columns), cell, is_same_data=is_same_data, with_groups=with_groups):
                    # The earlier job may be that of another server, so only the site learns its name.
                    _log.warning("the rows are nearly those of the job %s, accepted at %s", name, at)
                    raise RefusedError(
                        f"statistics.allowSimilarRows: the job's rows, or a group of them, differ from earlier ones by "
                        f"fewer than {cell} {counted_unit(file.patients)}, which a subtraction would show; use the "
                        "same file, subset, thresholds and columns with gaps as before, or write "
                        "`statistics: {allowSimilarRows: true}` in the site's policy"
                    )

    def _store(self, database: sqlite3.Connection, columns: str, usage: Usage) -> None:
        tokens, members = usage.tokens.astype("<u8").tobytes(), np.packbits(usage.members, axis=1).tobytes()
        data, file, kinds = self.terms.data, _digest(columns, tokens), json.dumps(usage.kinds)
        digest, now = _digest(data, columns, tokens, kinds, members), utc_now().isoformat(timespec="seconds")
        database.execute("INSERT OR IGNORE INTO files VALUES (?, ?, ?)", (file, columns, tokens))
        job = digest, self.job, now, data, file, kinds, members
        database.execute("INSERT OR IGNORE INTO jobs VALUES (?, ?, ?, ?, ?, ?, ?)", job)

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
                _open(database)
                yield database
                database.execute("ROLLBACK" if self.is_trial else "COMMIT")
        except (OSError, sqlite3.Error) as error:
            cause = error.strerror if isinstance(error, OSError) else error
            remedy = "check its disk and permissions, or restore it"
            raise RefusedError(
                f"strict: {FILE} in the site's state folder cannot be used: {cause}; {remedy}"
            ) from error


def _open(database: sqlite3.Connection) -> None:
    ((number,),) = database.execute("PRAGMA user_version")
    if number == 0:
        for table in _TABLES:
            database.execute(f"CREATE TABLE {table}")
        database.execute("INSERT INTO secret VALUES (?)", (secrets.token_bytes(32),))
        database.execute(f"PRAGMA user_version = {FORMAT}")
    elif number != FORMAT:
        raise RefusedError(f"strict: {FILE} in the site's state folder has the format {number}; upgrade the client")


def _digest(*parts: str | bytes) -> str:
    return hashlib.sha256(b"\0".join(part.encode() if isinstance(part, str) else part for part in parts)).hexdigest()


def _decoded(tokens: bytes, kinds: str, members: bytes) -> Usage:
    rows, names = np.frombuffer(tokens, dtype="<u8"), json.loads(kinds)
    flags = np.unpackbits(np.frombuffer(members, dtype=np.uint8).reshape(len(names), -1), axis=1, count=len(rows))
    return Usage(tokens=rows, kinds=names, members=flags.astype(bool))
