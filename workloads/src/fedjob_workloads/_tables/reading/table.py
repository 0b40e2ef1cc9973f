"""The result of the table reader: a `Table` of typed columns, in NumPy arrays.

It has one file's own values, before the sites agree on an encoding and a scale. Columns and the values of categories go
by their keys. Several fields are set only if the caller has asked for them in its `Wanted`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

import numpy as np

from fedjob_client._policy.cohort_state import CohortFlow
from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import YES, Kind
from fedjob_workloads._tables.reading.split_column import GivenSplit


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """The cells of one column."""

    key: str
    name: str
    """As in the file; without a header, the column's number from 0."""
    kind: Kind
    values: Array
    """Numbers as float64 with NaN for gaps; for a category, positions in `levels` with -1 for gaps. Other kinds have
    only NaN."""
    levels: tuple[str, ...] = ()
    """Keys of a category's values, in the order of `in_order`."""
    spellings: tuple[str, ...] = ()
    """Each level as the file spells it."""
    is_worded: bool = False
    """True for the numbers 1 and 0 if the file has them as yes and no."""
    days: Array | None = None
    """For dates that `Wanted.dates` names: days since 1970 as float64, with NaN for gaps."""
    title: str = ""
    """The variable label or the unit that the file states."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """The content of a file."""

    source: str
    """The file's name in messages."""
    rows: int
    columns: Mapping[str, Column]
    """The columns by key, in the order of the file, without those that are ignored."""
    keys: tuple[str, ...]
    """Keys of all columns in the order of the file, also of ignored ones. If the site's policy lists the columns that
    it offers, other names are left out."""
    has_header: bool
    notes: tuple[str, ...]
    """Each guess, with the parameter that overrides it. They quote neither cells nor the file's name."""
    line_of: Callable[[int], int]
    """Returns the line of a row in the file, from 1; may read the file again."""
    groups: Mapping[str, Array] = field(default_factory=dict)
    """For `Wanted.groups`: a number for each row, the same for equal cells, and -1 for a gap."""
    identifiers: Mapping[str, Array] = field(default_factory=dict)
    """Row codes as in `groups`, for each column that seems to identify patients, even if it is not read."""
    users: Array | None = None
    """For `Wanted.user`: a hash of each row's id."""
    verbatim: list[str] | None = None
    """For `Wanted.verbatim`: the text of each cell."""
    patients: Array | None = None
    """For `Wanted.group`: a hash of each row's id."""
    split: GivenSplit | None = None
    """For `Wanted.split`: the file's own division into training and held-out rows."""
    likely_group: str | None = None
    """The key of a column that seems to be the patient's id, and repeats. It is set only if `patients` is absent or
    shows no repeats, so that the site can be told to name this column instead."""
    split_column: str | None = None
    """Without `Wanted.split`: the key of a column that seems to state a split, even an ignored one."""
    warnings: tuple[str, ...] = ()
    """Warnings for the site's summary. Like `notes`, they quote no cell."""
    flow: CohortFlow | None = None
    """For a project's cohort: the numbers of the site's rows that it leaves out."""


def gaps(column: Column) -> Array:
    """Return for each row whether its value is missing."""
    if column.kind is Kind.CATEGORY:
        return np.asarray(column.values < 0)
    return np.asarray(np.isnan(column.values))


def as_category(column: Column) -> Column:
    """Return a column with each of its numbers as a level."""
    if column.kind is Kind.CATEGORY:
        return column
    is_missing = gaps(column)
    numbers = np.unique(column.values[~is_missing])
    levels = tuple(map(value_key, numbers.tolist()))
    codes = np.where(is_missing, -1, np.searchsorted(numbers, column.values))
    return replace(column, kind=Kind.CATEGORY, values=codes, levels=levels, spellings=levels)


def as_worded_category(column: Column) -> Column:
    """Return a column as a category. If the file says yes and no in words, so do its levels."""
    category = as_category(column)
    if not column.is_worded:
        return category
    words = tuple("yes" if level == YES else "no" for level in category.levels)
    return replace(category, spellings=words, is_worded=False)
