"""Turn a file of the data set ``csv`` into arrays. Imports pyarrow, so import it only after a fork.

`read_examples` reads the file's grid, finds the columns of label, features, user and patient, and converts them to
numbers. At a site with a policy, a `CsvGuard` checks each step before an error could reveal a rare value. ``group`` is
the column of the patient.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array, Heading, Split, class_labels
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import key_among, name_key, spelling, value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.csv.guard import CsvGuard
from fedjob_workloads._tables.csv.parameters import CsvParameters
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.header import NUMERAL
from fedjob_workloads._tables.reading.identifying import refuse_identifying
from fedjob_workloads._tables.reading.options import FileFormat, Wanted, format_among
from fedjob_workloads._tables.reading.roles import by_patient, is_repeated, means_person, patient_keys, place_of
from fedjob_workloads._tables.reading.user_ids import user_keys

_REMEDY: Final = "write categories as numbers and fill empty cells, or train with data.name: table, which does both"
_LABEL_REMEDY: Final = "give each line a label, and list the names in data.parameters.classes"
_BLOCK: Final = 32
"""Columns that are turned into rows at a time, which is faster than one by one."""


def read_examples(path: Path, settings: CsvParameters, guard: CsvGuard | None = None) -> Split:
    """Read a whole file; raise `DataError`, without the file's name, unless it is a table of numbers."""
    form = format_among(dict(settings))
    wanted = _wanted(settings, guard)
    grid, notes = _grid(path, settings, form, wanted, guard)
    group = None
    patients = None
    if wanted.group is not None:
        group = place_of(grid, wanted.group, "group", is_secret=guard is not None)
        patients = patient_keys(grid, group, form, notes)
        grid = by_patient(grid, patients)
    names = [grid.name(place) for place in range(len(grid.columns))]
    if len(names) < 2:
        raise DataError("has 1 column, expected features and a label; set data.parameters.delimiter")
    label = _label(settings.label, names)
    user = None
    is_user_a_feature = False
    if settings.user is not None:
        (user,) = _places([settings.user], names, purpose=" for the user")
        is_user_a_feature = name_key(names[user]) in map(name_key, settings.features or ())
    if user == label or is_user_a_feature:
        raise DataError("the column of data.parameters.user is also the label or a feature; name others for them")
    if group == label:
        raise DataError("the column of data.parameters.group is also the label; name another as the label")
    features = [place for place in range(len(names)) if place not in (label, user, group)]
    if not features:
        raise DataError("has only a label and a user, expected features too")
    if settings.features is not None:
        positions = _places(settings.features, [names[place] for place in features], " to learn from")
        features = [features[position] for position in positions]
    image = settings.image
    if image is not None and math.prod(image) != len(features):
        raise DataError(f"a line has {len(features)} features, an image of {image} has {math.prod(image)}")
    has_named_classes = isinstance(settings.classes, tuple)
    if has_named_classes:
        wanted = replace(wanted, categorical=frozenset({name_key(names[label])}))
    refuse_identifying(grid, [label, *features], form, wanted, ("label", "features"))
    x = matrix(grid, features, form, notes)
    if guard and settings.classes is not None:
        guard.check_classes(grid, label)
    y = _targets(grid, label, settings, form, notes)
    if guard:
        guard.check_examples(grid, features, label, x, y, has_classes=settings.classes is not None)
    has_names = grid.names is not None
    holds_out_any_row = has_names and group is None and user is None and settings.test_path is None
    parted = _repeated_id(grid, form, label) if holds_out_any_row and guard is None else None
    heading = Heading(label=names[label] if has_names else None, notes=tuple(dict.fromkeys(notes)), parted=parted)
    return Split(
        x=x,
        y=y,
        image=image,
        names=tuple(names[place] for place in features) if has_names else None,
        heading=heading,
        users=None if user is None else user_keys(grid, user, form),
        patients=patients,
    )


def _repeated_id(grid: Grid, form: FileFormat, label: int) -> str | None:
    """Return the name of a column that clearly identifies people, of whom some have several rows."""
    if form.one_row_per_patient:
        return None
    reader = Columns(grid, form, notes=[])
    for place in range(len(grid.columns)):
        codes = reader.patients(place) if place != label and means_person(grid, place) else None
        if codes is not None and is_repeated(codes):
            return grid.name(place)
    return None


def _wanted(settings: CsvParameters, guard: CsvGuard | None) -> Wanted:
    """Return the reader's options for the columns that the parameters name, within a site's terms."""
    named = list(settings.features or ())
    if isinstance(settings.label, str):
        named.append(settings.label)
    if settings.user is not None:
        named.append(settings.user)
    may_have_unused_columns = settings.features is not None and settings.label is not None
    wanted = Wanted(expected=frozenset(map(name_key, named)), allows_short_rows=may_have_unused_columns)
    wanted = wanted.within(guard.offer) if guard else wanted
    return wanted.with_roles(settings.group)


