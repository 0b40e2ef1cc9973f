"""Turn a file of the data set ``csv`` into arrays. Imports pyarrow, so import it only after a fork.

`CsvFile` finds the columns of label, features, user and patient (``group``) in a file's grid, and converts them to
numbers. Unlike a `Table`, it takes any number of columns and classes, and guesses no column's kind, which would be slow
for pixels.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._datasets.offer import Offer
from fedjob_client.data.dataset import Array, Heading, Split, class_labels
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.patients import counted_unit, patients_by_code, patients_of
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import key_among, name_key, spelling, value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.csv.parameters import CsvParameters
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.formats import read_grid
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.header import NUMERAL
from fedjob_workloads._tables.reading.held_out import training_rows
from fedjob_workloads._tables.reading.identifying import refuse_identifying
from fedjob_workloads._tables.reading.options import FileFormat, Wanted, format_among
from fedjob_workloads._tables.reading.reader import naming
from fedjob_workloads._tables.reading.roles import by_patient, is_repeated, means_person, patient_keys, place_of
from fedjob_workloads._tables.reading.singling_out import small_groups_error
from fedjob_workloads._tables.reading.user_ids import user_keys

_REMEDY: Final = "write categories as numbers and fill empty cells, or train with data.name: table, which does both"
_LABEL_REMEDY: Final = "give each line a label, and list the names in data.parameters.classes"
_BLOCK: Final = 32
"""Columns that are turned into rows at a time, which is faster than one by one."""


def read_examples(paths: Sequence[Path], settings: CsvParameters, offer: Offer | None) -> list[Split]:
    """Read the file of ``path``, and any of ``testPath``; raise `ClientError` unless they are tables of numbers."""
    files = []
    for path in paths:
        with naming(str(path)):
            files.append(CsvFile(path, settings, offer))
    if offer and offer.min_cell > 1 and settings.classes is not None:
        _refuse_rare_labels(files, settings, offer.min_cell)
    splits = []
    for path, file in zip(paths, files, strict=True):
        with naming(str(path)):
            splits.append(file.examples())
    return splits


class CsvFile:
    """The cells of a file, with the places of its columns. Errors lack the file's name."""

    def __init__(self, path: Path, settings: CsvParameters, offer: Offer | None) -> None:
        self._settings = settings
        self._offer = offer
        self._form = format_among(dict(settings))
        self._notes: list[str] = []
        wanted = _wanted(settings, offer)
        grid = self._read(path, wanted)
        group = None
        self._patients = None
        if wanted.group is not None:
            group = place_of(grid, wanted.group, "group", is_secret=offer is not None)
            self._patients = patient_keys(grid, group, self._form, self._notes)
            grid = by_patient(grid, self._patients)
        self.grid = grid
        self.label, self._features, self._user = _roles(grid, settings, group)
        if isinstance(settings.classes, tuple):
            wanted = replace(wanted, categorical=frozenset({grid.key(self.label)}))
        refuse_identifying(grid, [self.label, *self._features], self._form, wanted, ("label", "features"))
        self._x = matrix(grid, self._features, self._form, self._notes)

    def examples(self) -> Split:
        """Return all rows; raise `DataError` for a label that is no number, or no class."""
        grid = self.grid
        y = _targets(grid, self.label, self._settings, self._form, self._notes)
        has_names = grid.names is not None
        label = grid.name(self.label) if has_names else None
        return Split(
            x=self._x,
            y=y,
            image=self._settings.image,
            names=tuple(map(grid.name, self._features)) if has_names else None,
            heading=Heading(label=label, notes=tuple(dict.fromkeys(self._notes)), parted=self._parted_id()),
            users=None if self._user is None else user_keys(grid, self._user, self._form),
            patients=self._patients,
        )

    def _read(self, path: Path, wanted: Wanted) -> Grid:
        grid = read_grid(path, self._form, wanted, self._notes)
        # A label with a name implies a header, which the reader misses if the names are numbers.
        if grid.names is not None or not isinstance(self._settings.label, str) or self._form.header is not None:
            return grid
        if self._offer and "label" in self._offer.chosen:  # a job could test guesses at the cells of the first row
            raise RefusedError("data: the file seems to have no header; set header or label in the site's policy")
        self._notes.clear()
        return read_grid(path, self._form.model_copy(update={"header": grid.line_of(0)}), wanted, self._notes)

    def _parted_id(self) -> str | None:
        """Return the name of a column that clearly identifies people, whose rows may end on both sides of the split."""
        settings = self._settings
        holds_out_any_row = settings.group is None and settings.user is None and settings.test_path is None
        if not holds_out_any_row or settings.one_row_per_patient or self._offer:  # a site has a stricter rule
            return None
        grid = self.grid
        reader = Columns(grid, self._form, notes=[])
        for place in range(len(grid.columns)):
            codes = reader.patients(place) if place != self.label and means_person(grid, place) else None
            if codes is not None and is_repeated(codes):
                return grid.name(place)
        return None


