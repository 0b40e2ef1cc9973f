"""List and check the images of a folder or a table: the entry of the data set ``images``.

`list_pictures` returns a `Listing` with each image's label and patient, without opening any. Before the training,
`checked` decodes a client's images once, so that a damaged file is left out, and fails no round. A file's name may
identify a patient, so only the site's log has it.

``offer.chosen`` has the parameters that the job has set. ``group`` is the column of the patient.
"""

import logging
import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
import pyarrow as pa

from fedjob_client._datasets.downloads import copy_folder_of
from fedjob_client._datasets.hashing import keys_of
from fedjob_client._datasets.offer import Offer
from fedjob_client.data._picture_losses import TOLERATED_SHARE, Conversion, Loss, described, usual_range
from fedjob_client.data.dataset import Array
from fedjob_client.data.picture_files import (
    TooManyPixelsError,
    UnreadablePictureError,
    _measure_conversion,
    read_picture,
)
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_workloads._tables.media.data_sets import ImagesParameters
from fedjob_workloads._tables.media.label_warnings import Fault
from fedjob_workloads._tables.media.listing import Listing
from fedjob_workloads._tables.media.picture_folders import composed, list_folder
from fedjob_workloads._tables.media.picture_tables import FILE_NAMES, columns_of, locate
from fedjob_workloads._tables.media.records import LABEL_NAMES, Records
from fedjob_workloads._tables.media.unused_columns import with_unused_columns
from fedjob_workloads._tables.reading.grid import Grid
from fedjob_workloads._tables.reading.objects import text_of
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import interpreted, naming
from fedjob_workloads._tables.reading.table import Table

if TYPE_CHECKING:
    from PIL.Image import Image

_CHUNK: Final = 64
_MAX_NAMED: Final = 1000
"""Unreadable files in the log."""
_IN_LOG: Final = "the site's log names it"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Pictures:
    """A function from a row to its image."""

    folder: Path
    paths: Sequence[str]
    max_pixels: int
    window: tuple[float, float] | None

    def __call__(self, row: int) -> "Image":
        path = self.folder / self.paths[row]
        try:
            return read_picture(path, max_pixels=self.max_pixels, window=self.window)
        except DataError as error:
            _log.error("%s: %s", path, error)
            remedy = "leave the files as they are while a job runs"
            raise ColumnError(f"data: an image that was readable {error}; {_IN_LOG}; {remedy}") from None


def list_pictures(
    path: Path, settings: ImagesParameters, offer: Offer | None, *, only_held_out: bool = False
) -> Listing:
    """List pictures without opening them, which `checked` does; raise `ClientError` if they cannot be used."""
    if offer and "groupPattern" in offer.chosen:  # a job's pattern could probe the files' names, or run for ever
        raise RefusedError("data: only the site's policy may set groupPattern; remove it from the job")
    if settings.window is not None and settings.window[0] >= settings.window[1]:
        raise SettingsError("data.parameters.window: expected the lowest and then the highest value, as in [0, 4095]")
    if not path.exists():
        raise DataError(f"{path}: there is no such folder or file; correct data.path")
    is_parquet_folder = settings.file is not None and path.is_dir() and any(path.glob("*.parquet"))
    if path.is_dir() and not is_parquet_folder:
        return _of_folder(path, settings, only_held_out=only_held_out)
    return _of_table(path, settings, offer, only_held_out=only_held_out)


def _of_table(path: Path, settings: ImagesParameters, offer: Offer | None, *, only_held_out: bool) -> Listing:
    roles = [settings.file, settings.label, settings.group, settings.user, settings.split]
    records = Records(path, settings, offer, [*roles, *FILE_NAMES, *LABEL_NAMES])
    file, label, group = columns_of(records, settings)
    notes = [] if settings.label is not None else [f"the label is column {label!r} (data.parameters.label)"]
    table, column = records.labelled(label, notes)
    table = replace(table, users=records.users(settings.user, [file, label, group]))
    split = records.split_key(is_optional=only_held_out)
    user = None if settings.user is None else name_key(settings.user)
    seeks_split = split is None and not only_held_out
    table = with_unused_columns(table, records, [file, label, group, user, split], seeks_split=seeks_split)
    names = [name.strip() for name in records.texts(file)]
    groups = _patients(path, names, settings) if group is None else records.groups(group)
    copy_folder_of(path)  # if the table comes from an object store, so do its images
    folder, paths = locate(path.absolute(), names)
    pictures = _Pictures(folder, paths, settings.max_pixels, settings.window)
    keys = keys_of(composed(name).replace("\\", "/") for name in names)
    listing = Listing(
        table=table,
        label=column,
        read=pictures,
        keys=keys,
        groups=keys if groups is None else groups,  # a picture that is listed twice stays on one side
        has_patients=groups is not None,
        is_usable=np.ones(table.rows, bool),
        files=tuple(name if name.startswith("/") else f"{folder}/{name}" for name in paths if name),
    )
    return listing.with_split(records.split(split, [file, label, group]))


