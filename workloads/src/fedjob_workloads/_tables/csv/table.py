"""The data set ``csv``: a table with one example per line.

All columns are numbers, except that labels may be names. The first line may name the columns. Labels that are whole
numbers are classes from 0, other numbers are values to predict, and names are looked up in ``classes``.

A fifth of the lines is held out, unless ``testPath`` names a second file. Unlike the data set ``table``, this one
neither encodes categories nor fills missing values.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np

from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.whole_groups import refuse_parted_patients
from fedjob_client.data.dataset import Source, Split, path_of
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import patients_of
from fedjob_protocol._tables.csv_columns import are_matched, places_of
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.config import DataConfig
from fedjob_protocol.declaration import built_in
from fedjob_workloads._tables.csv.parameters import CsvParameters
from fedjob_workloads._tables.reading.held_out import HELD_OUT, check_not_member, held_out_of_each, held_out_rows


@built_in("csv", CsvParameters, needs_path=True)
def csv_table(config: DataConfig, settings: CsvParameters, *_: int) -> Source:
    """Read a table of prepared numbers or pixels, without missing values. Nothing is standardised.

    The model takes its features in the order of the first client with a header. Other files are matched by name, for up
    to 2,000 features; a file with other names is refused unless its ``features`` list them. A checkpoint does not store
    the names, so list them in ``features`` if a job starts from a file.
    """
    paths = [path_of(config)]
    if settings.test_path is not None:
        paths.append(Path(settings.test_path))
    for path in paths:
        if not path.is_file():
            raise DataError(f"{path}: there is no such file")
    has_test_file = settings.test_path is not None

    @cache
    def read() -> list[Split]:
        """Return the examples of each file."""
        from fedjob_workloads._tables.csv.cells import read_examples  # noqa: PLC0415 - pyarrow, only after a fork

        offer = offer_of(config)
        check_not_member(settings.user, offer)
        splits = read_examples([*dict.fromkeys(paths)], settings, offer)
        if not has_test_file:
            return splits
        train = splits[0]
        test = splits[-1]
        if test is not train:
            refuse_parted_patients(train.patients, test.patients, str(settings.test_path), "testPath")
        return _matched(train, test)

    def part(*, is_held_out: bool) -> Split:
        if has_test_file:
            train, test = read()
            return test if is_held_out else train
        (table,) = read()
        if table.users is None:
            held_out = held_out_rows(len(table), HELD_OUT, table.patients, "data csv")
        else:
            held_out = held_out_of_each(table.users, HELD_OUT, table.patients)
        rows = np.flatnonzero(held_out == is_held_out)
        patients = patients_of(table.patients, rows)
        return replace(table, x=table.x[rows], y=table.y[rows], users=table.users_of(rows), patients=patients)

    return Source(
        train=lambda: part(is_held_out=False),
        test=lambda: part(is_held_out=True),
        count_classes=lambda: _count_classes(settings, read()),
        scale=settings.scale,
    )


def keys_of(names: Sequence[str] | None) -> tuple[str, ...]:
    """Return the keys of some names. Letter case counts only where it tells two apart."""
    keys = tuple(map(name_key, names or ()))
    return keys if len(set(keys)) == len(keys) else tuple(names or ())


def arranged(split: Split, wanted: Sequence[str]) -> Split:
    """Return examples with their features in the wanted order, if they have just these names."""
    names = split.names or ()
    places = places_of(wanted, keys_of(names)) if len(wanted) == len(names) else None
    if places is None or places == sorted(places):
        return split
    return replace(split, x=split.x.take(places, axis=1), names=tuple(names[place] for place in places))


def _matched(train: Split, test: Split) -> list[Split]:
    """Give the held-out examples the order and the names of the training examples."""
    names = keys_of(train.names)
    if train.x.shape[1] == test.x.shape[1] and not are_matched(names, keys_of(test.names)):
        raise DataError("data.parameters.testPath: its columns have other names than those of path; name them alike")
    if train.x.shape[1] == test.x.shape[1]:
        test = replace(arranged(test, names), names=train.names)
    return [train, test]


def _count_classes(settings: CsvParameters, tables: list[Split]) -> int | None:
    if isinstance(settings.classes, int):
        return settings.classes
    if isinstance(settings.classes, tuple):
        return len(settings.classes)
    are_labels_values = any(table.y.dtype != np.int64 for table in tables)
    return None if are_labels_values else max(2, 1 + max(int(table.y.max()) for table in tables))
