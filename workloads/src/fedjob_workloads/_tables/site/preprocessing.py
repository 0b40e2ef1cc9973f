"""Encode a table's rows as the examples of a trainer.

The preparation in each checkpoint holds the pooled means, scales and levels, so all sites and later predictions encode
alike. A number is standardised, and a missing one becomes the mean. A category gets an indicator for each level but the
first, and a missing value becomes the most frequent level; a single indicator is standardised too.

With age (mean 60, scale 10) and stage (I, II, III), the row (70, III) has the inputs [1, 0, 1].

The preparation has a *feature* for each column, named by its key, and a *term* for each input. A *raw* preparation, as
for trees, neither standardises nor fills in.
"""

from collections.abc import Iterator
from typing import Final, cast

import numpy as np

from fedjob_client._datasets.sparse import SparseRows
from fedjob_client._models.cox import survival_labels
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import ArchitectureError, ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import key_among
from fedjob_protocol._tables.preparation import OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import Kind, Outcome
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.table import Column, Table, as_category, gaps
from fedjob_workloads._tables.site.cells import column_of, level_lookup
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.raw import raw_inputs

_SPARSE_RATIO: Final = 4
"""The number of inputs for each column above which a matrix of more than `_SPARSE_CELLS` is kept sparse."""
_SPARSE_CELLS: Final = 1 << 17


def wanted_by(preparation: Preparation) -> Wanted:
    """Return the settings that read the model's columns, and no others."""
    keys = frozenset(feature.key for feature in preparation.inputs)
    numeric = frozenset(feature.key for feature in preparation.features if feature.levels is None)
    header_names = frozenset(key for key in keys if not key.isdecimal())  # a number is a column's position
    return Wanted(expected=header_names, only=keys, numeric=numeric, categorical=keys - numeric)


def inputs(
    table: Table,
    rows: Array,
    preparation: Preparation,
    dtype: type[np.floating] = np.float64,
    *,
    may_be_sparse: bool = False,
) -> Array:
    """Return the inputs of some rows, with the shape (rows, inputs). Raw ones are always float32.

    Raises:
        ColumnError: A column is missing or of another kind.
    """
    if preparation.is_raw:
        return raw_inputs(table, rows, preparation)
    entries = _entries(table, rows, preparation)
    width = len(preparation.terms)
    column_count = len(preparation.inputs)
    is_mostly_zero = width > _SPARSE_RATIO * column_count
    is_large = len(rows) * width > _SPARSE_CELLS
    if may_be_sparse and is_mostly_zero and is_large:
        positions = np.empty((len(rows), column_count), np.int32)
        values = np.empty((len(rows), column_count), dtype)
        for column, (position, value) in enumerate(entries):
            positions[:, column] = position
            values[:, column] = value
        return cast("Array", SparseRows(positions, values, width))
    x = np.zeros((len(rows), width), dtype)
    for position, value in entries:
        if isinstance(position, int):
            x[:, position] = value
        else:
            x[np.arange(len(rows)), position] = value
    return x


def _entries(table: Table, rows: Array, preparation: Preparation) -> Iterator[tuple[int | Array, Array]]:
    """Yield for each column the one input of each row that may differ from 0: its position and its value."""
    start = 0
    for feature in preparation.inputs:
        column = column_of(table, feature.key, "that the model needs")
        if feature.levels is not None:
            codes = _positions(as_category(column), feature)[rows]
            if len(feature.levels) == 2:
                yield start, (codes - feature.mean) / feature.scale
            else:  # the first level has no indicator, so its rows write a 0 to that of the second
                yield start + np.maximum(codes - 1, 0), codes > 0
            start += len(feature.levels) - 1
        elif column.kind in (Kind.NUMBER, Kind.EMPTY):
            standardised = (column.values[rows] - feature.mean) / feature.scale
            yield start, np.nan_to_num(standardised, copy=False)
            start += 1
        else:
            raise ColumnError(f"column {feature.key!r} has no numbers, unlike at the other sites; code it alike")


