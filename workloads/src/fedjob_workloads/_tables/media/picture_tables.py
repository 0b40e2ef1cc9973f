"""Find the images that a table names, for the data set ``images`` with a file such as ``labels.csv``.

`columns_of` chooses the columns of the file name, the label and the patient: from the parameters, or by their names and
content. `locate` then finds the files on disk, even if the table was written on another operating system.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Final

from fedjob_client.data.picture_files import SUFFIXES
from fedjob_client.errors import ColumnError, SettingsError
from fedjob_workloads._tables.media.data_sets import ImagesParameters
from fedjob_workloads._tables.media.picture_folders import composed
from fedjob_workloads._tables.media.records import LABEL_NAMES, Records

FILE_NAMES: Final = (
    "file",
    "file_name",
    "filename",
    "file_path",
    "filepath",
    "path",
    "image",
    "image_path",
    "image_id",
)
_SAMPLE: Final = 200


def columns_of(records: Records, settings: ImagesParameters) -> tuple[str, str, str | None]:
    """Return the normalised names of the columns of file, label and patient; raise `ClientError` if one is unclear."""
    group = None
    if settings.group is not None and settings.group_pattern is None:
        group = records.key(settings.group, "group")
    if settings.file is not None:
        file = records.key(settings.file, "file")
    elif len(candidates := _file_columns(records)) == 1:
        file = candidates[0]
    else:
        raise records.lacks("that alone has the paths of images", "name it in data.parameters.file")
    user = None if settings.user is None else records.key(settings.user, "user")
    split = records.split_key(is_optional=True)
    others = [key for key in records.keys if key not in (file, group, user, split)]
    label_candidates = [key for key in others if key in LABEL_NAMES] or others
    if settings.label is not None:
        label = records.key(settings.label, "label")
    elif len(label_candidates) == 1 and records.has_names:
        label = label_candidates[0]
    else:
        raise records.lacks("that is plainly the label", "name it in data.parameters.label")
    if label in (file, group):
        raise SettingsError(f"data.parameters.label: column {label!r} is also the file or the group; name another")
    return file, label, group


def _file_columns(records: Records) -> list[str]:
    """Return the columns that seem to name the images: by their content, and among several or none by their name."""

    def has_paths(key: str) -> bool:
        cells = records.texts(key, most=20)
        num_paths = sum(PurePosixPath(cell.strip()).suffix.lower() in SUFFIXES for cell in cells)
        return num_paths > len(cells) / 2

    by_content = list(filter(has_paths, records.keys))
    by_name = [key for key in by_content or records.keys if key in FILE_NAMES]
    return by_name or by_content


def locate(table: Path, names: Sequence[str]) -> tuple[Path, list[str]]:
    """Return the folder that the names start from, and each file's path as the file system spells it.

    That folder is the table's, or else one in it. It is the same for all rows, so that a missing picture is never
    replaced by its namesake in another folder.

    Raises:
        ColumnError: No folder, or more than one, has the pictures.
    """
    finder = _Finder()
    sample = names[:: len(names) // _SAMPLE + 1]

    def has_some(folder: Path) -> bool:
        return any(finder.find(str(folder), name) for name in sample)

    folders = [table.parent]
    if not has_some(table.parent):
        folders = [folder for folder in sorted(table.parent.glob("[!.]*/")) if has_some(folder)]
        named_like_table = [folder for folder in folders if folder.name == table.stem]  # train/ for train.csv
        folders = named_like_table or folders
    if len(folders) != 1:
        problem = "names images that several folders have" if folders else "names no image that exists"
        problem += "; write each path from the table's folder, or correct data.parameters.file"
        raise ColumnError(f"{table}: {problem}", f"its table {problem}")
    (root,) = folders
    return root, [finder.find(str(root), name) or name for name in names]


class _Finder:
    """Allows for the backslashes of Windows, letter case, Unicode forms and a missing suffix."""

    def __init__(self) -> None:
        self._entries = cache(_entries)

    def find(self, folder: str, name: str) -> str | None:
        if os.path.isfile(os.path.join(folder, name)):  # noqa: PTH113, PTH118 - Path takes longer than the call
            return name
        path = PurePosixPath()
        for part in PurePosixPath(name.replace("\\", "/")).parts:
            similar = [part] if part in ("/", "..") else self._entries(Path(folder, path)).get(_loose(part), [])
            exact = [entry for entry in similar if composed(entry) == composed(part)]
            entries = exact or similar
            if len(entries) != 1:
                return None
            path /= entries[0]
        return str(path) if os.path.isfile(Path(folder, path)) else None  # noqa: PTH113 - it never raises


def _loose(name: str) -> str:
    return composed(name).lower()


def _entries(folder: Path) -> dict[str, list[str]]:
    """Return a folder's entries by their `_loose` names; an image also by its name without the suffix."""
    entries: dict[str, list[str]] = {}
    with suppress(OSError, ValueError):  # its pictures then count as unreadable
        for entry in folder.iterdir():
            entries.setdefault(_loose(entry.name), []).append(entry.name)
            if entry.suffix.lower() in SUFFIXES:
                entries.setdefault(_loose(entry.stem), []).append(entry.name)
    return entries
