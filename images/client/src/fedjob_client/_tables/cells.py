"""Views of a column that was read."""

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from fedjob_client._datasets.reading.keys import value_key
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import near_names
from fedjob_protocol._tables.summary import NO, YES, Kind


def column_of(table: Table, key: str, purpose: str) -> Column:
    """Return a column; raise `ColumnError` if the table lacks it. Only the site learns its other names."""
    if key not in table.columns:
        remedy = "correct the name, or give this file's name for it as from in data.parameters.recode"
        if near := near_names(key, table.keys):
            remedy = f"if you mean {near[0]!r}, {remedy}"
        elif not table.has_header:
            remedy = "name the columns in data.parameters.columns"
        remedy = "remove it from data.parameters.ignore" if key in table.keys else remedy
        problem = f"has no column {key!r} {purpose}"
        raise ColumnError(
            f"{table.source}: {problem}; it has {shortened(table.keys, 20)}; {remedy}", f"its table {problem}"
        )
    return table.columns[key]


def gaps(column: Column) -> Array:
    """Return for each row whether its cell is missing."""
    return np.asarray(column.values < 0 if column.kind is Kind.CATEGORY else np.isnan(column.values))


def as_category(column: Column) -> Column:
    """Return a column with each of its numbers as a level."""
    if column.kind is Kind.CATEGORY:
        return column
    is_gap = gaps(column)
    numbers = np.unique(column.values[~is_gap])
    levels = tuple(map(value_key, numbers.tolist()))
    codes = np.where(is_gap, -1, np.searchsorted(numbers, column.values))
    return replace(column, kind=Kind.CATEGORY, values=codes, levels=levels, spellings=levels)


def as_yes_or_no(column: Column, positive: Collection[str]) -> Column:
    """Return a category with two levels."""
    codes = np.array([*(level in positive for level in column.levels), -1])[column.values]
    return replace(column, values=codes, levels=(NO, YES), spellings=("no", "yes"))
