"""Run the query in a site's policy on SQLite or PostgreSQL, and write its result as a Parquet file.

Readers and trainers then know only that file, and its untyped twin (see `query_result`). The connection cannot write.
An outage raises `StoreUnreachableError`, so that the job is tried again. This module imports pyarrow.
"""

import re
import sqlite3
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from itertools import islice
from operator import length_hint
from pathlib import Path
from typing import Any, Final, NamedTuple

from fedjob_client._datasets.database_urls import is_database_url
from fedjob_client.errors import DataError, StoreUnreachableError
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.databases.query_result import ResultColumn, write_result
from fedjob_workloads._tables.databases.sql_text import query_of_view, with_strict_names, without_ending
from fedjob_workloads._tables.reading.limits import MAX_CELL_BYTES, MAX_SHEET_CELLS, check_limit

CONNECT_SECONDS: Final = 20
QUERY_SECONDS: Final = 1200
MAX_RESULT_CHARACTERS: Final = 500_000_000
_BATCH_CELLS: Final = 200_000
_BATCH_CHARACTERS: Final = 8_000_000
_COUNTED_CELLS: Final = 1_000_000
"""After so many cells, the database counts the rows, which is much faster than reading up to the limit."""
_FEWER: Final = "select fewer rows or columns"
_LONG_CELL: Final = f"a cell of more than {MAX_CELL_BYTES:,} bytes; shorten it in the query, or leave it out"
_QUERY_REMEDY: Final = "write one SELECT as the data set's query"
_OUTAGE_REMEDY: Final = "try again when the database is available"

_SQLITE_READS: Final = frozenset(
    {sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_RECURSIVE}
)
_SQLITE_VALUE_BYTES: Final = 64 << 20
"""The largest value that a query may touch, even if it does not select it."""
_SQLITE_OUTAGES: Final = ("SQLITE_BUSY", "SQLITE_LOCKED", "SQLITE_IOERR", "SQLITE_PROTOCOL")

_POSTGRES_OUTAGES: Final = ("08", "40", "53300", "55P03", "57P")
"""The beginnings of the SQLSTATE for a lost connection, a conflict, too many clients, a lock and a shutdown."""
_REFUSED_LOGIN: Final = re.compile(
    r"password|authentication failed|does not exist|pg_hba|certificate|permission denied|not permitted|invalid"
)
"""A failed connection has no SQLSTATE. Any other text counts as an outage."""
_BYTEA: Final = 17
_LONG_CELL_MARK: Final = "fedjob-long-cell-"
_TYPED: Final = {
    1184: "{0}::timestamp",  # timestamptz: the session's clock, by which PostgreSQL compares it with dates
    1186: "{0} + extract(year FROM {0}) * interval '6 hours'",  # interval: psycopg gives a year 365 days, not 365.25
}
"""By the OID of a type: the expression that keeps the meaning of its values."""


class _Rows(NamedTuple):
    """The open result of a query."""

    names: list[str]
    rows: Iterator[Sequence[object]]
    """The untyped cells of each row, followed by its typed ones."""
    count_rows: Callable[[], int]
    """Returns the number of rows, up to one above the limit; 0 if it is unknown."""
    typed_places: Sequence[int] = ()
    """The column to which each typed cell belongs."""


def export_query(location: str, query: str, file: Path, twin: Path) -> None:
    """Write the result of a query on a URL or an SQLite file; raise `OSError`, or `ClientError` without them."""
    opened = _postgres_rows(location, query) if is_database_url(location) else _sqlite_rows(Path(location), query)
    try:
        with opened as result:
            columns = _collected(result)
        width = len(result.names)
        typed = dict(zip(result.typed_places, columns[width:], strict=True))
        write_result(result.names, columns[:width], typed, file, twin)
    except MemoryError:
        raise DataError(f"the result of the query does not fit into memory; {_FEWER}") from None


