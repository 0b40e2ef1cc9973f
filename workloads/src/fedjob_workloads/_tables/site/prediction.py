"""Predict for new rows with a model that was trained on tables.

A model server's ``/predict`` and a site's own predictions call this. The rows arrive as a file or as JSON objects, with
the column names and units of the sites' files. The checkpoint's preparation says how to encode them, and how to turn
the model's outputs back into classes or values.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import numpy as np

from fedjob_client._training.surveyed import PredictionInputs, SurveyedTrainer
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array, Params
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Outcome
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table, table_of
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.preprocessing import inputs, substitutions, wanted_by

_BLOCK_CELLS: Final = 1 << 21
"""The most input values that are built at a time. A category with many levels makes the matrix very wide."""
_CELL_REMEDY: Final = "correct the cell, or leave it empty if the value is unknown"


def answer_for_rows(trainer: SurveyedTrainer, params: Params, asked: PredictionInputs) -> dict[str, Any]:
    """Return the fields of the answer to a request."""
    if asked.samples is not None:
        return predict_held_out(trainer, params, asked.samples)
    assert trainer.preparation is not None
    parameters = trainer.config.data.parameters
    rows = read_rows(asked.inputs, dict(asked.files), parameters, trainer.preparation, asked.id_column)
    return predict_rows(trainer, params, rows)


def read_rows(
    given: Any,
    files: Mapping[str, bytes],
    parameters: Mapping[str, Any],
    preparation: Preparation,
    id_column: str | None = None,
) -> Table:
    """Return the rows of one file, or of the ``given`` JSON objects. ``parameters`` are the job's ``data.parameters``.

    Raises:
        DataError: They cannot be read, or lack the column that identifies them.
    """
    return read_new_rows(given, files, parameters, wanted_by(preparation), id_column=id_column, preparation=preparation)


def read_new_rows(
    given: Any,
    files: Mapping[str, bytes],
    parameters: Mapping[str, Any],
    wanted: Wanted,
    *,
    id_column: str | None = None,
    preparation: Preparation | None = None,
) -> Table:
    """Do the same for any ``wanted`` columns. With a ``preparation``, a file without a header may lack the outcome."""
    # The job's rules in ``recode`` may name columns that new rows lack, such as the label. They then stay idle.
    wanted = replace(wanted, allows_idle_rules=True, cell_remedy=_CELL_REMEDY)
    if id_column is not None:
        id_key = name_key(id_column)
        wanted = replace(wanted, verbatim=id_key, groups=frozenset({id_key}))  # `Table.verbatim` then has the ids
    table = _read(given, files, parameters, preparation, wanted)
    if id_column is not None and table.verbatim is None:
        problem = f"has no column {id_column!r} to identify the rows"
        raise DataError(f"{table.source}: {problem}; name one of {shortened(table.keys, 20)}")
    return table


def _read(
    objects: Any,
    files: Mapping[str, bytes],
    parameters: Mapping[str, Any],
    preparation: Preparation | None,
    wanted: Wanted,
) -> Table:
    # Only these settings apply to new rows. The others, such as the delimiter, describe how a site saved its file.
    shared = {name: parameters[name] for name in ("missingValues", "columns", "recode") if name in parameters}
    if parameters.get("recodeInputs") is not None:
        shared["recode"] = parameters["recodeInputs"]
    settings = FileFormat.model_validate(shared)
    without_names = settings.model_copy(update={"columns": None})
    if not files:
        are_rows = isinstance(objects, list) and all(isinstance(row, dict) for row in objects)
        if not are_rows or not objects:
            example = preparation.terms[0].feature.key if preparation else min(wanted.expected, default="age")
            raise DataError(f'inputs: this model matches columns by name: send a file, or [{{"{example}": …}}]')
        return table_of(objects, without_names, wanted)
    if len(files) > 1:
        raise DataError(f"expected one file, got {len(files)}")
    ((file_name, content),) = files.items()
    table = read_table(content, without_names, wanted, name=file_name)
    if table.has_header:
        return table
    names = _names(settings, preparation, len(table.keys)) if preparation else settings.columns
    if names is None:
        return table
    return read_table(content, settings.model_copy(update={"columns": names}), wanted, name=file_name)


def _names(settings: FileFormat, preparation: Preparation, width: int) -> tuple[Any, ...] | None:
    """Return the names for a file without a header: those of the sites' files, with or without the outcome."""
    names = settings.columns
    outcome = {preparation.design.label, preparation.design.time}
    if names is None and preparation.width is not None:  # the sites' columns had no names, only positions
        names = tuple(map(str, range(preparation.width)))
    if names is None or len(names) == width:
        return names
    return tuple(name for name in names if name_key(name) not in outcome)


def predict_rows(trainer: SurveyedTrainer, params: Params, table: Table) -> dict[str, Any]:
    """Return the fields of the response for some rows, with notes on the cells that were replaced."""
    preparation = trainer.preparation
    assert preparation is not None
    takes_float32 = preparation.design.outcome is Outcome.CLASSES or preparation.is_raw  # raw: not standardised
    dtype = np.float32 if takes_float32 else np.float64
    block_count = 1 + table.rows * len(preparation.terms) // _BLOCK_CELLS
    blocks = []
    for rows in np.array_split(np.arange(table.rows), block_count):
        predicted = trainer.predict(params, inputs(table, rows, preparation).astype(dtype))
        blocks.append(np.asarray(predicted))
    notes = [*table.notes, *substitutions(table, preparation)]
    outputs = np.concatenate(blocks) if len(blocks) > 1 else blocks[0]
    response = _answer(outputs, preparation)
    if notes:
        response["notes"] = notes
    if table.verbatim:
        response["ids"] = table.verbatim
    return response


def predict_held_out(trainer: SurveyedTrainer, params: Params, count: int) -> dict[str, Any]:
    """Return the fields of the response for the first held-out rows, with their labels unless these are times."""
    preparation = trainer.preparation
    assert preparation is not None
    assert trainer.dataset is not None
    test = trainer.dataset.test
    response = _answer(np.asarray(trainer.predict(params, test.x[:count])), preparation)
    is_survival_model = bool(preparation.design.time)
    if not is_survival_model:
        response["labels"] = _answer(test.y[:count], preparation)["outputs"]
    return response


def _answer(outputs: Array, preparation: Preparation) -> dict[str, Any]:
    """Convert a trainer's outputs to the units or the classes of the sites' files."""
    if preparation.design.outcome is not Outcome.CLASSES:
        return answer_of(preparation.mean + preparation.scale * outputs, classes=())
    classes: list[Any] = list(preparation.classes)
    are_integers = all(name.removeprefix("-").isdecimal() for name in classes)
    if are_integers:
        classes = [int(name) for name in classes]
    return answer_of(outputs, classes) | {"classes": classes}


def answer_of(outputs: Array, classes: Sequence[Any]) -> dict[str, Any]:
    """Return the fields of a response, with classes by name if the outputs are their probabilities or positions."""
    if not np.isfinite(outputs).all():
        raise DataError("the model's outputs for these inputs are not finite numbers")
    are_probabilities = outputs.shape[1:] == (len(classes),)
    if classes and are_probabilities:
        likeliest = [classes[position] for position in outputs.argmax(axis=1)]
        return {"outputs": likeliest, "classes": classes, "probabilities": outputs.tolist()}
    are_positions = outputs.ndim == 1 and outputs.dtype.kind in "iu"
    if classes and are_positions:
        return {"outputs": [classes[position] for position in outputs], "classes": classes}
    return {"outputs": outputs.tolist()}
