"""Notice that the files of a site's data set are absent or have changed, without reading them.

A site's agent uses a data set's *version* to update the description of its data that the federation has, and to retry a
job that was refused for its rows. A version follows the files' size, times and inode. Changes in an object store or
on a database server are not noticed.
"""

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from fedjob_client._datasets.database_urls import is_database_url
from fedjob_client._policy.policy import SiteData, SitePolicy, query_of
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._storage.object_urls import TEST_PATHS, is_object_url

MAX_WATCHED: Final = 1000
"""Files and subfolders of one folder whose changes are noticed. A folder of images may have millions."""


def paths_of(entry: SiteData) -> list[str]:
    """Return the paths or URLs of a data set's rows for training and for tests."""
    parameters = entry.model_extra or {}
    return [path for path in (entry.path, *map(parameters.get, TEST_PATHS)) if isinstance(path, str)]


def is_absent_path(path: str | None) -> bool:
    """Return whether a policy's path names a local file or folder that cannot be reached."""
    return path is not None and _is_local(path) and file_version(Path(path)) is None


def _is_local(path: str) -> bool:
    return not is_object_url(path) and not is_database_url(path)


def file_version(file: Path) -> tuple[int, ...] | None:
    """Return a value that changes with a file's content or permissions; ``None`` if it cannot be reached."""
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def data_version(policy: SitePolicy, name: str) -> str:
    """Return a digest that changes with the local files of a data set."""
    entry = policy.data.get(name, SiteData())
    versions: list[object] = []
    if query := query_of(entry):
        versions.append(query)
    for path in paths_of(entry):
        if _is_local(path):
            versions += map(file_version, islice(_contents(Path(path)), MAX_WATCHED))
            versions += _log_version(path) if query else ()
    return digest_of("files", versions)


def _log_version(database: str) -> tuple[int, ...]:
    """Return a value that changes with an SQLite file's write-ahead log, which alone has the newest commits.

    A mere reader creates an empty log, and as root it sets the log's owner. Neither counts as a change.
    """
    try:
        status = Path(f"{os.path.realpath(database)}-wal").stat()
    except OSError:
        return ()
    return (status.st_size, status.st_mtime_ns) if status.st_size else ()


def _contents(path: Path) -> Iterator[Path]:
    """Yield a path and all below it.

    The caller may stop early. So subfolders come before files: their times show a new file that is never reached.
    """
    yield path
    for parent, folders, files in os.walk(path):
        folders.sort()
        for name in (*folders, *sorted(files)):
            yield Path(parent, name)
