"""Predict for raw rows with a model of tables."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

import numpy as np

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.options import FileFormat, Wanted
from fedjob_client._datasets.reading.reader import read_table, table_of
from fedjob_client._datasets.reading.table import Table
from fedjob_client._tables.preprocessing import inputs, substitutions, wanted_by
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array, Params
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Outcome

_BLOCK_CELLS: Final = 1 << 21
"""Inputs that are built at a time: a column with many values has as many indicators."""
_CELL_REMEDY: Final = "correct the cell, or leave it empty if the value is unknown"


def read_rows(
    given: Any,
    files: Mapping[str, bytes],
    parameters: Mapping[str, Any],
    preparation: Preparation,
    id_column: str | None = None,
) -> Table:
    """Return the rows of one file, or of a list of objects; ``parameters`` are those of the job's data.

    Raises:
        DataError: They cannot be read, or lack the column that identifies them.
    """
    wanted = replace(wanted_by(preparation), allows_idle_rules=True, cell_remedy=_CELL_REMEDY)
    if id_column is not None:
        wanted = replace(wanted, verbatim=name_key(id_column), groups=frozenset({name_key(id_column)}))
    table = _read(given, files, parameters, preparation, wanted)
    if id_column is not None and table.verbatim is None:
        problem = f"has no column {id_column!r} to identify the rows"
        raise DataError(f"{table.source}: {problem}; name one of {shortened(table.keys, 20)}")
    return table


def _read(
    given: Any, files: Mapping[str, bytes], parameters: Mapping[str, Any], preparation: Preparation, wanted: Wanted
) -> Table:
    # The other settings describe how a site saved its file, not this one.
    shared = {name: parameters[name] for name in ("missingValues", "columns", "recode") if name in parameters}
    if (rules := parameters.get("recodeInputs")) is not None:
        shared["recode"] = rules
    settings = FileFormat.model_validate(shared)
    unnamed = settings.model_copy(update={"columns": None})
    if not files:
        if not (isinstance(given, list) and given and all(isinstance(row, dict) for row in given)):
            example = preparation.terms[0].feature.key
            raise DataError(f'inputs: this model matches columns by name: send a file, or [{{"{example}": …}}]')
        return table_of(given, unnamed, wanted)
    if len(files) > 1:
        raise DataError(f"expected one file, got {len(files)}")
    ((name, content),) = files.items()
    table = read_table(content, unnamed, wanted, name=name)
    if table.has_header:
        return table
    names = _names(settings, preparation, len(table.keys))
    return (
        table
        if names is None
        else read_table(content, settings.model_copy(update={"columns": names}), wanted, name=name)
    )


def _names(settings: FileFormat, preparation: Preparation, width: int) -> tuple[Any, ...] | None:
    """Return the names for a file without a header: those of the sites' files, with or without the outcome."""
    names, outcome = settings.columns, {preparation.design.label, preparation.design.time}
    if names is None and preparation.width is not None:
        names = tuple(map(str, range(preparation.width)))
    if names is None or len(names) == width:
        return names
    return tuple(name for name in names if name_key(name) not in outcome)


def predict_rows(trainer: TableTrainer, params: Params, table: Table) -> dict[str, Any]:
    """Return the fields of the answer for some rows."""
    preparation = trainer.preparation
    assert preparation is not None
    dtype = np.float32 if preparation.design.outcome is Outcome.CLASSES or preparation.is_raw else np.float64
    blocks = np.array_split(np.arange(table.rows), 1 + table.rows * len(preparation.terms) // _BLOCK_CELLS)
    outputs = [np.asarray(trainer.predict(params, inputs(table, rows, preparation).astype(dtype))) for rows in blocks]
    notes = [*table.notes, *substitutions(table, preparation)]
    found = _answer(np.concatenate(outputs) if outputs[1:] else outputs[0], preparation)
    return found | ({"notes": notes} if notes else {}) | ({"ids": table.verbatim} if table.verbatim else {})


def predict_held_out(trainer: TableTrainer, params: Params, count: int) -> dict[str, Any]:
    """Return the fields of the answer for the first held-out rows, with their labels."""
    preparation, dataset = trainer.preparation, trainer.dataset
    assert preparation is not None
    assert dataset is not None
    x, y = dataset.test.x[:count], dataset.test.y[:count]
    found = _answer(np.asarray(trainer.predict(params, x)), preparation)
    return found if preparation.design.time else found | {"labels": _answer(y, preparation)["outputs"]}


def _answer(outputs: Array, preparation: Preparation) -> dict[str, Any]:
    if not np.isfinite(outputs).all():
        raise DataError("the model's outputs for these inputs are not finite numbers")
    if preparation.design.outcome is not Outcome.CLASSES:
        return {"outputs": (preparation.mean + preparation.scale * outputs).tolist()}
    classes: list[Any] = list(preparation.classes)
    classes = [*map(int, classes)] if all(name.removeprefix("-").isdecimal() for name in classes) else classes
    if outputs.shape[1:] == (len(classes),):
        best = outputs.argmax(axis=1)
        return {"outputs": [classes[at] for at in best], "classes": classes, "probabilities": outputs.tolist()}
    is_class = outputs.ndim == 1 and outputs.dtype.kind in "iu"
    return {"outputs": [classes[at] for at in outputs] if is_class else outputs.tolist(), "classes": classes}
