"""A site's own ledger: the studies that it has judged without other sites, in a table of its history of rows.

It stores a study's settings, and not its columns, since the file changes between studies. The workload lists the
columns anew on the present rows. All studies on one data set are judged together, whatever their servers, and whether
they are single or belong to a project of two sites. A *mark* is one way to recognise a data set: its name in the
policy, its place, or its content.

This module must not import NumPy, since a site's agent enters the studies of earlier releases.
"""

import sqlite3
from collections.abc import Iterable
from typing import Any, Final

from pydantic import ValidationError

from fedjob_client._policy.cohort_state import CohortDefinition
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol.wire import Answer
from fedjob_workloads._tables.formula.tree import column

FILE: Final = "_used_rows.sqlite"
LOCK_SECONDS: Final = 60.0


class StudyRecord(Answer):
    """All that decides over which columns a study sums at this site. Columns go by their keys."""

    parameters: dict[str, Any]
    columns: tuple[str, ...] = ()
    """Those for which a dot stands."""
    factors: tuple[str, ...] = ()
    """Those that were read as categories."""
    withheld: tuple[str, ...] = ()
    """The models and figures of which the site has sent nothing."""
    tells_event_times: bool = False
    """True if exact times may leave anyway, so that periods and grids reveal nothing more."""
    cohort: tuple[str, ...] = ()
    """In a project: the conditions by which its rows were taken from the file."""


class PastStudy(Answer):
    """One entry."""

    job: str
    at: str
    marks: tuple[str, ...]
    record: StudyRecord
    judged_rows: int | None = None
    """The size of the table on which it has passed; ``None`` if it ran without being judged."""


def name_mark(data: str) -> str:
    """Return the mark of a data set's name in the policy."""
    return f"name {data}"


def cohort_conditions(definition: CohortDefinition) -> tuple[str, ...]:
    """Return the conditions by which a project's rows were taken from the file."""
    complete = (f"!is.na({column(key).text})" for key in sorted(definition.complete))
    return tuple(filter(None, (definition.subset, *complete)))


def has_ledger(database: sqlite3.Connection) -> bool:
    """Return whether any study was entered."""
    return bool(database.execute("SELECT name FROM sqlite_master WHERE name = 'studies'").fetchall())


def studies_on(database: sqlite3.Connection, marks: Iterable[str]) -> list[PastStudy]:
    """Return the studies on a data set, oldest first. One that has two marks shows that both mean the same."""
    entries = database.execute("SELECT entry FROM studies ORDER BY rowid") if has_ledger(database) else ()
    try:
        studies = [PastStudy.model_validate_json(entry) for (entry,) in entries]
    except ValidationError:
        raise sqlite3.DatabaseError("an entry is damaged") from None
    known = set(marks)
    while True:
        found = [study for study in studies if not known.isdisjoint(study.marks)]
        further = {mark for study in found for mark in study.marks} - known
        if not further:
            return found
        known |= further


def enter(database: sqlite3.Connection, study: PastStudy) -> None:
    """Add a study, unless it has run on the same table before."""
    digest = digest_of("study", study.marks, study.record, study.judged_rows)
    database.execute("CREATE TABLE IF NOT EXISTS studies (digest TEXT PRIMARY KEY, entry TEXT)")
    database.execute("INSERT OR IGNORE INTO studies VALUES (?, ?)", (digest, study.model_dump_json(by_alias=True)))
