"""Copy data and models from object stores to files, which is all that readers and trainers know.

A client passes each path of its job through `local_copy`. A URL such as ``s3://bucket/key`` is mirrored into a
temporary folder that lasts as long as the process; a later call downloads only the objects that have changed.
The result of a site's query on a database is copied there too.
"""

import hashlib
import logging
import re
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final
from uuid import uuid4

from fedjob_client._datasets.database_urls import RESULT_SUFFIX, untyped_twin
from fedjob_client._datasets.offer import OfferedData
from fedjob_client._datasets.scratch import Scratch
from fedjob_client.errors import DOWNLOAD_ORIGINS, DataError, StoreUnreachableError
from fedjob_protocol._registry.workloads import MissingWorkloadError, all_parts, part_of_tables
from fedjob_protocol._storage.object_errors import Failure, ObjectError
from fedjob_protocol._storage.object_store import Remote
from fedjob_protocol._storage.object_urls import TEST_PATHS, is_object_url
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.config import DataConfig

PARALLEL_FILES: Final = 8

_log = logging.getLogger(__name__)
_scratch = cache(Scratch)
_versions: dict[Path, object] = {}
"""Version of the object in each file."""
_lock = threading.Lock()


class WorkloadFiles:
    """The part ``files`` of a workload: what a client has to know of formats in order to copy and watch its data."""

    def companions(self, location: str) -> list[str]:  # noqa: ARG002 - workloads need it
        """Return the paths or URLs at which a further part of a file may be, by preference."""
        return []

    def export_query(self, database: str, query: str, file: Path, twin: Path) -> None:  # noqa: ARG002 - as above
        """Write the result of a query, and its `untyped_twin`; raise `DataError` or `StoreUnreachableError`."""
        raise DataError(f"the query cannot be run, since {MissingWorkloadError('tables')}")


def companions(location: str) -> list[str]:
    """Return `WorkloadFiles.companions` of all workloads."""
    return [other for part in all_parts("files", WorkloadFiles) for other in part.companions(location)]


def local_data(data: DataConfig) -> DataConfig:
    """Return the data with local copies in place of object URLs."""
    copy = _copy_pictures if data.name == IMAGES else local_copy
    parameters = dict(data.parameters)
    for key in TEST_PATHS:
        test_path = parameters.get(key)
        if isinstance(test_path, str):
            parameters[key] = copy(test_path)
    if isinstance(data, OfferedData) and data.path and data.query:
        result = local_table(data.path, data.query)
        return data.model_copy(update={"path": result, "query": None, "parameters": parameters})
    path = copy(data.path) if data.path else data.path
    return data.model_copy(update={"path": path, "parameters": parameters})


def local_table(location: str, query: str | None) -> str:
    """Return `local_copy`; with the query of a site's policy, the path of a file with its present result."""
    database = local_copy(location)
    if query is None:
        return database
    tables = part_of_tables("files", WorkloadFiles)
    name = hashlib.sha256(f"{location}\0{query}".encode()).hexdigest()
    try:
        with _lock:
            file = _scratch().path / f"{name}{RESULT_SUFFIX}"
            twin = untyped_twin(file)
            DOWNLOAD_ORIGINS.update({str(file): location, str(twin): location})
            fresh = file.with_suffix(".new")
            fresh_twin = file.with_suffix(".new-twin")
            tables.export_query(database, query, fresh, fresh_twin)
            fresh_twin.replace(twin)
            return str(fresh.replace(file))
    except (DataError, StoreUnreachableError) as error:
        raise type(error)(f"{location}: {error}") from None
    except OSError as error:
        remedy = "set TMPDIR to a folder with room for it"
        raise DataError(f"{location}: the result cannot be stored: {error.strerror or error}; {remedy}") from None