def _positions(column: Column, feature: Feature) -> Array:
    """Return each row's position among the model's levels."""
    levels = feature.levels or ()
    most_frequent = levels.index(feature.usual) if feature.usual in levels else 0
    lookup = level_lookup(column, levels, unknown=most_frequent, missing=most_frequent)
    return np.asarray(lookup[column.values])


def substitutions(table: Table, preparation: Preparation, *, fills: bool = True) -> Iterator[str]:
    """Describe the cells that `inputs` replaces: unknown levels, and with ``fills`` missing values."""
    for feature in preparation.inputs:
        column = table.columns[feature.key]
        filler = f"the mean, {feature.mean:.4g}" if feature.levels is None else repr(feature.usual)
        if fills and not preparation.is_raw and (missing := int(gaps(column).sum())):
            yield f"column {column.name!r}: {missing} of {table.rows} cells are missing, and count as {filler}"
        known = feature.levels
        if not known:
            continue
        unknown = [repr(level) for level in as_category(column).levels if key_among(level, known) not in known]
        if not unknown:
            continue
        if OTHER in known:
            replacement = "the category of rare values"
        elif preparation.is_raw:
            replacement = "a missing value instead"
        else:
            replacement = filler
        yield f"column {column.name!r}: the model does not know {shortened(unknown, 5)}, and uses {replacement}"


def examples(rows: Rows, preparation: Preparation, dtype: type[np.floating], *, may_be_sparse: bool = False) -> Split:
    """Return the examples of some rows; raise `ColumnError` if a label is not one of the model's.

    Only the built-in trainer takes sparse inputs.
    """
    design = preparation.design
    y = rows.outcome.values[rows.numbers]
    if design.outcome in (Outcome.VALUES, Outcome.NONE):
        y = (y - preparation.mean) / preparation.scale
    else:
        position_of = {name: position for position, name in enumerate(preparation.classes)}
        positions = [position_of.get(key_among(level, position_of), -1) for level in rows.outcome.levels]
        y = np.array(positions, dtype=np.int64)[y]
        rows.refuse(rows.label, y < 0, f"is not among the model's labels ({shortened(preparation.classes, 8)})")
    if design.time is not None:
        times = rows.table.columns[design.time].values[rows.numbers]
        y = survival_labels(times, has_event=y == 1)
    x = inputs(rows.table, rows.numbers, preparation, dtype, may_be_sparse=may_be_sparse)
    return Split(x=x, y=y, names=tuple(term.name for term in preparation.terms), patients=rows.patients)


def continued(stored: Preparation, surveyed: Preparation) -> Preparation:
    """Return the preparation of a warm start: the ``stored`` model's encoding, with this job's settings.

    Raises:
        ArchitectureError: The model does not fit the tables that were ``surveyed``.
    """
    if stored.is_raw != surveyed.is_raw:
        raise ArchitectureError(
            "model.initFrom: only one of its model and the job's has trees; use the same model.name"
        )
    model_keys = {term.feature.key for term in stored.terms}
    only_in_tables = {term.feature.key for term in surveyed.terms} - model_keys
    only_in_model = model_keys - {feature.key for feature in surveyed.features}
    if differing := sorted(only_in_tables | only_in_model):
        problem = f"only one of its model and the tables has the columns {shortened(differing, 8)}"
        raise ArchitectureError(f"model.initFrom: {problem}; use the same data.parameters.ignore")
    if stored.design.outcome != surveyed.design.outcome or stored.classes != surveyed.classes:
        problem = f"its model has the classes {list(stored.classes)}, the tables {list(surveyed.classes)}"
        raise ArchitectureError(f"model.initFrom: {problem}; use the same model and data.parameters.classes")
    has_same_family = stored.has_fixed_dispersion == surveyed.has_fixed_dispersion  # as far as a checkpoint tells
    if not has_same_family:
        raise ArchitectureError("model.initFrom: its model is of another family; use the same model.name")
    return stored.model_copy(update={"design": surveyed.design, "class_weights": surveyed.class_weights})
