"""Files that a user names: paths on this machine, or URLs of objects."""

import os
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from fedjob._errors import EXIT_FAILED, StorageError, UsageError, file_errors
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
    if not parts[2] or text.endswith("/"):
        raise UsageError(f"{text} is a folder; add the name of the file")
    return text


def without_slash(path: str | os.PathLike[str]) -> str:
    """Return the URL of a folder of objects as `location` takes it; a path stays as it is."""
    text = os.fspath(path)
    return text.removesuffix("/") if url_parts(text) else text


def local_path(path: str | os.PathLike[str]) -> Path:
    """Return a path on this machine, with ``~`` expanded; raise `UsageError` for a URL."""
    text = os.fspath(path)
    if parts := url_parts(text):
        raise UsageError(f"{parts[0]}:// cannot be used here; give a path on this machine")
    if match := re.match(r"(s3a?|gc?s|az|abfss?|https?|s?ftp|file|hdfs):[/\\]", text):
        raise UsageError(
            f"{match[1]}:/ starts a URL that has lost a slash, as in a Path; give a URL as text, or a path"
        )
    return Path(os.path.expanduser(text))  # noqa: PTH111 - that of Path raises for a name such as ~draft.csv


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

    An existing file or object is replaced, unless there is an error to raise ``if_exists``.
    """
    try:
        if if_exists and exists(target):
            raise if_exists
        is_unknown = False
    except StorageError as error:
        # S3 denies a missing key to a role that may not list. Then the store checks during the upload.
        if not (is_unknown := error.reason == "AccessDenied"):
            raise
    if isinstance(target, Path):
        with file_errors(target):
            yield target
        return
    with (
        remote(target) as stored,
        file_errors(Path(tempfile.gettempdir())),
        tempfile.TemporaryDirectory(prefix="fedjob-") as scratch,
    ):
        yield (file := Path(scratch, "upload"))
        if not (if_exists and is_unknown):
            stored.upload(file)
        elif not stored.create(file):
            raise if_exists
