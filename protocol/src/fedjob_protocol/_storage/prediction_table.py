"""Predictions as CSV, which `fedjob predict` and `fedjob-client predict` both print."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import IO, Any, NamedTuple

from fedjob_protocol._storage.csv_output import write_rows
from fedjob_protocol.wire import printable


class PredictedColumns(NamedTuple):
    """The predictions of a model that is in a report, with ``None`` where a row has none."""

    columns: Mapping[str, Sequence[Any]]
    notes: list[str]

    def records(self) -> Iterator[dict[str, Any]]:
        """Yield the cells of each row by name."""
        for cells in zip(*self.columns.values(), strict=True):
            yield dict(zip(self.columns, cells, strict=True))

    def lines(self) -> Iterator[list[Any]]:
        """Yield a header, and a line for each row with its number from 1."""
        yield ["row", *self.columns]
        for number, record in enumerate(self.records(), 1):
            yield [number, *("" if cell is None else cell for cell in record.values())]


def prediction_table(
    found: Mapping[str, Any], names: Mapping[str, str], leading: Mapping[str, Sequence[Any]] | None = None
) -> Iterator[list[Any]]:
    """Yield a header, and a line for each output.

    Args:
        found: An answer of ``/predict``.
        names: The spelling to print for each class, by the normalised name that the answer has.
        leading: The columns that identify the inputs; by default their numbers from 1, and any ``ids``.
    """

    def spelt(value: object) -> object:
        return names.get(str(value), value) if isinstance(value, int | str) else value

    outputs = found["outputs"]
    probabilities = found.get("probabilities")
    labels = found.get("labels")
    identifiers: Mapping[str, Sequence[Any]] = leading or {"row": range(1, len(outputs) + 1)}
    columns = list(identifiers.items())
    if "ids" in found:
        columns.append(("id", found["ids"]))
    columns.append(("prediction", [spelt(output) for output in outputs]))
    if labels is not None:
        columns.append(("label", [spelt(label) for label in labels]))

    header = [title for title, _ in columns]
    if probabilities:
        classes = found.get("classes") or range(len(probabilities[0]))
        header += [f"probability_{spelt(name)}" for name in classes]
    yield header
    for position in range(len(outputs)):
        row = [cells[position] for _, cells in columns]
        if probabilities:
            row += [f"{probability:.6g}" for probability in probabilities[position]]
        yield row


def write_csv(rows: Iterable[Sequence[Any]], stream: IO[str]) -> None:
    """Write a table without control characters and formulas."""
    write_rows((map(_cell, row) for row in rows), stream)


def _cell(value: object) -> str | float:
    if isinstance(value, int | float):
        return value
    return printable(json.dumps(value) if isinstance(value, list | dict) else str(value))
