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

from fedjob_client._datasets.media.images import ImagesParameters
from fedjob_client._datasets.media.picture_folders import composed
from fedjob_client._datasets.media.records import LABEL_NAMES, Records
from fedjob_client.data.picture_files import SUFFIXES
from fedjob_client.errors import ColumnError, SettingsError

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
    """Return the keys of file, label and patient; raise `ClientError` if one is not known."""
    uses_group = settings.group is not None and settings.group_pattern is None
    group = records.key(settings.group, "group") if settings.group is not None and uses_group else None
    if settings.file is not None:
        file = records.key(settings.file, "file")
    elif len(candidates := _file_columns(records)) == 1:
        file = candidates[0]
    else:
        raise records.lacks("that alone has the paths of pictures", "name it in data.parameters.file")
    user = None if settings.user is None else records.key(settings.user, "user")
    split = records.split_key(is_optional=True)
    others = [key for key in records.keys if key not in (file, group, user, split)]
    if settings.label is not None:
        label = records.key(settings.label, "label")
    elif len(candidates := [key for key in others if key in LABEL_NAMES] or others) == 1 and records.has_names:
        label = candidates[0]
    else:
        raise records.lacks("that is plainly the label", "name it in data.parameters.label")
    if label in (file, group):
        raise SettingsError(f"data.parameters.label: column {label!r} is also the file or the group; name another")
    return file, label, group


def _file_columns(records: Records) -> list[str]:
    def has_paths(key: str) -> bool:
        cells = records.texts(key, 20)
        return 2 * sum(PurePosixPath(cell.strip()).suffix.lower() in SUFFIXES for cell in cells) > len(cells)

    by_content = list(filter(has_paths, records.keys))
    return [key for key in by_content or records.keys if key in FILE_NAMES] or by_content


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
        folders = [each for each in sorted(table.parent.glob("[!.]*/")) if has_some(each)]
        folders = [each for each in folders if each.name == table.stem] or folders
    if len(folders) != 1:
        problem = "names pictures that several folders have" if folders else "names no picture that exists"
        problem += "; write each path from the table's folder, or correct data.parameters.file"
        raise ColumnError(f"{table}: {problem}", f"its table {problem}")
    return folders[0], [finder.find(str(folders[0]), name) or name for name in names]


class _Finder:
    """Allows for the backslashes of Windows, letter case, Unicode forms and a missing suffix."""

    def __init__(self) -> None:
        self._entries = cache(_entries)

    def find(self, folder: str, name: str) -> str | None:
        if os.path.isfile(os.path.join(folder, name)):  # noqa: PTH113, PTH118 - Path takes longer than the call
            return name
        path = PurePosixPath()
        for step in PurePosixPath(name.replace("\\", "/")).parts:
            entries = [step] if step in ("/", "..") else self._entries(Path(folder, path)).get(_loose(step), [])
            entries = [each for each in entries if composed(each) == composed(step)] or entries
            if len(entries) != 1:
                return None
            path /= entries[0]
        return str(path) if os.path.isfile(Path(folder, path)) else None  # noqa: PTH113 - it never raises


def _loose(name: str) -> str:
    return composed(name).lower()


def _entries(folder: Path) -> dict[str, list[str]]:
    entries: dict[str, list[str]] = {}
    with suppress(OSError, ValueError):  # its pictures then count as unreadable
        for entry in folder.iterdir():
            entries.setdefault(_loose(entry.name), []).append(entry.name)
            if entry.suffix.lower() in SUFFIXES:
                entries.setdefault(_loose(entry.stem), []).append(entry.name)
    return entries