def _of_folder(path: Path, settings: ImagesParameters, *, only_held_out: bool) -> Listing:
    if settings.group is not None and settings.group_pattern is None:
        problem = "a folder has no column for data.parameters.group; find the patient in the paths with groupPattern"
        raise ColumnError(f"{path}: {problem}", problem)
    if settings.user is not None:
        problem = "a folder has no column for data.parameters.user; list the images in a table, or use groupPattern"
        raise ColumnError(f"{path}: {problem}", problem)
    named = range(settings.classes) if isinstance(settings.classes, int) else settings.classes or ()
    folder = list_folder(path, only_held_out=only_held_out, classes=frozenset(map(value_key, named)))
    if settings.split is not None and settings.test_path is None and not folder.is_split:
        problem = "a folder has no column for data.parameters.split; put the classes into folders train and test"
        raise ColumnError(f"{path}: {problem}", problem)
    paths = [file.path for file in folder.files]
    # The folders' names become a table with one column, so that they are recoded and merged like any label.
    key = name_key("label" if settings.label is None else settings.label)
    cells = pa.array([text_of(file.label) for file in folder.files], pa.string())
    grid = Grid(names=[key], columns=[cells], header=0, line_of=lambda _: 0)
    rules = {name: rule.model_copy(update={"source": None}) for name, rule in settings.recode.items()}
    form = FileFormat(missing_values=(), recode=rules)  # a class may be called NA or missing
    wanted = Wanted(categorical=frozenset([key]), allows_idle_rules=True)
    groups = _patients(path, paths, settings)
    with naming(str(path)):
        table = interpreted(str(path), grid, form, wanted, folder.notes)
    pictures = _Pictures(path.absolute(), paths, settings.max_pixels, settings.window)
    return Listing(
        table=replace(table, warnings=(*table.warnings, *folder.warnings)),
        class_doubts=tuple(folder.class_doubts),
        label=table.columns[key],
        read=pictures,
        keys=keys_of(map(composed, paths)),
        groups=groups,
        has_patients=groups is not None,
        is_usable=np.ones(table.rows, bool),
        is_held_out=np.array([file.is_held_out for file in folder.files]) if folder.is_split else None,
    )


def _patients(source: Path, paths: Sequence[str], settings: ImagesParameters) -> Array | None:
    """Return a hash of the patient that ``groupPattern`` finds in each path."""
    if settings.group_pattern is None:
        return None
    try:
        pattern = re.compile(composed(settings.group_pattern))
    except re.error as error:
        raise SettingsError(f"data.parameters.groupPattern: is no regular expression: {error.msg}") from None
    matches = (pattern.search(composed(path).replace("\\", "/")) for path in paths)
    capture = 1 if pattern.groups else 0  # the first bracket, or else the whole match
    found = (match[capture] if match else None for match in matches)
    patients = [patient or "" for patient in found]
    if "" in patients:
        _log.warning("%s: groupPattern finds no patient in %r", source, paths[patients.index("")])
        problem = "data.parameters.groupPattern finds no patient in the path of an image"
        problem += f"; {_IN_LOG}; correct the pattern, or rename the file"
        raise ColumnError(f"{source}: {problem}", problem)
    return keys_of(map(value_key, patients))


@dataclass(frozen=True, slots=True, kw_only=True)
class Checked:
    """The result of decoding some pictures."""

    unreadable: Array
    """Their rows."""
    notes: Sequence[str]
    warnings: Sequence[str]

    def added_to(self, table: Table) -> Table:
        """Return a table with these notes and warnings."""
        return replace(table, notes=(*table.notes, *self.notes), warnings=(*table.warnings, *self.warnings))


def checked(listing: Listing, rows: Array, threads: int, *, is_member: bool) -> Checked:
    """Decode some pictures, so that none fails in a round, and measure what their conversion loses.

    Raises:
        ClientError: A picture is too large, or Pillow is missing.
    """
    source = listing.table.source
    pictures = listing.read
    assert isinstance(pictures, _Pictures)

    def check_some(start: int) -> list[str | Conversion]:
        return [_check(source, pictures, row) for row in rows[start : start + _CHUNK]]

    with ThreadPoolExecutor(threads) as pool:  # an error cancels the chunks that have not begun
        results = [result for chunk in pool.map(check_some, range(0, len(rows), _CHUNK)) for result in chunk]
    unreadable = np.flatnonzero([isinstance(result, str) for result in results])
    for at in unreadable[:_MAX_NAMED]:
        _log.warning("%s is left out: it %s", text_of(pictures.folder / pictures.paths[rows[at]]), results[at])
    if len(unreadable) > _MAX_NAMED:
        _log.warning("%s: %d further files are left out", source, len(unreadable) - _MAX_NAMED)
    conversions = [(row, result) for row, result in zip(rows, results, strict=True) if isinstance(result, Conversion)]
    _log_losses(source, pictures, {row: conversion for row, conversion in conversions if conversion.losses})
    notes, warnings = described([conversion for _, conversion in conversions], tells_range=not is_member)
    dark = sum(Loss.GREY_LEVELS in conversion.losses for _, conversion in conversions)
    if pictures.window is None and dark > TOLERATED_SHARE * len(rows):  # a window states which values matter
        warnings = [Fault(line) if line.startswith(Loss.GREY_LEVELS.value) else line for line in warnings]
    return Checked(unreadable=rows[unreadable], notes=notes, warnings=warnings)


def _log_losses(source: str, pictures: _Pictures, lossy: Mapping[int, Conversion]) -> None:
    if not lossy:
        return
    names = shortened([text_of(pictures.paths[row]) for row in lossy], 20)
    _log.info("%s: %d images lose content when they are converted: %s", source, len(lossy), names)
    if value_range := usual_range([*lossy.values()]):
        _log.info("%s: %s", source, value_range)


def _check(source: str, pictures: _Pictures, row: int) -> str | Conversion:
    """Return why a picture cannot be read, or else the result of its check."""
    path = pictures.folder / pictures.paths[row]
    try:
        return _measure_conversion(path, pictures.max_pixels, pictures.window)
    except UnreadablePictureError as error:
        return str(error)
    except TooManyPixelsError as error:
        _log.warning("%s %s", text_of(path), error)
        public = f"an image has more than {pictures.max_pixels:,} pixels (data.parameters.maxPixels); {_IN_LOG}"
        raise ColumnError(f"{source}: an image {error}; {_IN_LOG}", public) from None
