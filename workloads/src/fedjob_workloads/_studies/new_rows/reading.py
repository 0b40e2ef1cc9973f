"""Read the columns that a stored `Equation` needs from a file or from JSON objects, and predict for these rows.

A few rows do not show whether a column has numbers or categories, so each is read as the sites have read it.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np

from fedjob_client.errors import DataError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._storage.prediction_table import PredictedColumns
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.prediction.calculation import predicted
from fedjob_workloads._studies.schemas.equation import Equation
from fedjob_workloads._studies.site.table import column_values
from fedjob_workloads._tables.formula.tree import SITE, FormulaError
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.prediction import read_new_rows


def read_inputs(equation: Equation, objects: Any, files: Mapping[str, bytes], id_column: str | None = None) -> Table:
    """Return the rows of one file, or else of JSON objects; raise `DataError`."""
    inputs = equation.inputs
    keys = _needed_keys(equation)
    dates = frozenset(key for key, known in inputs.items() if known.kind == "Date")
    numeric = frozenset(key for key, known in inputs.items() if known.kind == "Number" and not known.levels)
    wanted = Wanted(
        expected=frozenset(key for key in inputs if not key.isdecimal()),
        only=keys,
        numeric=numeric,
        categorical=keys - numeric - dates,
        dates=dates,
    )
    return read_new_rows(objects, files, equation.reading, wanted, id_column=id_column)


def predict_table(
    equation: Equation, table: Table, *, time: float | None = None, site: str | None = None
) -> PredictedColumns:
    """Return the predictions; raise `DataError`. ``site`` stands in for a column ``.site`` that the table lacks."""
    needed = _needed_keys(equation)
    inputs = {key: _values(equation, table, key) for key in sorted(needed & table.columns.keys())}
    if site is not None:
        inputs.setdefault(SITE, Values(np.zeros(table.rows), "Category", (value_key(site),)))
    if lacking := sorted(needed - inputs.keys()):
        problem = f"lacks the model's {shortened(lacking, 10)}, and has the columns {shortened(table.keys, 20)}"
        remedy = f"add a column {SITE} with the name of each row's site" if lacking == [SITE] else "add or rename some"
        raise DataError(f"{table.source}: {problem}; {remedy}")
    try:
        answer = predicted(equation, inputs, table.rows, time)
    except FormulaError as error:
        raise DataError(f"{table.source}: {error}") from None
    ids = {"id": table.verbatim} if table.verbatim else {}
    return PredictedColumns(columns={**ids, **answer.columns}, notes=[*answer.notes, *table.notes])


def _needed_keys(equation: Equation) -> frozenset[str]:
    sites = (SITE for variable in equation.variables if variable.expression == SITE)
    return frozenset({*equation.inputs, *sites})


def _values(equation: Equation, table: Table, key: str) -> Values:
    if key in equation.inputs and equation.inputs[key].kind == "Date":
        kind = table.columns[key].kind
        if kind is Kind.EMPTY:
            return Values(np.full(table.rows, np.nan), "Date")
        if kind is not Kind.DATE:
            raise DataError(f"{table.source}: column {key!r} has no dates, unlike the sites'; write them as 2024-01-31")
    return column_values(table, key, np.arange(table.rows))
