"""List and check the pictures of a folder or a table. Only the site's log names a file."""

import logging
import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np
import pyarrow as pa

from fedjob_client.data._listing import Listing, keys_of
from fedjob_client.data._offer import Offer
from fedjob_client.data._picture_folders import composed, list_folder
from fedjob_client.data._picture_tables import FILE_NAMES, columns_of, locate
from fedjob_client.data._records import LABEL_NAMES, Records
from fedjob_client.data.dataset import Array
from fedjob_client.data.downloads import copy_folder_of
from fedjob_client.data.images import ImagesParameters
from fedjob_client.data.picture_files import TooManyPixelsError, UnreadablePictureError, check_picture, read_picture
from fedjob_client.data.reading.grid import Grid
from fedjob_client.data.reading.keys import name_key, value_key
from fedjob_client.data.reading.objects import text_of
from fedjob_client.data.reading.options import FileFormat, Wanted
from fedjob_client.data.reading.reader import interpreted, naming
from fedjob_client.errors import ColumnError, DataError, RefusedError, SettingsError

if TYPE_CHECKING:
    from PIL.Image import Image

_CHUNK: Final = 64
_WHITE_OF_12_BITS: Final = 16
_MAX_NAMED: Final = 1000
"""Unreadable files in the log."""
_IN_LOG: Final = "the site's log names it"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Pictures:
    folder: Path
    paths: Sequence[str]
    max_pixels: int

    def __call__(self, row: int) -> "Image":
        path = self.folder / self.paths[row]
        try:
            return read_picture(path, max_pixels=self.max_pixels)
        except DataError as error:
            _log.error("%s: %s", path, error)
            remedy = "leave the files as they are while a job runs"
            raise ColumnError(f"data: a picture that was readable {error}; {_IN_LOG}; {remedy}") from None


def list_pictures(
    path: Path, settings: ImagesParameters, offer: Offer | None, *, only_held_out: bool = False
) -> Listing:
    """List pictures without opening them, which `checked` does; raise `ClientError` if they cannot be used."""
    if offer and "groupPattern" in offer.chosen:  # it could search the names, or never end
        raise RefusedError("data: only the site's policy may set groupPattern; remove it from the job")
    if not path.exists():
        raise DataError(f"{path}: there is no such folder or file; correct data.path")
    if path.is_dir() and not any(path.glob("*.parquet") if settings.file is not None else ()):
        return _of_folder(path, settings, only_held_out=only_held_out)
    usual = [*FILE_NAMES, *LABEL_NAMES]
    records = Records(path, settings, offer, [settings.file, settings.label, settings.group, settings.user, *usual])
    file, label, group = columns_of(records, settings)
    notes = [] if settings.label is not None else [f"the label is column {label!r} (data.parameters.label)"]
    table, column = records.labelled(label, notes)
    table = replace(table, users=records.users(settings.user, [file, label, group]))
    names = [name.strip() for name in records.texts(file)]
    groups = _patients(path, names, settings) if group is None else records.groups(group)
    copy_folder_of(path)
    pictures = _Pictures(*locate(path.absolute(), names), settings.max_pixels)
    keys = keys_of(composed(name).replace("\\", "/") for name in names)
    return Listing(
        table=table,
        label=column,
        read=pictures,
        keys=keys,
        groups=keys if groups is None else groups,  # a picture that is listed twice stays on one side
        has_patients=groups is not None,
        is_usable=np.ones(table.rows, bool),
        files=tuple(f"{pictures.folder}/{name}" if name[:1] != "/" else name for name in pictures.paths if name),
    )


