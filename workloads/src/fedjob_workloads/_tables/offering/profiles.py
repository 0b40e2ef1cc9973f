"""Get profiles of a site's files: their columns, common values, and signs that a column identifies patients.

The draft of a policy, its warnings and the catalogue's number of rows come from them. A profile stays at the site. A
child process reads the files, so that the long-running agent keeps neither rows nor NumPy in memory.
"""

from collections.abc import Iterable
from typing import Any, Final

from pydantic import TypeAdapter

from fedjob_client._policy.columns import column_terms, listed_kinds
from fedjob_client._policy.offers import CSV, declared_format, has_examples
from fedjob_client._policy.policy import SitePolicy, query_of
from fedjob_client.errors import DataError
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.summary import TABLE, Kind
from fedjob_protocol.wire import Line, Message
from fedjob_workloads._tables.reading.reader_process import ask_reader

NPZ: Final = "npz"
READING_SECONDS: Final = 1800.0


class FileQuery(Message):
    """A file, and the policy's settings for it."""

    format: str
    path: str
    sql: str | None = None
    parameters: dict[str, Any]
    offered: dict[str, ColumnTerms]
    """The columns in the entry's ``offer``, by key."""
    listed: dict[str, Kind]
    """The kinds that its ``numeric`` and ``categorical`` state."""
    min_cell: int
    only_counts: bool
    """True if only the catalogue needs the profile, so that less has to be read."""


class ColumnProfile(Message):
    """The summary of a column after the policy's recoding."""

    name: Line
    kind: Kind | None = None
    """``None`` if it cannot be read."""
    problem: Line | None = None
    """Why it cannot be read, or how it contradicts the policy."""
    unit: Line | None = None
    common: tuple[int | Line, ...] = ()
    """The values with at least ``minCell`` patients, if the column is a category or has a few codes."""
    has_rare: bool = False
    """True if it also has values with fewer patients."""
    rarely_used: tuple[Line, ...] = ()
    """The policy's categories that some patients have, but fewer than ``minCell``."""
    has_small_group: bool = False
    """True if sums over it could single out fewer than ``minCell`` patients."""
    likely_missing_codes: tuple[int | float, ...] = ()
    """Numbers that may stand for a missing value."""
    caution: Line | None = None
    """Why a draft leaves it out, although it has numbers or categories."""
    identifies: bool = False
    """True if its values seem to stand for patients, so that none may be published."""
    has_unchecked_list: bool = False
    """True if it has many categories, and the policy neither names the patient nor declares the column ordinary."""
    personal_content: str | None = None
    """The column's likely personal content, such as postcodes, unless the policy declares it to be ordinary."""
    former_name: str = ""
    """The column's name in the file, if a rule renames it."""
    is_numeric_id: bool = False
    """True if it has long numbers that behave like the ids of patients."""
    personal_values: tuple[Line, ...] = ()
    """The policy's categories that ``minCell`` rows have, but fewer patients."""


class FileProfile(Message):
    """The summary of a file as the policy reads it."""

    problem: Line | None = None
    rows: int | None = None
    columns: dict[str, ColumnProfile] = {}  # noqa: RUF012 - pydantic copies it
    """The profiles of all columns by key, including those that are not offered."""
    has_header: bool = True
    begins_with_row: bool = False
    """True if not even a title is above the rows."""
    has_doubtful_header: bool = False
    """True if the guessed names look like the rows below them."""
    notes: tuple[Line, ...] = ()
    label: ColumnProfile | None = None
    """The classes of images or texts."""
    patients: int | None = None
    """The number of patients, if some have several rows: by the policy's ``group``, or else by `likely_group`."""
    likely_group: Line | None = None
    """The column that seems to name the patient, unless the policy names it."""
    likely_split: Line | None = None
    """The column that seems to state a split, unless the policy names one."""
    split_parts_patients: bool = False
    """True if that column has a patient on both sides."""


QUERIES: Final = TypeAdapter(dict[str, FileQuery])
PROFILES: Final = TypeAdapter(dict[str, FileProfile])


def read_profiles(policy: SitePolicy, names: Iterable[str], *, only_counts: bool = False) -> dict[str, FileProfile]:
    """Read those of some data sets that are tables, arrays, images or texts. A failure is in the profile."""
    queries = {}
    for name in names:
        entry = policy.data[name]
        if not entry.path or not _is_readable(policy, name):
            continue
        queries[name] = FileQuery(
            format=declared_format(policy, name),
            path=entry.path,
            sql=query_of(entry),
            parameters=entry.model_extra or {},
            offered=column_terms(policy, name),
            listed=listed_kinds(entry),
            min_cell=policy.disclosure.min_cell,
            only_counts=only_counts,
        )
    return PROFILES.validate_json(_in_child(queries)) if queries else {}


def _is_readable(policy: SitePolicy, name: str) -> bool:
    data_format = declared_format(policy, name)
    if data_format in (NPZ, CSV):
        return True
    # Jobs on tables, images and texts need summaries, which a policy allows only with `statistics`.
    needs_statistics = data_format == TABLE or has_examples(policy, name)
    return needs_statistics and policy.statistics is not None


def _in_child(queries: dict[str, FileQuery]) -> bytes:
    """Return the profiles as JSON. If the child process fails, each profile has that as its problem."""
    try:
        return ask_reader("fedjob_workloads._tables.offering.profiling", QUERIES.dump_json(queries), READING_SECONDS)
    except DataError as error:
        return PROFILES.dump_json(dict.fromkeys(queries, FileProfile(problem=f"the file cannot be read: {error}")))
