"""Fetch the model and the report of a complete job from the hub, and store them for the site's people.

The agent downloads each file in ranges, so it can resume, and verifies its digest. A *receipt* lists the stored files,
so one that a person has moved away is not fetched again. No result is ever overwritten. A job's notice has its state
and its files; ``target`` is the site's folder for that job's results.
"""

import asyncio
import filecmp
import hashlib
import json
import re
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

from fedjob_agent._hub.downloads import download_part
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._federation.jobs import MAX_REPORT_BYTES, FileInfo, JobFile, JobState
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._storage.durable import rename_over, sync_folder, write_durably
from fedjob_protocol._transfer.download import RangeDownload

Fetch: TypeAlias = Callable[[JobFile, RangeDownload], Awaitable[None]]
"""Runs the download of a file."""

RESULTS: Final = (JobFile.REPORT, JobFile.REPORT_JSON, JobFile.MODEL)
RECEIPT: Final = ".received"
"""File with the digest of each stored file, as it was sent."""
PAGE_HEAD: Final = (
    b'\xef\xbb\xbf<!doctype html><meta http-equiv="Content-Security-Policy" '
    b"content=\"default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'\">\n"
)
"""The page comes from another organisation. After this line it can neither run scripts nor load anything."""
_OTHER_HTTP_EQUIV: Final = re.compile(rb'http-equiv(?!="Content-Security-Policy")', re.IGNORECASE)
"""These attributes are disabled in the page, since no security policy stops a ``refresh`` from opening another page."""


def has_results(notice: JobNotice, target: Path) -> bool:
    """Return whether the model of a complete job, and all other results that the hub lists, have been stored."""
    # The hub lists its files only for a week. After that nothing seems to be lacking, so ask the receipt too.
    has_model = JobFile.MODEL in _receipt(target)
    return notice.state is JobState.COMPLETE and has_model and not _lacking(notice, target)


def received_model(target: Path) -> str | None:
    """Return the digest of the model that has been stored in a folder."""
    return _receipt(target).get(JobFile.MODEL)


def has_any_result(target: Path) -> bool:
    """Return whether a folder has a result, or has had one."""
    return any((target / name).exists() for name in (RECEIPT, *RESULTS))


async def fetch_results(notice: JobNotice, target: Path, fetch: Fetch, max_model_bytes: int) -> bool:
    """Store the files that the site lacks, and return `has_results`. After an error, the next call continues.

    Raises:
        RefusedError: A file is too large, is not the one that the hub has listed, or would replace another.
        OSError: It cannot be stored.
    """
    for name, file in _lacking(notice, target).items():
        max_bytes = max_model_bytes if name is JobFile.MODEL else MAX_REPORT_BYTES
        if file.size > max_bytes:
            remedy = "raise limits.maxModelBytes" if name is JobFile.MODEL else "ask the coordinator for it"
            raise RefusedError(f"{name} has {file.size} bytes, more than {max_bytes}; {remedy}")
        await asyncio.to_thread(target.mkdir, parents=True, exist_ok=True)
        part = target / f".{name}.part"
        await download_part(file, part, partial(fetch, name))
        await asyncio.to_thread(_finish_download, part, name, file.digest)
    return has_results(notice, target)


def check_received(model: Path) -> None:
    """Raise `DataError` if a site's model is no longer the one that it has received."""
    received = _receipt(model.parent).get(JobFile.MODEL)
    try:
        if received is not None and (actual := _digest(model)) != received:
            raise DataError(f"{model} is damaged: it has {actual}, not {received}; ask the coordinator for a copy")
    except OSError as error:
        raise DataError(f"{model} cannot be read: {error.strerror or error}") from error


def _digest(file: Path) -> str:
    """Return a file's digest. The protocol's function for this would load NumPy into the agent."""
    with file.open("rb") as stream:
        return f"sha256:{hashlib.file_digest(stream, 'sha256').hexdigest()}"


def _lacking(notice: JobNotice, target: Path) -> dict[JobFile, FileInfo]:
    """Return the results of a complete job that the hub lists, and the receipt does not."""
    listed = {file.name: file for file in notice.files if notice.state is JobState.COMPLETE}
    stored = _receipt(target)
    return {name: listed[name] for name in RESULTS if name in listed and name not in stored}


def _receipt(target: Path) -> dict[str, str]:
    try:
        return dict(json.loads((target / RECEIPT).read_bytes()))
    except (OSError, TypeError, ValueError):
        return {}


def _finish_download(part: Path, name: JobFile, digest: str) -> None:
    """Verify a whole download, give it its final name, and add it to the receipt."""
    actual = _digest(part)
    if actual != digest:
        part.unlink()
        raise RefusedError(f"{name} has the digest {actual}, but the hub lists {digest}; it is fetched again")
    if name is JobFile.REPORT:
        write_durably(part, [PAGE_HEAD, _OTHER_HTTP_EQUIV.sub(b"data-equiv", part.read_bytes())])
    file = part.with_name(name.value)
    if file.exists() and not filecmp.cmp(part, file, shallow=False):  # an equal one lacks only its receipt
        part.unlink()
        raise RefusedError(f"{file} differs from the hub's, and is never overwritten; move it away to get that one")
    rename_over(part, file)
    sync_folder(file.parent)
    receipt = _receipt(part.parent) | {name: digest}
    write_durably(part.with_name(RECEIPT), [json.dumps(receipt).encode()])
