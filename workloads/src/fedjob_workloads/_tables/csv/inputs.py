"""Read a file with inputs for a model of numbers. Imports pyarrow, so import it only after a fork.

``fedjob predict`` runs this module as a program for models that know no columns. It writes the rows of the file that it
is given as JSON, or exits with code 1 and a line on standard error.
"""

import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.csv_columns import CsvColumns, hashed, only_in, places_of
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.csv.cells import matrix
from fedjob_workloads._tables.csv.table import keys_of
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import naming

_REMEDY: Final = "this model needs a number in each cell"
_IMAGE_SIGNATURES: Final = (b"\x89PNG", b"\xff\xd8")
"""The first bytes of PNG and JPEG files."""


def read_inputs(source: Path | bytes, model: CsvColumns, *, is_built_in: bool = False) -> tuple[Array, list[str]]:
    """Return the rows of a file in the order of a model's columns, and notes; raise `DataError`."""
    notes: list[str] = []
    grid = read_grid(source, FileFormat(), Wanted(expected=frozenset(model.names)), notes)
    all_places = range(len(grid.columns))
    names = [] if grid.names is None else [grid.name(place) for place in all_places]
    keys = list(map(name_key, names))
    places = places_of(model.names, keys) or places_of(model.names, names)
    if places is None:  # the names do not match, so take all columns but the label, in the file's order
        places = list(all_places)
        if keys and model.label:  # the model may know only a hash of its label's name
            places = [place for place in places if hashed(keys[place]) != hashed(model.label)]
        model_has_all_names = len(model.names) == model.count
        lacking = only_in(model.names, keys_of(names)) if names and model_has_all_names else ""
        if is_built_in and model.count > 0 and len(places) != model.count:
            remedy = f"it lacks {lacking}" if lacking else "remove the label and all other columns that are no features"
            raise DataError(f"has {len(places)} features, the model takes {model.count}; {remedy}")
        if lacking:
            raise DataError(f"lacks the model's {lacking}; name its columns as in the training")
    return matrix(grid, places, FileFormat(), notes, _REMEDY), list(dict.fromkeys(notes))


def read_form(files: Mapping[str, bytes], model: CsvColumns, *, is_built_in: bool) -> tuple[Array, list[str]]:
    """Return `read_inputs` of the one file of a request."""
    if len(files) != 1 or any(content.startswith(_IMAGE_SIGNATURES) for content in files.values()):
        raise DataError("expected one table, or images with their size, such as ?size=28x28 or --image-size 28x28")
    ((name, content),) = files.items()
    with naming(name):
        return read_inputs(content, model, is_built_in=is_built_in)


def main() -> None:
    """Run the program."""
    try:
        rows, _ = read_inputs(Path(sys.argv[1]), CsvColumns())
    except DataError as error:
        sys.exit(str(error))
    sys.stdout.write(json.dumps(rows.tolist()))


if __name__ == "__main__":
    main()
