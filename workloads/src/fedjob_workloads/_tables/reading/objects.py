"""Turn Python values, from a workbook or from JSON, into columns of raw cells as the table reader expects them.

Such a column may mix numbers and texts, while an array of pyarrow has one type. `read_objects` builds a whole table
from the rows of a prediction request, such as ``[{"age": 61, "sex": "f"}]``.
"""

import math
import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Final

import pyarrow as pa

from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.reading.grid import Arrow, Grid
from fedjob_workloads._tables.reading.limits import MAX_SHEET_CELLS, check_limit
from fedjob_workloads._tables.reading.options import FileFormat

_WITH_COMMA: Final = re.compile(r"[0-9],[0-9]")


def text_of(value: object) -> str:
    """Return a value as a spreadsheet shows it."""
    if isinstance(value, float):
        return repr(float(value)).removesuffix(".0")
    if value is None:
        return ""
    return str(value).encode(errors="replace").decode()  # JSON can have lone surrogates, which pyarrow refuses


def cells_of(values: Sequence[object], settings: FileFormat) -> Arrow:
    """Return a column as numbers if it has nothing else, otherwise as texts."""
    non_floats = [value for value in values if not isinstance(value, float) and value not in (None, "")]
    if not non_floats:
        return pa.array([None if value == "" else value for value in values], pa.float64())
    has_commas = settings.decimal == "," or any(_WITH_COMMA.search(str(value)) for value in non_floats)
    # Beside texts such as 1,5, the point of a float would be taken for a separator of thousands.
    as_text = _without_mark if has_commas else text_of
    return pa.array([as_text(value) for value in values], pa.string())


def _without_mark(value: object) -> str:
    """Write 2.5 as 25e-1, which is read alike with either decimal mark."""
    if not isinstance(value, float) or not math.isfinite(value):
        return text_of(value)
    is_negative, digits, exponent = Decimal(text_of(value)).as_tuple()
    sign = "-" if is_negative else ""
    mantissa = sign + "".join(map(str, digits))
    return f"{mantissa}e{exponent}" if exponent else mantissa


def read_objects(rows: Sequence[Mapping[str, object]], settings: FileFormat) -> Grid:
    """Return the cells of objects by name, where an absent name is a missing value; raise `DataError`."""
    all_names = dict.fromkeys(name for row in rows for name in row)
    keys = {name: name_key(name) for name in all_names}  # "Age" and "age" have one key, and are one column
    names = {key: name for name, key in keys.items()}
    if not names:
        raise DataError("has no example; expected objects with a value for each column")
    check_limit(len(names) * len(rows), MAX_SHEET_CELLS, "cells", "send fewer rows")
    keyed = [{keys[name]: value for name, value in row.items()} for row in rows]
    for line, (row, by_key) in enumerate(zip(rows, keyed, strict=True), 1):
        if len(by_key) < len(row):
            raise DataError(f"line {line} names a column twice; letter case and blanks make no difference")
        if nested := [name for name, value in row.items() if isinstance(value, list | dict)]:
            raise DataError(f"line {line} has several values in column {nested[0][:40]!r}; expected a number or a text")
    columns = [cells_of([row.get(key) for row in keyed], settings) for key in names]
    return Grid(names=list(names.values()), columns=columns, header=0, line_of=lambda row: row + 1)
