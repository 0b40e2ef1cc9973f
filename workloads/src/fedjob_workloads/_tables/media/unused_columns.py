"""Report the columns that a job does not read in a file of texts, or in a table of images.

Most get a note. The job is refused if leaving one out probably spoils the result: one that marks test rows, or
one that belongs to the examples, such as a system prompt. At a site with a policy, only the log has the names.
"""

import logging
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import islice
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._tables.media.label_warnings import Fault
from fedjob_workloads._tables.media.records import Records
from fedjob_workloads._tables.reading.split_codes import (
    CODED_AT_MEMBER,
    coded_split_problem,
    guessed_sides,
    has_split_title,
)
from fedjob_workloads._tables.reading.split_column import Side, is_split_column, side_of
from fedjob_workloads._tables.reading.table import Table

_SAMPLE_ROWS: Final = 200

_log = logging.getLogger(__name__)


def with_unused_columns(
    table: Table, records: Records, used: Iterable[str | None], *, seeks_split: bool, essential: Collection[str] = ()
) -> Table:
    """Return a table whose notes and warnings cover each column that is neither used nor ignored.

    Args:
        table: Gets the notes.
        records: The file.
        used: Keys of the columns that have a role.
        seeks_split: Look for a column that states a split.
        essential: Keys without which an example means something else. They are faults instead of notes.
    """
    unused = sorted(set(records.keys) - {*used, ""})
    notes = list(table.notes)
    warnings = list(table.warnings)
    split_column = _split_column(records, unused) if seeks_split else None
    if split_column is not None:
        unused.remove(split_column)
    elif seeks_split:
        warnings += map(Fault, _coded_splits(records, unused))
    if split_column is not None and not records.may_tell_names:
        problem = naming_keys(
            "a column seems to mark test rows, but any row may be trained on", [split_column], records
        )
        warnings.append(Fault(f"{problem}; name it as split in the site's policy, or list it in ignore"))
        split_column = None  # the table would carry its name out of the site
    unused_essential = [key for key in unused if key in essential and _has_values(records, key)]
    if unused_essential:
        problem = naming_keys("columns that seem to belong to the examples are not used", unused_essential, records)
        remedy = "work them into the prompts or chats, or list them in data.parameters.ignore"
        warnings.append(Fault(f"{problem}; {remedy}"))
    if others := [key for key in unused if key not in unused_essential]:
        notes.append(naming_keys("columns that are not used", others, records) + " (data.parameters.ignore)")
    return replace(table, notes=tuple(notes), warnings=tuple(warnings), split_column=split_column)


def naming_keys(finding: str, keys: Collection[str], records: Records) -> str:
    """Log a finding with all its keys, and return it with those that may leave the site."""
    names = [repr(key[:40]) for key in sorted(keys)]
    _log.info("%s: %s: %s", records.name, finding, ", ".join(names))
    if records.may_tell_names:
        return f"{finding}: {shortened(names, 12)}"[:800]
    return f"{finding}: see the site's log"


def _coded_splits(records: Records, keys: Iterable[str]) -> Iterator[str]:
    """Yield a warning for each column that seems to state a split in codes, such as 0 and 1."""
    for key in filter(has_split_title, keys):
        if sides := guessed_sides(key, records.texts(key)):
            _log.info("%s: the codes of column %r may mean %s", records.name, key, sides)
            yield coded_split_problem(key, sides) if records.may_tell_names else CODED_AT_MEMBER


def _has_values(records: Records, key: str) -> bool:
    return any(row[key] not in (None, "", [], "[]") for row in records.cells([key]))


def _split_column(records: Records, keys: list[str]) -> str | None:
    """Return the first column that seems to hold some rows out. Only likely columns are read in full."""
    if not keys:
        return None
    sample = islice(records.cells(keys), _SAMPLE_ROWS)
    likely = {key for row in sample for key, cell in row.items() if isinstance(cell, str) and side_of(cell[:40])}
    for key in sorted(likely):
        cells = set(records.texts(key))
        if is_split_column(key, cells) and any(side_of(cell) is not Side.TRAINING for cell in cells):
            return key
    return None
