"""The data set ``csv``: a table with one example per line.

All columns are numbers, except that labels may be names. The first line may name the columns. Labels that are whole
numbers are classes from 0, other numbers are values to predict, and names are looked up in ``classes``.

Parameters: ``label`` (name or number of the label's column; default: the last one), ``features`` (names of the other
columns, in the order of the model's inputs; default: all, as in the file), ``classes`` (their number, or their names in
order; required for names, and if clients have files of their own), ``testPath`` (a file of held-out examples;
default: a fixed fifth of the lines), ``delimiter`` (","), ``scale`` (1; features are divided by it), ``image``
([height, width, channels] if a line is an image).
"""

import csv
import math
import warnings
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Annotated, Final, TypeAlias

import numpy as np
from pydantic import Field

from fedjob_client.data.dataset import MAX_CLASSES, Array, Source, Split, class_labels, path_of, random_generator
from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig
from fedjob_protocol.declaration import built_in, either
from fedjob_protocol.wire import Message

MAX_FILE_BYTES: Final = 4 << 30
MAX_LINE: Final = 1 << 20
"""Longest first line, in characters."""
HELD_OUT_PART: Final = 5
"""One of this many lines is held out."""
SPLIT_SEED: Final = 4180


Side: TypeAlias = Annotated[int, Field(ge=1, le=65_536)]
"""Height or width of an image in pixels, or its number of channels."""
Names: TypeAlias = Annotated[tuple[str, ...], Field(min_length=2, max_length=MAX_CLASSES)]
Column: TypeAlias = Annotated[
    Annotated[int, Field(ge=0, strict=True)] | str | None, either("the name of a column, or its number from 0,")
]
Classes: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=MAX_CLASSES, strict=True)] | Names | None,
    either(f"the number of classes, 2 to {MAX_CLASSES}, or the list of their names"),
]


class CsvParameters(Message):
    """``data.parameters`` of ``csv``."""

    label: Column = None
    """Name of the label's column, or its number from 0; absent: the last one."""
    features: Annotated[tuple[str, ...], Field(min_length=1, max_length=10_000)] | None = None
    """Names of the columns to learn from, in order; absent: all others."""
    classes: Classes = None
    """Number of classes, or their names in order."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    delimiter: Annotated[str, Field(min_length=1, max_length=1)] = ","
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features."""
    image: tuple[Side, Side, Side] | None = None
    """Height, width and channels, if each line is an image."""


@built_in("csv", CsvParameters, needs_path=True)
def csv_table(config: DataConfig, settings: CsvParameters, *_: int) -> Source:
    """Return the data set ``csv``."""
    paths = [path_of(config), *([Path(settings.test_path)] if settings.test_path is not None else [])]
    for path in paths:
        if not path.is_file():
            raise DataError(f"{path}: there is no such file")
    read = cache(lambda path: read_table(path, settings))

    def part(path: Path, *, is_held_out: bool) -> Split:
        table: Split = read(path)
        if len(paths) == 2:
            return table
        order = random_generator(SPLIT_SEED).permutation(len(table))
        count = len(table) // HELD_OUT_PART
        rows = np.sort(order[:count] if is_held_out else order[count:])
        return Split(x=table.x[rows], y=table.y[rows], image=table.image, names=table.names)

    return Source(
        train=lambda: part(paths[0], is_held_out=False),
        test=lambda: part(paths[-1], is_held_out=True),
        count_classes=lambda: _count_classes(settings, list(map(read, paths))),
        scale=settings.scale,
    )


def read_table(path: Path, settings: CsvParameters) -> Split:
    """Read a whole file; raise `DataError` if it is too large, empty or not a table of numbers."""
    try:
        size = path.stat().st_size
        if size > MAX_FILE_BYTES:
            raise DataError(f"{path}: has {size} bytes, the limit is {MAX_FILE_BYTES}; use npz")
        columns, has_header = _columns(path, settings)
        label = _label_column(path, settings, columns)
        skip = 1 if has_header else 0
        features = _features(path, settings, columns, label)
        try:
            x = _load(path, settings, skip, features, np.dtype(np.float64))
        except DataError:
            _check_cells(path, settings, skip, {number: columns[number] for number in features})
            raise
        y = _load(path, settings, skip, [label], np.dtype(np.str_))
    except (OSError, UnicodeDecodeError, csv.Error) as error:
        raise DataError(f"{path}: cannot be read: {error}") from error
    if len(x) == 0:
        raise DataError(f"{path}: has no example")
    names = tuple(columns[number] for number in features) if has_header else None
    if not np.isfinite(x).all():
        row, position = (int(number) for number in np.argwhere(~np.isfinite(x))[0])
        column = columns[features[position]]
        raise DataError(f"{path}: line {row + 1 + skip} has a value that is not finite in column {column}")
    image = settings.image
    if image is not None and math.prod(image) != len(features):
        raise DataError(f"{path}: a line has {len(features)} features, an image of {image} has {math.prod(image)}")
    return Split(x=x, y=_targets(y[:, 0], path, settings, columns[label]), image=image, names=names)