def _collected(result: _Rows) -> list[ResultColumn]:
    """Read all rows into columns; raise `DataError` as soon as they exceed a limit."""
    names = result.names
    keys = list(map(name_key, names))
    if repeated := [key for key in keys if keys.count(key) > 1]:
        raise DataError(f"the query gives the column {repeated[0]!r} twice; rename one with AS")
    columns = [ResultColumn(name) for name in (*names, *(names[place] for place in result.typed_places))]
    cells = 0
    characters = 0
    is_counted = False
    while names:
        batch, batch_characters = _next_batch(result.rows, _BATCH_CELLS // len(names))
        if not batch:
            break
        cells += len(batch) * len(names)
        characters += batch_characters
        check_limit(cells, MAX_SHEET_CELLS, "cells or more", _FEWER)
        check_limit(characters, MAX_RESULT_CHARACTERS, "characters of text or more", _FEWER)
        for column, values in zip(columns, zip(*batch, strict=True), strict=True):
            column.add(values)
        if cells >= _COUNTED_CELLS and not is_counted:
            check_limit(result.count_rows() * len(names), MAX_SHEET_CELLS, "cells or more", _FEWER)
            is_counted = True
    if not cells:
        raise DataError("the query gives no row; check its conditions")
    return columns


def _next_batch(rows: Iterator[Sequence[object]], most_rows: int) -> tuple[list[Sequence[object]], int]:
    """Return some rows, and the length of their texts. Long texts make the batch shorter."""
    batch = []
    characters = 0
    for row in islice(rows, most_rows):
        batch.append(row)
        characters += sum(map(length_hint, row))  # 0 for anything without a length
        if characters > _BATCH_CHARACTERS:
            break
    return batch, characters


def _count_statement(query: str, names: Sequence[str]) -> str:
    """Return a statement that counts the rows of a query, and stops above the limit."""
    limited = f"SELECT 1 FROM ({without_ending(query)}\n) AS q LIMIT {MAX_SHEET_CELLS // len(names) + 1}"  # noqa: S608
    return f"SELECT count(*) FROM ({limited}) AS limited"  # noqa: S608 - the site's own query


@contextmanager
def _sqlite_rows(file: Path, query: str) -> Iterator[_Rows]:
    if not file.is_file():
        raise DataError("there is no such file")
    used_views: set[str | None] = set()

    def only_reads(action: int, _table: str | None, _column: str | None, _schema: str | None, view: str | None) -> int:
        """Also deny ATTACH and VACUUM INTO, which write other files from a read-only connection."""
        used_views.add(view)
        return sqlite3.SQLITE_OK if action in _SQLITE_READS else sqlite3.SQLITE_DENY

    deadline = time.monotonic() + QUERY_SECONDS
    try:
        url = f"{file.absolute().as_uri()}?mode=ro"
        with closing(sqlite3.connect(url, uri=True, timeout=CONNECT_SECONDS)) as database:
            database.set_authorizer(only_reads)
            database.set_progress_handler(lambda: time.monotonic() > deadline, 100_000)
            database.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, _SQLITE_VALUE_BYTES)
            cursor = database.execute(query)
            names = [column[0] for column in cursor.description or ()]
            _refuse_quoted_texts(database, query, "the query")
            for view, definition in database.execute("SELECT name, sql FROM sqlite_master WHERE type = 'view'"):
                if view in used_views:
                    _refuse_quoted_texts(database, query_of_view(definition), f"the view {view}")
            yield _Rows(names, cursor, lambda: database.execute(_count_statement(query, names)).fetchone()[0])
    except (sqlite3.Error, UnicodeError) as error:
        code = getattr(error, "sqlite_errorname", "")
        if code.startswith(_SQLITE_OUTAGES):
            raise StoreUnreachableError(f"{error}; {_OUTAGE_REMEDY}") from None
        if code == "SQLITE_TOOBIG":
            raise DataError(f"the query reads {_LONG_CELL}") from None
        raise DataError(f"the query fails: {error}; name an SQLite file, and {_QUERY_REMEDY}") from None


def _refuse_quoted_texts(database: sqlite3.Connection, query: str, subject: str) -> None:
    """Raise `DataError` if SQLite takes a name for a text: a misspelt ``"opt-out" <> 'yes'`` holds for every row."""
    if (strict := with_strict_names(query)) == query:
        return
    try:
        database.execute(f"EXPLAIN {strict}").close()
    except sqlite3.OperationalError as error:
        if not str(error).startswith("no such column"):
            raise
        remedy = "correct the name, or write a text in single quotes"
        raise DataError(f"{subject} has a name in double quotes, but there is {error}; {remedy}") from None