def _wanted(settings: CsvParameters, offer: Offer | None) -> Wanted:
    """Return the reader's options for the columns that the parameters name, within a site's terms."""
    named = [name for name in (*(settings.features or ()), settings.label, settings.user) if isinstance(name, str)]
    may_have_unused_columns = settings.features is not None and settings.label is not None
    wanted = Wanted(expected=frozenset(map(name_key, named)), allows_short_rows=may_have_unused_columns)
    return wanted.within(offer).with_roles(settings.group)


def _roles(grid: Grid, settings: CsvParameters, group: int | None) -> tuple[int, list[int], int | None]:
    """Return the places of the label, the features and the user, given that of the patient."""
    names = [grid.name(place) for place in range(len(grid.columns))]
    if len(names) < 2:
        raise DataError("has 1 column, expected features and a label; set data.parameters.delimiter")
    label = _label(settings.label, names)
    user = None
    if settings.user is not None:
        (user,) = _places([settings.user], names, purpose=" for the user")
        if user == label or grid.key(user) in map(name_key, settings.features or ()):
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
    return label, features, user


def _refuse_rare_labels(files: Sequence[CsvFile], settings: CsvParameters, min_cell: int) -> None:
    """Refuse labels that few training patients have, before an error about ``classes`` could tell which they are."""
    grid = files[0].grid
    rows = np.arange(grid.rows) if settings.test_path else training_rows(grid.rows, grid.patients)
    keys, codes = _label_keys(files[0])
    counts = patients_by_code(codes[rows], patients_of(grid.patients, rows))
    # The last keys have no count if only held-out rows have them.
    common = {key for key, count in zip(keys, counts.tolist(), strict=False) if count >= min_cell}
    for file in files:
        keys, _ = _label_keys(file)
        if not common.issuperset(keys):
            raise small_groups_error([file.grid.key(file.label)], min_cell, counted_unit(file.grid.patients))


def _label_keys(file: CsvFile) -> tuple[list[str], Array]:
    """Return the different keys of a file's labels, and the position of each row among them."""
    spellings, spelling_of_row = distinct(file.grid.columns[file.label])
    keys, key_of_spelling = np.unique([value_key(text) for text in spellings.to_pylist()], return_inverse=True)
    return keys.tolist(), key_of_spelling[spelling_of_row]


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
    numbers = [exact.get(label, by_key.get(key_among(value_key(label), by_key), -1)) for label in labels]
    y = np.array(numbers, dtype=np.int64)[codes]
    unmatched = [label for label, number in zip(labels, numbers, strict=True) if number < 0]
    if unmatched:
        unknown = sorted({spelling(label)[:40] or "''" for label in unmatched})
        raise DataError(
            f"column {grid.name(place)} has labels {shortened(unknown, 5)}, which are not in classes, first in line "
            f"{grid.line_of(int(y.argmin()))}; correct them, or add them to data.parameters.classes"
        )
    return np.asarray(y)
