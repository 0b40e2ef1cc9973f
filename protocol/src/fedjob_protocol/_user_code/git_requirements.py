"""Fetch the Git requirements of a job, in the container that has git and the Secret, and runs none of the user's code.

Their files go into the folder of the code, below `PACKAGES_FOLDER`, where `building` finds them. That folder
is never part of a bundle's code.
"""

import hashlib
import json
import logging
import re
import shutil
import tempfile
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.git import commit_before, fetch_revision
from fedjob_protocol._user_code.git_access import GitAccess, pod_access
from fedjob_protocol._user_code.requirement_lines import Direct
from fedjob_protocol._user_code.requirements import read_listed
from fedjob_protocol._user_code.sources import COMMIT_PATTERN

OLD_AGE: Final = timedelta(days=30)
"""The code of an older commit may have been broken by a release of a library since."""
_MOVING: Final = ("HEAD", "main", "master")
_DATE_FILE: Final = "date.txt"
_RECORD_FILE: Final = "fetched.json"
_EARLIER_FOLDER: Final = "earlier"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchedRequirement:
    """The files of a Git requirement."""

    folder: Path
    commit: str
    left_out: list[str]


def fetch_git_requirements(
    files: Path, requirements: str, *, code_url: str | None, secret: Path | None, scratch: Path, pins: str | None = None
) -> None:
    """Fetch each repository that the requirements name.

    Args:
        files: The folder of the code. If it is from Git, its files have the time of the commit.
        requirements: The value of ``code.requirements``.
        code_url: The repository of the code. Only its server gets the Secret.
        secret: The folder with the keys of the Secret.
        scratch: A folder that no other container can read.
        pins: An earlier lock of the job, whose commits are kept.

    Raises:
        CodeError: The requirements are invalid, or a repository cannot be fetched.
    """
    shutil.rmtree(files / PACKAGES_FOLDER, ignore_errors=True)
    # This container's Python may differ from the client's, for which the markers are meant.
    listed = read_listed(files, requirements, ignores_markers=True)
    (files / PACKAGES_FOLDER).mkdir()
    committed = datetime.fromtimestamp((files / listed.files[0]).stat().st_mtime, UTC)
    is_old = code_url is not None and utc_now() - committed > OLD_AGE
    if is_old:
        (files / PACKAGES_FOLDER / _DATE_FILE).write_text(committed.isoformat(), encoding="ascii")
    for package in listed.direct:
        if package.revision is None or _folder_of(files, package).exists():
            continue
        pinned = _pinned_commit(package, pins or "")
        is_same_server = code_url is not None and _server(package.location) == _server(code_url)
        with tempfile.TemporaryDirectory(dir=scratch) as private:
            try:
                access = pod_access(package.location, secret if is_same_server else None, Path(private))
                _fetch(package.location, pinned or package.revision, _folder_of(files, package), access)
            except CodeError as error:
                hint = "" if is_same_server or secret is None else " (the Secret is only for the server of the code)"
                raise CodeError(error.reason, f"the requirement {package}{hint}: {error}") from None
            if is_old and not pinned and package.revision in _MOVING:
                _fetch_earlier(package.location, package.revision, committed, _folder_of(files, package), access)


def origin_of(package: Direct, commit: str) -> str:
    """Return the words with which a lock records the commit of a Git requirement."""
    subdirectory = f"#subdirectory={package.subdirectory}" if package.subdirectory else ""
    return f"built from git+{package.location}@{commit}{subdirectory}"


def _pinned_commit(package: Direct, lock: str) -> str | None:
    commits = re.findall(rf"@({COMMIT_PATTERN})\b", lock)
    return next((commit for commit in commits if f"{origin_of(package, commit)}\n" in lock), None)


def _fetch(url: str, revision: str, folder: Path, access: GitAccess) -> None:
    folder.mkdir()
    commit, left_out = fetch_revision(url, revision, folder / "files", access)
    (folder / _RECORD_FILE).write_text(json.dumps([commit, left_out]), encoding="utf-8")


def _fetch_earlier(url: str, branch: str, date: datetime, folder: Path, access: GitAccess) -> None:
    """Fetch a branch as it was at some time. Most jobs never need it, so a failure refuses nothing."""
    try:
        if commit := commit_before(url, branch, date, access):
            _fetch(url, commit, folder / _EARLIER_FOLDER, access)
    except CodeError as error:
        _log.warning("%s", error)


def old_commit_date(files: Path) -> datetime | None:
    """Return the time of the code's commit, if it is older than `OLD_AGE`."""
    file = files / PACKAGES_FOLDER / _DATE_FILE
    return datetime.fromisoformat(file.read_text(encoding="ascii")) if file.exists() else None


def fetched_requirement(files: Path, package: Direct, *, is_dated: bool) -> FetchedRequirement:
    """Return the files that were fetched, if ``is_dated`` as of `old_commit_date`; raise `CodeError` without any."""
    folder = _folder_of(files, package)
    if is_dated and (folder / _EARLIER_FOLDER / _RECORD_FILE).exists():
        folder /= _EARLIER_FOLDER
    try:
        commit, left_out = json.loads((folder / _RECORD_FILE).read_bytes())
    except FileNotFoundError:
        raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"the requirement {package} was not fetched") from None
    return FetchedRequirement(folder=folder / "files", commit=commit, left_out=left_out)


def _folder_of(files: Path, package: Direct) -> Path:
    return files / PACKAGES_FOLDER / hashlib.sha256(f"{package}#{package.subdirectory}".encode()).hexdigest()[:16]


def _server(url: str) -> tuple[str, str]:
    """Return the protocol and the host with its port, also of ``USER@HOST:PATH``."""
    parts = urlsplit(url if "://" in url else f"ssh://{url.replace(':', '/', 1)}")
    _, _, host = parts.netloc.rpartition("@")
    return parts.scheme, host.lower()
