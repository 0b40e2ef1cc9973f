"""Parse and write the files that a user names: paths on this machine, or URLs of objects in a store such as S3."""

import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from fedjob._errors import EXIT_FAILED, StorageError, UsageError, file_errors
from fedjob_protocol._runtime.connection_strings import NO_DATABASE, is_connection_string
from fedjob_protocol._storage.object_urls import url_parts, url_problem

if TYPE_CHECKING:
    from fedjob_protocol._storage.object_store import Remote

Location: TypeAlias = Path | str
"""A path, or the text of an object's URL."""


def location(path: str | os.PathLike[str]) -> Location:
    """Return the URL of one object as text, and anything else as `local_path` does."""
    text = os.fspath(path)
    if (parts := url_parts(text)) is None:
        return local_path(path)
    if problem := url_problem(text):
        raise UsageError(problem)
    _scheme, _bucket, key = parts
    if not key or text.endswith("/"):
        raise UsageError(f"{text} is a folder; add the name of the file")
    return text


def data_location(path: str | os.PathLike[str]) -> Location:
    """Return the `location` of a site's data; raise `UsageError` for a connection to a database."""
    found = location(path)
    if isinstance(found, Path) and is_connection_string(os.fspath(found)):
        raise UsageError(f"a path looks like a connection with a password: {NO_DATABASE}")
    return found


def without_slash(path: str | os.PathLike[str]) -> str:
    """Remove the final slash of a folder's URL, which `location` would refuse; a path stays as it is."""
    text = os.fspath(path)
    return text.removesuffix("/") if url_parts(text) else text


def local_path(path: str | os.PathLike[str]) -> Path:
    """Return a path on this machine, with ``~`` expanded; raise `UsageError` for a URL."""
    text = os.fspath(path)
    if parts := url_parts(text):
        scheme, _bucket, _key = parts
        raise UsageError(f"{scheme}:// cannot be used here; give a path on this machine")
    if match := re.match(r"(s3a?|gc?s|az|abfss?|https?|s?ftp|file|hdfs):[/\\]", text):
        raise UsageError(
            f"{match[1]}:/ starts a URL that has lost a slash, as in a Path; give a URL as text, or a path"
        )
    return Path(os.path.expanduser(text))  # noqa: PTH111 - Path.expanduser raises for a name such as ~draft.csv


def absolute(path: str | os.PathLike[str] | None) -> Path | None:
    """Return a path that does not depend on the working folder."""
    return None if path is None else local_path(path).absolute()


@contextmanager
def remote(url: str, *, exit_code: int = EXIT_FAILED) -> Iterator["Remote"]:
    """Yield the object at a URL; its failures raise `StorageError`."""
    # Imported here, since every command's options need this module, and these load pydantic.
    from fedjob_protocol._storage.object_errors import Failure, ObjectError  # noqa: PLC0415
    from fedjob_protocol._storage.object_store import Remote  # noqa: PLC0415

    try:
        yield Remote(url)
    except ObjectError as error:
        code = EXIT_FAILED if error.failure is Failure.UNREACHABLE else exit_code
        failure = StorageError(str(error), reason=error.failure.value, exit_code=code)
        failure.remedy = "Check the URL, the store and its credentials, as the message says."
        raise failure from None


def exists(target: Location) -> bool:
    """Return whether there is such a file or object."""
    if isinstance(target, Path):
        return target.exists()
    with remote(target) as stored:
        return stored.head() is not None


@contextmanager
def written(target: Location, *, if_exists: UsageError | None = None) -> Iterator[Path]:
    """Yield the file to write. For a URL it is temporary, and uploaded if the block succeeds.

    If the target exists, the error ``if_exists`` is raised. Without one, the target is replaced.
    """
    is_existence_unknown = False
    try:
        if if_exists and exists(target):
            raise if_exists
    except StorageError as error:
        # S3 denies a missing key to a role that may not list. Then the store checks during the upload.
        if error.reason != "AccessDenied":
            raise
        is_existence_unknown = True
    if isinstance(target, Path):
        with file_errors(target):
            yield target
        return
    with (
        remote(target) as stored,
        file_errors(Path(tempfile.gettempdir())),
        tempfile.TemporaryDirectory(prefix="fedjob-") as scratch,
    ):
        file = Path(scratch, "upload")
        yield file
        if if_exists and is_existence_unknown:
            was_created = stored.create(file)
            if not was_created:
                raise if_exists
        else:
            stored.upload(file)