def _of_folder(path: Path, settings: ImagesParameters, *, only_held_out: bool) -> Listing:
    if settings.group is not None and settings.group_pattern is None:
        problem = "a folder has no column for data.parameters.group; find the patient in the paths with groupPattern"
        raise ColumnError(f"{path}: {problem}", problem)
    if settings.user is not None:
        problem = "a folder has no column for data.parameters.user; list the pictures in a table, or use groupPattern"
        raise ColumnError(f"{path}: {problem}", problem)
    named = range(settings.classes) if isinstance(settings.classes, int) else settings.classes or ()
    folder = list_folder(path, only_held_out=only_held_out, classes=frozenset(map(value_key, named)))
    paths, key = [file.path for file in folder.files], name_key("label" if settings.label is None else settings.label)
    cells = pa.array([text_of(file.label) for file in folder.files], pa.string())
    grid = Grid(names=[key], columns=[cells], header=0, line_of=lambda _: 0)
    rules = {name: rule.model_copy(update={"source": None}) for name, rule in settings.recode.items()}
    form = FileFormat(missing_values=(), recode=rules)  # a class may be called NA or missing
    wanted, groups = Wanted(categorical=frozenset([key]), allows_idle_rules=True), _patients(path, paths, settings)
    with naming(str(path)):
        table = interpreted(str(path), grid, form, wanted, folder.notes)
    pictures = _Pictures(path.absolute(), paths, settings.max_pixels)
    return Listing(
        table=table,
        label=table.columns[key],
        read=pictures,
        keys=keys_of(map(composed, paths)),
        groups=groups,
        has_patients=groups is not None,
        is_usable=np.ones(table.rows, bool),
        is_held_out=np.array([file.is_held_out for file in folder.files]) if folder.is_split else None,
    )


def _patients(source: Path, paths: Sequence[str], settings: ImagesParameters) -> Array | None:
    if settings.group_pattern is None:
        return None
    try:
        pattern = re.compile(composed(settings.group_pattern))
    except re.error as error:
        raise SettingsError(f"data.parameters.groupPattern: is no regular expression: {error.msg}") from None
    found = (pattern.search(composed(path).replace("\\", "/")) for path in paths)
    patients = [(match and match[min(pattern.groups, 1)]) or "" for match in found]
    if "" in patients:
        _log.warning("%s: groupPattern finds no patient in %r", source, paths[patients.index("")])
        problem = "data.parameters.groupPattern finds no patient in the path of a picture"
        problem += f"; {_IN_LOG}; correct the pattern, or rename the file"
        raise ColumnError(f"{source}: {problem}", problem)
    return keys_of(map(value_key, patients))


def checked(listing: Listing, rows: Array, threads: int) -> tuple[Array, tuple[str, ...]]:
    """Decode some pictures, so that none fails in a round. Return the rows that cannot be read, and notes.

    Raises:
        ClientError: A picture is too large, or Pillow is missing.
    """
    source, pictures = listing.table.source, listing.read
    assert isinstance(pictures, _Pictures)

    def check_some(start: int) -> list[str | int | None]:
        return [_check(source, pictures, row) for row in rows[start : start + _CHUNK]]

    with ThreadPoolExecutor(threads) as pool:  # an error cancels the chunks that have not begun
        found = [each for chunk in pool.map(check_some, range(0, len(rows), _CHUNK)) for each in chunk]
    unreadable = np.flatnonzero([isinstance(each, str) for each in found])
    for at in unreadable[:_MAX_NAMED]:
        _log.warning("%s is left out: it %s", text_of(pictures.folder / pictures.paths[rows[at]]), found[at])
    if len(unreadable) > _MAX_NAMED:
        _log.warning("%s: %d further files are left out", source, len(unreadable) - _MAX_NAMED)
    notes: tuple[str, ...] = ()
    if max((each for each in found if isinstance(each, int)), default=255) <= _WHITE_OF_12_BITS:
        notes += ("the pictures with 16 bits use at most 12 of them, so they are read as almost black; rescale them",)
    return rows[unreadable], notes


def _check(source: str, pictures: _Pictures, row: int) -> str | int | None:
    """Return why a picture cannot be read, or else the result of its check."""
    path = pictures.folder / pictures.paths[row]
    try:
        return check_picture(path, pictures.max_pixels)
    except UnreadablePictureError as error:
        return str(error)
    except TooManyPixelsError as error:
        _log.warning("%s %s", text_of(path), error)
        public = f"a picture has more than {pictures.max_pixels:,} pixels (data.parameters.maxPixels); {_IN_LOG}"
        raise ColumnError(f"{source}: a picture {error}; {_IN_LOG}", public) from None
