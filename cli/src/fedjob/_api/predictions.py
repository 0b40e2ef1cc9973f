"""Convert the arguments and the result of `Run.predict`.

A DataFrame, an array or a list is written to a temporary JSON file, and so takes the same way as the input of the
command. The model's reply, the JSON of the route ``/predict``, becomes a record for each input.
"""

import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any

import numpy as np

from fedjob._api.records import Records
from fedjob._errors import UsageError
from fedjob._local.locations import Location, location
from fedjob._tables import table_commands
from fedjob_protocol._storage.prediction_table import PredictedColumns


@contextmanager
def input_file(inputs: Any, *, by_name: bool) -> Iterator[Location | None]:
    """Yield a file with the inputs, so that they pass the same checks as those of the command.

    Without ``by_name`` the model knows no names of columns, so those of a DataFrame count in their order.
    """
    if inputs is None or isinstance(inputs, str | os.PathLike):
        yield None if inputs is None else location(inputs)
        return
    is_series_or_frame = any(hasattr(inputs, name) for name in ("iloc", "to_parquet", "write_parquet"))
    as_rows = table_commands().frame_rows if by_name and is_series_or_frame else nullcontext
    with as_rows(inputs) as rows, tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        try:
            file = _write(rows, Path(scratch))
        except (TypeError, ValueError) as error:
            remedy = "use a file, a DataFrame, a list of mappings or an array"
            raise UsageError(f"inputs of type {type(inputs).__name__} cannot be used ({error}); {remedy}") from error
        yield file


def _write(inputs: Any, folder: Path) -> Path:
    """Write inputs as a JSON list. Tables are recognised by their methods, since pandas and Polars are optional."""
    if not len(inputs):
        raise ValueError("it is empty")
    if hasattr(inputs, "columns") and hasattr(inputs, "to_numpy"):
        inputs = inputs.to_numpy()
    file = folder / "inputs.json"
    file.write_text(json.dumps([inputs] if isinstance(inputs, Mapping) else inputs, default=_plain), encoding="utf-8")
    return file


def _plain(value: Any) -> Any:
    """Convert an array, a date or a decimal number, which JSON does not know."""
    if isinstance(value, np.float32 | np.float16):  # as in a data frame, 5.7 stays 5.7
        return float(str(value))
    for method in ("tolist", "isoformat", "__float__"):
        if hasattr(value, method):
            return getattr(value, method)()
    raise TypeError(f"it has a {type(value).__name__}")


def input_index(inputs: Any) -> Any:
    """Return the index of a pandas DataFrame, and ``None`` for other inputs."""
    return getattr(inputs, "index", None) if hasattr(inputs, "columns") else None


def column_records(predicted: PredictedColumns, inputs: Any) -> Records[dict[str, Any]]:
    """Return a record for each row that a report's model has predicted."""
    return Records(predicted.records(), details=predicted._asdict(), notes=predicted.notes, index=input_index(inputs))


def prediction_rows(reply: Mapping[str, Any], names: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Yield a record for each output of ``/predict``; ``names`` maps the model's classes to the sites' spelling."""
    probabilities = reply.get("probabilities")
    labels = reply.get("labels")
    classes: Any = ()
    if probabilities:
        classes = reply.get("classes") or range(len(probabilities[0]))
    spellings = _typed({str(name): str(name) for name in classes} | dict(names))

    def spelt(value: Any) -> Any:
        return spellings.get(str(value), value) if isinstance(value, int | str) else value

    columns = [f"p({spelt(name)})" for name in classes]
    for number, output in enumerate(reply["outputs"]):
        row = {}
        if "inputs" in reply:
            row["input"] = reply["inputs"][number]
        row["prediction"] = spelt(output)
        if labels is not None:
            row["label"] = spelt(labels[number])
        if probabilities:
            row.update(zip(columns, probabilities[number], strict=True))
        yield row


def _typed(names: dict[str, str]) -> Mapping[str, Any]:
    """Return classes as numbers or booleans if all of them are, so that they equal the column that pandas reads."""
    if all(re.fullmatch(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?", name) for name in names.values()):
        return {key: json.loads(name) for key, name in names.items()}
    if all(name.lower() in {"true", "false"} for name in names.values()):
        return {key: name.lower() == "true" for key, name in names.items()}
    return names