def local_copy(location: str, check_size: Callable[[int], None] | None = None) -> str:
    """Return a path as it is; for a URL, the path of a current copy of its object or folder.

    ``check_size`` gets the bytes in the store before any is copied.

    Raises:
        StoreUnreachableError: Another attempt may succeed.
        DataError: It is missing, denied or too large.
    """
    if not is_object_url(location):
        return location
    try:
        with _lock:
            copy = _mirror(Remote(location), check_size)
            _mirror_companion(location)
            return str(copy)
    except ObjectError as error:
        if error.failure is Failure.UNREACHABLE:
            raise StoreUnreachableError(str(error)) from None
        raise DataError(str(error)) from None
    except OSError as error:
        remedy = "set TMPDIR to a folder with room for it"
        raise DataError(f"{location}: cannot be copied: {error.strerror or error}; {remedy}") from None


def _copy_pictures(location: str) -> str:
    """Return `local_copy`. Only the log names an object in the folder: a patient may be in that name."""
    try:
        return local_copy(location)
    except (DataError, StoreUnreachableError) as error:
        if not _names_an_object(str(error), location):
            raise
        _log.warning("%s", error)
        raise type(error)(f"{location}: an object in it cannot be copied; the site's log has the cause") from None


def _names_an_object(message: str, folder_url: str) -> bool:
    """Return whether a message names something in a folder, as ``s3://bucket/scans/a.png`` or ``'scans/a.png'``."""
    _, _, bucket_and_key = folder_url.partition("://")
    _, _, key = bucket_and_key.partition("/")
    folder = key.rstrip("/")
    prefix = f"{folder}/" if folder else ""
    as_url = rf"{re.escape(folder_url.rstrip('/'))}/[^\s:]"
    as_quoted_key = rf"['\"]{re.escape(prefix)}[^'\"]"
    return re.search(f"{as_url}|{as_quoted_key}", message) is not None


def copy_folder_of(file: Path) -> None:
    """If a file is the copy of an object, also copy the objects beside and below it."""
    for bucket, url in tuple(DOWNLOAD_ORIGINS.items()):
        if file.is_relative_to(bucket):
            _copy_pictures("/".join([url, *file.parent.relative_to(bucket).parts, ""]))


def _mirror_companion(location: str) -> None:
    """Copy the first of a file's `companions` that exists. If none does, the reader says what it lacks."""
    for url in companions(location):
        try:
            _mirror(Remote(url))
        except ObjectError as error:
            if error.failure is Failure.UNREACHABLE:
                raise
        else:
            return


def _mirror(remote: Remote, check_size: Callable[[int], None] | None = None) -> Path:
    """Make the local copy equal to the store's objects, and return its path.

    It downloads only what has changed, since one process may load the same data for many clients or jobs.
    """
    listed = remote.files()
    if check_size is not None:
        check_size(sum(item["size"] for item in listed))
    bucket = _scratch().path / remote.scheme / remote.bucket
    DOWNLOAD_ORIGINS[str(bucket)] = f"{remote.scheme}://{remote.bucket}"
    root = bucket / remote.key
    files = {bucket / item["path"]: item for item in listed}
    if any(".." in file.parts or not file.is_relative_to(root) for file in files):
        raise DataError(f"{remote.url}: the name of an object leads out of the folder; rename it")
    for gone in [file for file in _versions if file not in files and file.is_relative_to(root)]:
        gone.unlink(missing_ok=True)
        with suppress(OSError):  # an empty folder would look like a class of pictures, or block a file of its name
            for folder in gone.relative_to(bucket).parents:
                (bucket / folder).rmdir()
        del _versions[gone]
    changed = {file: item for file, item in files.items() if _versions.get(file) != item or not file.exists()}
    with ThreadPoolExecutor(PARALLEL_FILES) as pool:
        for file in pool.map(partial(_download, remote), changed, [item["path"] for item in changed.values()]):
            _versions[file] = changed[file]
    return root


def _download(remote: Remote, file: Path, key: str) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    fresh = _scratch().path / uuid4().hex
    try:
        with fresh.open("wb") as stream:
            stream.writelines(remote.chunks(key))
        return fresh.replace(file)
    finally:
        fresh.unlink(missing_ok=True)