def _grid(
    path: Path, settings: CsvParameters, form: FileFormat, wanted: Wanted, guard: CsvGuard | None
) -> tuple[Grid, list[str]]:
    """Return the cells of a file, and the reader's guesses."""
    notes: list[str] = []
    grid = read_grid(path, form, wanted, notes)
    # A label with a name implies a header, which the reader misses if the names are numbers.
    if grid.names is None and isinstance(settings.label, str) and form.header is None:
        is_named_by_job = guard is not None and "label" in guard.offer.chosen
        if is_named_by_job:  # with such names, a job could test guesses at the cells of the first row
            raise RefusedError("data: the file seems to have no header; set header or label in the site's policy")
        notes.clear()
        grid = read_grid(path, form.model_copy(update={"header": grid.line_of(0)}), wanted, notes)
    return grid, notes


def matrix(grid: Grid, places: Sequence[int], form: FileFormat, notes: list[str], remedy: str = _REMEDY) -> Array:
    """Return some columns as rows of float64; raise `DataError` for a cell that is not a number."""
    columns = Columns(grid, form, notes, remedy)
    x = np.empty((grid.rows, len(places)))
    for start in range(0, len(places), _BLOCK):
        block = [columns.read(place, Kind.NUMBER).values for place in places[start : start + _BLOCK]]
        x[:, start : start + _BLOCK] = np.array(block).T
    is_missing = np.isnan(x)
    if is_missing.any():
        row, position = divmod(int(is_missing.argmax()), len(places))
        raise grid.refusal(row, places[position], f"is not a number; {remedy}")
    return x


def _label(label: int | str | None, names: list[str]) -> int:
    if isinstance(label, str):
        (place,) = _places([label], names, purpose="")
        return place
    if label is not None and label >= len(names):
        raise DataError(f"label is column {label}, but the columns are 0 to {len(names) - 1}")
    return len(names) - 1 if label is None else label


def _places(wanted: Sequence[str], names: list[str], purpose: str) -> list[int]:
    """Find columns by name. Letter case counts only where it tells two apart."""
    by_key: dict[str, list[int]] = {}
    for place, name in enumerate(names):
        by_key.setdefault(name_key(name), []).append(place)
    places = []
    for name in wanted:
        alike = by_key.get(name_key(name), [])
        matches = [place for place in alike if names[place] == spelling(name)] or alike
        if not matches:
            raise DataError(f"has no column {name!r}{purpose}; it has {shortened([at[:40] for at in names], 20)}")
        if len(matches) > 1:
            raise DataError(f"the header has the name {name!r} twice; rename one column")
        places += matches
    if len(set(places)) < len(places):
        raise DataError("data.parameters.features: a column is named twice")
    return places


def _targets(grid: Grid, place: int, settings: CsvParameters, form: FileFormat, notes: list[str]) -> Array:
    """Return the labels as classes or as values. Without ``classes``, "1" is taken for a class, but "1.0" is not."""
    classes = settings.classes
    if isinstance(classes, tuple):
        return _named_classes(grid, place, classes)
    values = matrix(grid, [place], form, notes, _LABEL_REMEDY)[:, 0]
    what = f"column {grid.name(place)}"
    if isinstance(classes, int):
        return class_labels(values, classes, what)
    has_fractions = (values % 1).any()
    if has_fractions:
        return values
    if classes == "Auto":
        return class_labels(values, None, what)
    spellings, _ = distinct(grid.columns[place])
    has_decimals = any(NUMERAL.fullmatch(text.strip()) and set(text) & set(".,eE") for text in spellings.to_pylist())
    return values if has_decimals else class_labels(values, None, what)


def _named_classes(grid: Grid, place: int, classes: tuple[Cell, ...]) -> Array:
    """Return each row's position in ``classes``: by the exact spelling, or else by the key."""
    texts, codes = distinct(grid.columns[place])
    exact = {name: number for number, name in enumerate(classes)}
    by_key: dict[str, int] = {}
    for number, key in enumerate(map(value_key, classes)):
        by_key[key] = -1 if key in by_key else number  # a key that two classes share names neither
    labels = [text.strip() for text in texts.to_pylist()]
    numbers = []
    for label in labels:
        number_by_key = by_key.get(key_among(value_key(label), by_key), -1)
        numbers.append(exact.get(label, number_by_key))
    y = np.array(numbers, dtype=np.int64)[codes]
    unmatched = [label for label, number in zip(labels, numbers, strict=True) if number < 0]
    if unmatched:
        unknown = sorted({spelling(label)[:40] or "''" for label in unmatched})
        raise DataError(
            f"column {grid.name(place)} has labels {shortened(unknown, 5)}, which are not in classes, first in line "
            f"{grid.line_of(int(y.argmin()))}; correct them, or add them to data.parameters.classes"
        )
    return np.asarray(y)
