"""Look up, convert and cross the columns of a table that was read.

A column of numbers holds floats, with NaN for a missing value. A category holds for each row a position among its
levels, with -1 for a missing value. So a lookup table with one extra entry at its end also maps the missing values. A
*spelling* is a level as the file writes it.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import key_among, near_names
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._tables.reading.table import Column, Table


def column_of(table: Table, key: str, purpose: str) -> Column:
    """Return a column, or raise `ColumnError`. Only the message for the site lists the table's other columns."""
    if key in table.columns:
        return table.columns[key]
    remedy = "correct the name, or give this file's name for it as from in data.parameters.recode"
    is_ignored = key in table.keys  # the file has it, but it was not read
    if is_ignored:
        remedy = "remove it from data.parameters.ignore"
    elif garbled := _garbled_name(key, table.keys):
        remedy = f"if {garbled!r} is that name with wrong letters, correct data.parameters.encoding; otherwise {remedy}"
    elif similar := near_names(key, table.keys):
        remedy = f"if you mean {similar[0]!r}, {remedy}"
    elif not table.has_header:
        remedy = "name the columns in data.parameters.columns"
    problem = f"has no column {key!r} {purpose}"
    message_for_site = f"{table.source}: {problem}; it has {shortened(table.keys, 20)}; {remedy}"
    message_for_server = f"its table {problem}"
    raise ColumnError(message_for_site, message_for_server)


def _garbled_name(key: str, keys: Iterable[str]) -> str | None:
    """Return a name that differs from ``key`` only outside ASCII, as it does if it was read in another code page."""
    outline = key.encode("ascii", "replace")
    if not outline.strip(b"?"):  # all names of this length in its script would match
        return None
    return next((other for other in keys if other.encode("ascii", "replace") == outline), None)


def as_yes_or_no(column: Column, positive: Collection[str]) -> Column:
    """Return a category that is yes for the ``positive`` levels, and no for the others."""
    is_positive = [level in positive for level in column.levels]
    lookup = np.array([*is_positive, -1])
    codes = lookup[column.values]
    return replace(column, values=codes, levels=(NO, YES), spellings=("no", "yes"))


def level_lookup(category: Column, levels: Sequence[str], *, unknown: float, missing: float) -> Array:
    """Return the position among a model's ``levels`` of each level of a category, and then that of a missing value.

    A level that the model lacks joins `OTHER`, which pools all rare values, or else gets the position ``unknown``.
    """
    position_of = {level: position for position, level in enumerate(levels)}
    fallback = position_of.get(OTHER, unknown)
    return np.array([*(position_of.get(key_among(level, position_of), fallback) for level in category.levels), missing])


def cells_of(factors: Iterable[Array]) -> Array:
    """Return each row's cell in the cross table of some factors. A missing value counts as a value.

    Only the cells that occur are numbered: the factors [5, 5, 7] and [0, 1, 1] give [0, 1, 2].
    """
    cells: Array = np.zeros(1, dtype=np.int64)
    for factor in factors:
        levels, codes = np.unique(factor, return_inverse=True)
        pairs = cells * len(levels) + codes
        _, cells = np.unique(pairs, return_inverse=True)
    return cells


def is_binary(values: Array) -> bool:
    """Return whether numbers, none of them missing, have at most two different values."""
    is_lowest = values == values.min(initial=np.inf)
    is_highest = values == values.max(initial=-np.inf)
    return bool((is_lowest | is_highest).all())