def _features(path: Path, settings: CsvParameters, columns: list[str], label: int) -> list[int]:
    """Return the numbers of the columns to learn from."""
    if settings.features is None:
        return [number for number in range(len(columns)) if number != label]
    if len(set(settings.features)) < len(settings.features):
        raise DataError("data.parameters.features: a column is named twice")
    known = {name: number for number, name in enumerate(columns) if number != label}
    if missing := next((name for name in settings.features if name not in known), None):
        raise DataError(f"{path}: has no column {missing!r} to learn from; it has {', '.join(known)[:200]}")
    return [known[name] for name in settings.features]


def _columns(path: Path, settings: CsvParameters) -> tuple[list[str], bool]:
    """Return the names of the columns, or else their numbers, and whether the first line has names.

    It has names if not all features in it are numbers.
    """
    with path.open(encoding="utf-8-sig", newline="") as file:
        line = file.readline(MAX_LINE)
    cells = next(csv.reader([line], delimiter=settings.delimiter), [])
    if len(cells) < 2:
        raise DataError(
            f"{path}: its first line has {len(cells)} columns, expected features and a label; "
            f"the delimiter is {settings.delimiter!r}"
        )
    names = [cell.strip() for cell in cells]
    last = settings.label if isinstance(settings.label, int) else len(names) - 1
    has_header = isinstance(settings.label, str) or any(
        not _is_number(cell) for number, cell in enumerate(names) if number != last
    )
    return names if has_header else [str(number) for number in range(len(names))], has_header


def _is_number(text: str) -> bool:
    try:
        float(text)
    except ValueError:
        return False
    return True


def _label_column(path: Path, settings: CsvParameters, columns: list[str]) -> int:
    label = settings.label
    if label is None:
        return len(columns) - 1
    if isinstance(label, int):
        if label >= len(columns):
            raise DataError(f"{path}: label is column {label}, but the columns are 0 to {len(columns) - 1}")
        return label
    if label in columns:
        return columns.index(label)
    raise DataError(f"{path}: has no column {label!r}; it has {', '.join(columns[:20])}")


def _load(path: Path, settings: CsvParameters, skip: int, columns: list[int], dtype: "np.dtype[np.generic]") -> Array:
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", UserWarning)  # about an empty file, which is refused later
            return np.loadtxt(
                path,
                dtype=dtype,
                comments=None,
                delimiter=settings.delimiter,
                skiprows=skip,
                usecols=columns,
                ndmin=2,
                encoding="utf-8-sig",
                quotechar='"',
            )
    except ValueError as error:
        raise DataError(
            f"{path}: cannot be read: {str(error).rstrip('.')} (lines count from the first example)"
        ) from error


def _check_cells(path: Path, settings: CsvParameters, skip: int, columns: dict[int, str]) -> None:
    """Raise `DataError` for the first feature that is not a number."""
    with path.open(encoding="utf-8-sig", newline="") as file:
        reader = csv.reader(file, delimiter=settings.delimiter)
        for cells in islice(reader, skip, None):
            for number, name in columns.items():
                if number < len(cells) and not _is_number(cells[number]):
                    raise DataError(
                        f"{path}: line {reader.line_num}: {cells[number][:40]!r} in column {name} is not a number; "
                        "write categories as numbers, such as one column of 0 and 1 for each, and fill empty cells"
                    )


def _targets(cells: Array, path: Path, settings: CsvParameters, column: str) -> Array:
    classes = settings.classes
    if isinstance(classes, tuple):
        indices = {name: number for number, name in enumerate(classes)}
        unknown = sorted({str(cell).strip() for cell in cells} - indices.keys())
        if unknown:
            raise DataError(f"{path}: has labels {', '.join(unknown[:5])}, which are not in classes")
        return np.array([indices[str(cell).strip()] for cell in cells], dtype=np.int64)
    try:
        values = cells.astype(np.float64)
    except ValueError:
        bad = next(str(cell) for cell in cells if not _is_number(str(cell)))
        raise DataError(
            f"{path}: the label {bad!r} in column {column} is not a number; list the names in data.parameters.classes"
        ) from None
    if not np.isfinite(values).all():
        raise DataError(f"{path}: has labels that are not finite")
    is_class = classes is not None or not any("." in str(cell) or "e" in str(cell).lower() for cell in cells)
    if not is_class:
        return values
    return class_labels(values, classes, f"{path}:")


def _count_classes(settings: CsvParameters, tables: list[Split]) -> int | None:
    if settings.classes is not None:
        return settings.classes if isinstance(settings.classes, int) else len(settings.classes)
    if any(table.y.dtype != np.int64 for table in tables):
        return None
    return max(2, 1 + max(int(table.y.max()) for table in tables))
