"""Turn rows into examples, as a model's preparation says."""

from collections.abc import Iterator
from typing import Final, cast

import numpy as np

from fedjob_client._datasets.reading.keys import key_among
from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client._datasets.sparse import SparseRows
from fedjob_client._models.cox import survival_labels
from fedjob_client._tables.cells import as_category, column_of, gaps
from fedjob_client._tables.raw import raw_inputs
from fedjob_client._tables.site_table import Rows
from fedjob_client.data.dataset import Array, Split
from fedjob_client.errors import ArchitectureError, ColumnError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.preparation import OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import Kind, Outcome

_SPARSE_RATIO: Final = 4
"""Inputs for each column, from which a matrix of more than `_SPARSE_CELLS` is kept sparse."""
_SPARSE_CELLS: Final = 1 << 17


def needed(preparation: Preparation) -> list[Feature]:
    """Return the columns that give inputs."""
    return preparation.inputs


def wanted_by(preparation: Preparation) -> Wanted:
    """Return the settings that read the model's columns, and no others."""
    keys = frozenset(feature.key for feature in needed(preparation))
    numeric = frozenset(feature.key for feature in preparation.features if feature.levels is None)
    names = frozenset(key for key in keys if not key.isdecimal())
    return Wanted(expected=names, only=keys, numeric=numeric, categorical=keys - numeric)


def inputs(table: Table, rows: Array, preparation: Preparation) -> Array:
    """Return the inputs of some rows in float64, or for trees in float32.

    Raises:
        ColumnError: A column is missing or of another kind.
    """
    return _inputs(table, rows, preparation, np.float64)


def _inputs(
    table: Table, rows: Array, preparation: Preparation, dtype: type[np.floating], *, may_be_sparse: bool = False
) -> Array:
    if preparation.is_raw:
        return raw_inputs(table, rows, preparation)
    entries, width = _entries(table, rows, preparation), len(preparation.terms)
    if may_be_sparse and width > _SPARSE_RATIO * len(needed(preparation)) and len(rows) * width > _SPARSE_CELLS:
        positions, values = (np.empty((len(rows), len(needed(preparation))), kind) for kind in (np.int32, dtype))
        for at, entry in enumerate(entries):
            positions[:, at], values[:, at] = entry
        return cast("Array", SparseRows(positions, values, width))
    x = np.zeros((len(rows), width), dtype)
    for position, value in entries:
        x[slice(None) if isinstance(position, int) else np.arange(len(rows)), position] = value
    return x


def _entries(table: Table, rows: Array, preparation: Preparation) -> Iterator[tuple[int | Array, Array]]:
    """Yield for each column the one input of each row that may differ from 0: its position and its value."""
    at = 0
    for feature in needed(preparation):
        column = column_of(table, feature.key, "that the model needs")
        if feature.levels is not None:
            codes = _positions(as_category(column), feature)[rows]
            if len(feature.levels) == 2:
                yield at, (codes - feature.mean) / feature.scale
            else:
                yield at + np.maximum(codes - 1, 0), codes > 0
            at += len(feature.levels) - 1
        elif column.kind in (Kind.NUMBER, Kind.EMPTY):
            yield at, np.nan_to_num((column.values[rows] - feature.mean) / feature.scale, copy=False)
            at += 1
        else:
            raise ColumnError(f"column {feature.key!r} has no numbers, unlike at the other sites; code it alike")


def _positions(column: Column, feature: Feature) -> Array:
    """Return each row's position among the model's levels."""
    position = {level: number for number, level in enumerate(feature.levels or ())}
    usual = position.get(feature.usual or "", 0)
    unknown = position.get(OTHER, usual)
    return np.asarray(
        np.array([*(position.get(key_among(level, position), unknown) for level in column.levels), usual])[
            column.values
        ]
    )


def substitutions(table: Table, preparation: Preparation, *, fills: bool = True) -> Iterator[str]:
    """Say which cells `inputs` replaces."""
    for feature in needed(preparation):
        column = table.columns[feature.key]
        filler = f"the mean, {feature.mean:.4g}" if feature.levels is None else repr(feature.usual)
        if fills and not preparation.is_raw and (count := int(gaps(column).sum())):
            yield f"column {column.name!r}: {count} of {table.rows} cells are missing, and count as {filler}"
        if feature.levels and (
            new := [
                repr(key) for key in as_category(column).levels if key_among(key, feature.levels) not in feature.levels
            ]
        ):
            usual = "a gap instead" if preparation.is_raw else filler
            instead = "the category of rare values" if OTHER in feature.levels else usual
            yield f"column {column.name!r}: the model does not know {shortened(new, 5)}, and uses {instead}"


def examples(rows: Rows, preparation: Preparation, dtype: type[np.floating], *, may_be_sparse: bool = False) -> Split:
    """Return the examples of some rows; raise `ColumnError` if a label is not one of the model's.

    Only the built-in trainer takes sparse inputs.
    """
    design, y = preparation.design, rows.outcome.values[rows.numbers]
    if design.outcome in (Outcome.VALUES, Outcome.NONE):
        y = (y - preparation.mean) / preparation.scale
    else:
        position = {name: number for number, name in enumerate(preparation.classes)}
        y = np.array([position.get(key_among(level, position), -1) for level in rows.outcome.levels], dtype=np.int64)[y]
        rows.refuse(rows.label, y < 0, f"is not among the model's labels ({shortened(preparation.classes, 8)})")
    if design.time is not None:
        y = survival_labels(rows.table.columns[design.time].values[rows.numbers], y == 1)
    x = _inputs(rows.table, rows.numbers, preparation, dtype, may_be_sparse=may_be_sparse)
    return Split(x=x, y=y, names=tuple(term.name for term in preparation.terms), patients=rows.patients)


def continued(stored: Preparation | None, surveyed: Preparation | None) -> Preparation | None:
    """Return the inputs of the model that a job starts from, with this job's settings."""
    if stored is None or surveyed is None:
        return stored
    if stored.is_raw != surveyed.is_raw:
        raise ArchitectureError(
            "model.initFrom: only one of its model and the job's has trees; use the same model.name"
        )
    inputs, found = ({term.feature.key for term in each.terms} for each in (stored, surveyed))
    if other := sorted((found - inputs) | (inputs - {feature.key for feature in surveyed.features})):
        problem = f"only one of its model and the tables has the columns {shortened(other, 8)}"
        raise ArchitectureError(f"model.initFrom: {problem}; use the same data.parameters.ignore")
    if (stored.design.outcome, stored.classes) != (surveyed.design.outcome, surveyed.classes):
        problem = f"its model has the classes {list(stored.classes)}, the tables {list(surveyed.classes)}"
        raise ArchitectureError(f"model.initFrom: {problem}; use the same model and data.parameters.classes")
    if stored.has_fixed_dispersion != surveyed.has_fixed_dispersion:
        raise ArchitectureError("model.initFrom: its model is of another family; use the same model.name")
    return stored.model_copy(update={"design": surveyed.design, "class_weights": surveyed.class_weights})
