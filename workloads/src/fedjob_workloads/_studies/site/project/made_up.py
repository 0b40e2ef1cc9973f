"""Invent rows on which the columns of a ledger have only the relations that follow from their expressions.

On such rows, ``age <= 50`` and ``age > 50`` add up to 1, while ``age > 50`` and ``age > 50.5`` differ. They have the
declared levels, numbers at and between all stated thresholds, and missing values outside the project's ``complete``.
They depend on no site's data, so all sites get the same ones.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import date
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.parts import parsed
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.pooled.ledger import Column, Ledger, Part, product

_MIN_ROWS: Final = 3000
_ROWS_FOR_A_COLUMN: Final = 10
_REDRAWS: Final = 8
_SHARE_AT_THRESHOLDS: Final = 0.2
_SINCE: Final = " since"
"""The name under which the epochs are drawn. No column's key begins with a blank."""


def made_up_rows(declared: Declared, columns: Sequence[Column], ledger: Ledger, analysed: Column) -> FormulaRows:
    """Return rows for some columns. None is in an empty cell of the ledger, and about half are analysed or more."""
    random = np.random.RandomState(0)  # unlike the newer generators, it is the same in all versions of NumPy
    count = _MIN_ROWS + _ROWS_FOR_A_COLUMN * len(columns)
    drawn = _drawn(declared, product(*columns, *ledger.empty, analysed), ledger, count, random)
    table = dict(drawn)

    def redraw(parts: Iterable[Part], is_unwanted: Array) -> None:
        for key in sorted({key for part in parts for key in _keys(part)}):
            data = table[key].data.copy()
            data[is_unwanted] = random.choice(drawn[key].data, int(is_unwanted.sum()))
            table[key] = replace(table[key], data=data)

    # Merely dropping the unwanted rows would leave too few if there are many conditions.
    is_first_half = np.arange(count) < count // 2
    for _ in range(_REDRAWS):
        rows = _as_rows(table)
        for part in analysed:
            redraw([part], is_first_half & (rows.column((part,)) == 0))
        for cell in ledger.empty:
            redraw(cell, rows.column(cell) != 0)
    is_possible = ~_as_rows(table).matrix(ledger.empty).any(axis=1)
    return _as_rows({key: values.of(is_possible) for key, values in table.items()})


def _as_rows(table: dict[str, Values]) -> FormulaRows:
    return FormulaRows(dict(table), table[_SINCE].data)


def _keys(part: Part) -> Iterable[str]:
    return parsed(part.expression).columns if part.expression else [_SINCE]


def _drawn(
    declared: Declared, parts: Sequence[Part], ledger: Ledger, count: int, random: np.random.RandomState
) -> dict[str, Values]:
    """Draw each column that some parts read, independently of the others."""
    epochs = {ledger.epoch}
    points: dict[str, set[float]] = defaultdict(lambda: {0.0, 1.0, 10.0})
    for part in parts:
        if not part.expression:
            epochs.add(int(part.which))
            continue
        for key in _keys(part):
            points[key].update(_stated_numbers(parsed(part.expression)))
    # Columns that meet in an expression get the same range, so that either can be the larger one.
    for part in parts:
        keys = points.keys() & _keys(part)
        shared = {point for key in keys for point in points[key]}
        points.update(dict.fromkeys(keys, shared))

    table = {_SINCE: Values(random.choice(sorted(epochs), count).astype(float))}
    missing_share = 1 / (5 + len(points))
    for key in sorted(points):
        if levels := declared.levels.get(key):
            codes = random.choice(len(levels), count).astype(float)
            values = Values(codes, "Category", levels, is_worded=key in declared.with_letters)
        elif ledger.is_two_valued.get(key):
            values = Values(random.choice([0.0, 1.0], count))
        else:
            values = Values(_numbers(sorted(points[key]), count, random), "Date" if declared.is_date(key) else "Number")
        if key not in declared.complete:
            values.data[random.random_sample(count) < missing_share] = np.nan
        table[key] = values
    return table


def _numbers(points: Sequence[float], count: int, random: np.random.RandomState) -> Array:
    """Draw numbers at some points, and equally many between each two and beyond both ends."""
    edges = np.array([1.5 * points[0] - 1, *points, 1.5 * points[-1] + 1])
    intervals = random.choice(len(edges) - 1, count)
    between = edges[intervals] + np.diff(edges)[intervals] * random.random_sample(count)
    return np.where(random.random_sample(count) < _SHARE_AT_THRESHOLDS, edges[intervals], between)


def _stated_numbers(expression: Node) -> Iterator[float]:
    """Yield the numbers in an expression, and its dates as days since 1970."""
    for node in expression.walk():
        if node.kind == "Number":
            yield min(node.number, 1e15)
        elif node.is_call("-") and len(node.arguments) == 1:
            yield -min(node.arguments[0].number, 1e15)
        elif node.kind == "Text":
            with suppress(ValueError):
                yield (date.fromisoformat(node.name) - date(1970, 1, 1)).days