@contextmanager
def _postgres_rows(url: str, query: str) -> Iterator[_Rows]:
    def count() -> int:
        with suppress(StoreUnreachableError), _postgres(url) as second:  # a role may be limited to one connection
            return int(second.execute(_count_statement(query, names).encode()).fetchone()[0])
        return 0

    with _postgres(url) as database:
        with database.cursor("fedjob") as cursor:  # a cursor at the server takes a single SELECT and nothing else
            columns = cursor.execute(query.encode()).description or []
        names = [column.name for column in columns]
        typed_places = [place for place, column in enumerate(columns) if column.type_code in _TYPED]
        # The driver then holds one row at a time, and the server none.
        with closing(database.cursor().stream(_bounded_statement(query, columns).encode())) as rows:
            yield _Rows(names, rows, count, typed_places)


def _bounded_statement(query: str, columns: Sequence[Any]) -> str:
    """Return a statement for `_Rows.rows`. At the first long cell, the server fails in place of sending it."""
    aliases = [f"c{place}" for place in range(len(columns))]
    cells = list(aliases)
    checks = ["WHEN false THEN 0"]
    for place, (alias, column) in enumerate(zip(aliases, columns, strict=True)):
        if column.type_code in _TYPED:
            cells.append(_TYPED[column.type_code].format(alias))
        if column.internal_size is None:  # a type of variable length
            size = f"octet_length({alias})" if column.type_code == _BYTEA else f"octet_length({alias}::text)"
            # Plain SQL cannot raise an error, but a failing cast quotes its text.
            checks.append(f"WHEN {size} > {MAX_CELL_BYTES} THEN ('{_LONG_CELL_MARK}{place} ' || {size})::int")
    # With OFFSET, the server computes each cell only once.
    source = f"SELECT * FROM ({without_ending(query)}\n) AS q ({', '.join(aliases)}) OFFSET 0"  # noqa: S608
    return f"SELECT {', '.join(cells)} FROM ({source}) AS q WHERE CASE {' '.join(checks)} END IS NULL"  # noqa: S608


@contextmanager
def _postgres(url: str) -> Iterator[Any]:
    """Yield a connection that cannot write, and turn the driver's errors into a `ClientError`."""
    try:
        import psycopg  # noqa: PLC0415 - optional
    except ImportError:
        remedy = "add the extra [postgres] of fedjob, or run: pip install 'psycopg[binary]'"
        raise DataError(f"PostgreSQL needs psycopg; {remedy}") from None
    try:
        database = psycopg.connect(url, connect_timeout=CONNECT_SECONDS, client_encoding="utf8", keepalives_idle=60)
    except psycopg.Error as error:
        if isinstance(error, psycopg.OperationalError) and not _REFUSED_LOGIN.search(str(error)):
            raise StoreUnreachableError(f"{_first_line(error)}; check the URL, or {_OUTAGE_REMEDY}") from None
        remedy = "check the URL, and the password in ~/.pgpass, which only its owner may be able to read"
        raise DataError(f"{_first_line(error)}; {remedy}") from None
    try:
        with closing(database):  # never commits
            database.read_only = True
            database.execute("SELECT set_config('statement_timeout', %s, true)", [f"{QUERY_SECONDS}s"])
            # A server's own settings could round floats, or write dates in a form that psycopg cannot read.
            database.execute("SET LOCAL extra_float_digits = 1; SET LOCAL DateStyle = ISO")
            database.execute("SET LOCAL IntervalStyle = postgres")
            yield database
    except psycopg.Error as error:
        is_disconnected = error.sqlstate is None and isinstance(error, psycopg.OperationalError)
        if is_disconnected or (error.sqlstate or "").startswith(_POSTGRES_OUTAGES):
            raise StoreUnreachableError(f"{_first_line(error)}; {_OUTAGE_REMEDY}") from None
        if found := re.search(rf"{_LONG_CELL_MARK}(\d+)", _first_line(error)):
            raise DataError(f"column {int(found[1]) + 1} of the query has {_LONG_CELL}") from None
        raise DataError(f"the query fails: {_first_line(error)}; {_QUERY_REMEDY}") from None


def _first_line(error: Exception) -> str:
    line, _, _ = str(error).partition("\n")
    return " ".join(line.split())
