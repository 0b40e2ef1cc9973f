"""Predictions as CSV, which `fedjob predict` and `fedjob-client predict` both print."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import IO, Any

from fedjob_protocol._storage.csv_output import write_rows
from fedjob_protocol.wire import printable


def prediction_table(
    found: Mapping[str, Any], names: Mapping[str, str], leading: Mapping[str, Sequence[Any]] | None = None
) -> Iterator[list[Any]]:
    """Yield a header, and a line for each output.

    Args:
        found: An answer of ``/predict``.
        names: The spelling of the classes, by their keys.
        leading: The columns that identify the inputs; by default their numbers from 1, and any ``ids``.
    """

    def spelt(value: object) -> object:
        return names.get(str(value), value) if isinstance(value, int | str) else value

    outputs = found["outputs"]
    chances = found.get("probabilities")
    labels = found.get("labels")
    columns = [*(leading or {"row": range(1, len(outputs) + 1)}).items()]
    columns += [("id", found["ids"])] if "ids" in found else []
    columns += [("prediction", [*map(spelt, outputs)])]
    columns += [] if labels is None else [("label", [*map(spelt, labels)])]
    classes = (found.get("classes") or range(len(chances[0]))) if chances else ()
    yield [*(title for title, _ in columns), *(f"probability_{spelt(name)}" for name in classes)]
    for at in range(len(outputs)):
        row_cells = [cells[at] for _, cells in columns]
        row_chances = chances[at] if chances else ()
        yield [*row_cells, *(f"{chance:.6g}" for chance in row_chances)]


def write_csv(rows: Iterable[Sequence[Any]], stream: IO[str]) -> None:
    """Write a table without control characters and formulas."""
    write_rows((map(_cell, row) for row in rows), stream)


def _cell(value: object) -> str | float:
    if isinstance(value, int | float):
        return value
    return printable(json.dumps(value) if isinstance(value, list | dict) else str(value))
