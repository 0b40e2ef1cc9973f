"""Turn rows into the inputs of trees: one for each column, in the file's units, with NaN for a gap."""

from collections.abc import Iterator
from typing import Final

import numpy as np

from fedjob_client._datasets.reading.keys import key_among
from fedjob_client._datasets.reading.table import Column, Table
from fedjob_client._tables.cells import as_category, column_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._tables.patients import (
    patients_of,
)
from fedjob_protocol._tables.preparation import OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import Kind

_LARGEST: Final = float(np.finfo(np.float32).max)
_BLOCK_CELLS: Final = 1 << 17
"""Inputs that are written at a time, so that they stay in the processor's cache."""


def raw_inputs(table: Table, rows: Array, preparation: Preparation) -> Array:
    """Return the inputs of some rows in float32; raise `ColumnError` if a column is missing or of another kind."""
    columns = list(_columns(table, preparation))
    x, step = np.empty((len(rows), len(columns)), np.float32), max(_BLOCK_CELLS // max(len(columns), 1), 1024)
    for begin in range(0, len(rows), step):
        block, part = x[begin : begin + step], rows[begin : begin + step]
        with np.errstate(over="ignore"):
            for at, (values, codes) in enumerate(columns):
                block[:, at] = values[part] if codes is None else codes[values[part]]
        block.clip(-_LARGEST, _LARGEST, out=block)
    return x


def raw_groups(table: Table, rows: Array, preparation: Preparation) -> Iterator[tuple[str, Array, Array | None]]:
    """Yield each input as trees tell its rows apart, with the key of its column and the patient of each value."""
    for feature, (values, codes) in zip(preparation.inputs, _columns(table, preparation), strict=True):
        inputs = values[rows] if codes is None else codes[values[rows]]
        is_filled = ~np.isnan(inputs)
        filled = inputs[is_filled] if codes is None else inputs[is_filled].astype(int)
        yield feature.key, filled, patients_of(table.patients, rows[is_filled])


def _columns(table: Table, preparation: Preparation) -> Iterator[tuple[Array, Array | None]]:
    """Yield the cells of each input; for a category, with the input that each of them stands for."""
    for feature in preparation.inputs:
        column = column_of(table, feature.key, "that the model needs")
        if feature.levels is not None:
            column = as_category(column)
            yield column.values, _codes(column, feature)
        elif column.kind in (Kind.NUMBER, Kind.EMPTY):
            yield column.values, None
        else:
            raise ColumnError(f"column {feature.key!r} has no numbers, unlike at the other sites; code it alike")


def _codes(column: Column, feature: Feature) -> Array:
    position = {level: float(number) for number, level in enumerate(feature.levels or ())}
    unknown = position.get(OTHER, np.nan)
    return np.array([*(position.get(key_among(level, position), unknown) for level in column.levels), np.nan])
