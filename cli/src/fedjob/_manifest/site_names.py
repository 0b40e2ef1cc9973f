"""Name the sites of a drafted manifest after their files.

Each file of ``fedjob init`` becomes a client group, whose name may have only lower-case letters, digits and hyphens.
So ``Köln.csv`` becomes ``koln``, and ``2024.csv.gz`` becomes ``site-2024``.
"""

import re
import unicodedata
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from fedjob._local.locations import Location

MAX_STEM: Final = 34
"""The number of characters of a file's name that its group keeps. With a number, a name has at most 40."""
_COMPRESSED: Final = (".gz", ".bz2", ".xz", ".zst", ".zip")


def group_names(files: Sequence[Location]) -> list[str]:
    """Return a distinct name for each file. If all files have one name, their folders give the names."""
    paths = [_without_compression(Path(file)) for file in files]
    stems = {path.stem for path in paths}
    folders = {path.parent for path in paths}
    differ_only_by_folder = len(stems) == 1 and len(folders) > 1
    names: list[str] = []
    for path in paths:
        stem = valid_name(path.parent.name if differ_only_by_folder else path.stem)
        name = stem
        number = 1
        while name in names:
            number += 1
            name = f"{stem}-{number}"
        names.append(name)
    return names


def site_of(name: str, files: Sequence[Location]) -> str:
    """Return the group of the only file that has this name; otherwise return the name."""
    paths = dict(zip(group_names(files), map(Path, files), strict=True))
    matches = [group for group, path in paths.items() if name in (path.stem, path.name, str(path))]
    is_group_name = name in paths
    if len(matches) == 1 and not is_group_name:
        return matches[0]
    return name


def has_duplicates(files: Sequence[Location]) -> bool:
    """Return whether two paths or URLs name the same file."""
    distinct = {file if isinstance(file, str) else file.resolve() for file in files}
    return len(distinct) < len(files)


def _without_compression(path: Path) -> Path:
    if path.suffix.lower() in _COMPRESSED:
        path = path.with_suffix("")
    if path.suffix == ".gz":  # compressed twice, as in a.csv.gz.zip
        path = path.with_suffix("")
    return path


def valid_name(text: str) -> str:
    """Return a text as the name of a client group."""
    decomposed = unicodedata.normalize("NFKD", text.casefold())
    without_accents = "".join(char for char in decomposed if not unicodedata.combining(char))
    name = "-".join(re.findall("[a-z0-9]+", without_accents))
    if not name[:1].isalpha():
        name = f"site-{name}"
    return name[:MAX_STEM].rstrip("-")
