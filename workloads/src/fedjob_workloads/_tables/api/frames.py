"""Write the data frames of `fedjob.fit` to temporary Parquet files, since each client reads its own table."""

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from fedjob._errors import DataError, UsageError
from fedjob._manifest.site_names import valid_name
from fedjob_workloads._tables.api.frame_converter import PlainFrame, is_frame, plain_frame

_BY_NAME: Final = '{"north": north, "south": south}'


def site_files(tables: Any, folder: Path) -> tuple[list[Any], list[str], list[PlainFrame]]:
    """Return a file for each site, the names that the user has given them, and the frames written to ``folder``."""
    if not isinstance(tables, Mapping):
        return _listed_files(tables), [], []
    site_names = _site_names(tables)
    files = []
    frames = []
    for site, table in zip(site_names, tables.values(), strict=True):
        if isinstance(table, str | os.PathLike):
            files.append(table)
            continue
        if sum(other is table for other in tables.values()) > 1:
            raise UsageError(f"site {site} has the same data frame as another, so its rows would count twice")
        file = folder / f"{site}.parquet"
        frames.append(_write(table, file, site))
        files.append(file)
    return files, site_names, frames


@contextmanager
def errors_about_frames(files: Sequence[Any], folder: Path) -> Iterator[None]:
    """Let a `DataError` name the site of a data frame, in place of its temporary file in ``folder``."""
    try:
        yield
    except DataError as error:
        message = error.message
        for file in files:
            if isinstance(file, Path) and file.parent == folder:
                any_path_to_it = rf"\S*{re.escape(str(Path(folder.name, file.name)))}"
                message = re.sub(any_path_to_it, f"the data frame of {file.stem}", message)
        if message == error.message:
            raise
        raise DataError(message) from None


def _listed_files(tables: Any) -> list[Any]:
    is_single = isinstance(tables, str) or hasattr(tables, "columns") or not isinstance(tables, Iterable)
    files = [tables] if is_single else list(tables)
    if not files or not all(isinstance(file, str | os.PathLike) for file in files):
        raise UsageError(f"tables must be files, or data frames by the names of their sites, as in {_BY_NAME}")
    return files


def _site_names(tables: Mapping[Any, Any]) -> list[str]:
    """Return the keys as names of client groups: ``"St. Mary"`` becomes ``st-mary``, and ``3`` becomes ``site-3``."""
    if not tables:
        raise UsageError(f"tables is empty; give the table of each site, as in {_BY_NAME}")
    keys_by_name: dict[str, Any] = {}
    for key in tables:
        name = valid_name(str(key))
        if name in keys_by_name:
            problem = f"the sites {keys_by_name[name]!r} and {key!r} would both be called {name}"
            raise UsageError(f"{problem}; use short names that differ in their Latin letters or digits")
        keys_by_name[name] = key
    return list(keys_by_name)


def _write(frame: Any, file: Path, site: str) -> PlainFrame:
    import pyarrow.parquet  # noqa: PLC0415 - it starts a thread, so only after a fork

    if not is_frame(frame):
        raise UsageError(f"site {site} has a {type(frame).__name__}; give a file, or a data frame of pandas or Polars")
    plain = plain_frame(frame, f"the data frame of {site}")
    try:
        pyarrow.parquet.write_table(plain.table, file)
    except (ValueError, NotImplementedError) as error:
        raise DataError(f"the data frame of {site} cannot be stored ({error}); leave that column out") from error
    return replace(plain, table=plain.table.schema.empty_table())  # the file has the rows
