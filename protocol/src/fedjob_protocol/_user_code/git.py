"""Fetch the code of a job from a Git repository, in a pod or on the user's machine.

The hash of the commit proves the content, so every pod gets the same files, whatever the server does meanwhile.
"""

import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.git_access import GitAccess
from fedjob_protocol._user_code.git_tree import TreeWriter
from fedjob_protocol._user_code.sources import COMMIT_PATTERN, GitSource, source_problems

MAX_DOWNLOAD_BYTES: Final = 1 << 30
"""Limit of the whole commit as the server sends it, with the folders outside ``path``."""
FETCH_SECONDS: Final = 600
_POLL_SECONDS: Final = 0.25
_SETTINGS: Final = {
    "core.hooksPath": os.devnull,
    "fetch.unpackLimit": "1",  # keep one file, whose size is quick to watch
    "gc.auto": "0",
    "maintenance.auto": "false",
    "http.lowSpeedLimit": "1",
    "http.lowSpeedTime": "60",
}
_OF_ANOTHER_REPOSITORY: Final = re.compile(
    r"GIT_(DIR|WORK_TREE|COMMON_DIR|INDEX_FILE|NAMESPACE|SHALLOW_FILE|(ALTERNATE_)?OBJECT_DIRECTOR(Y|IES))"
)
"""Variables that a hook or a user may have set for the repository in which the command runs."""
_DENIED: Final = re.compile(
    r"Authentication failed|could not read (Username|Password)|returned error: 40[13]"
    r"|Permission denied \(|Host key verification failed"
    r"|[Rr]epository( '.*')? not found|project you were looking for could not be found"  # also for a lack of rights
)
_NO_COMMIT: Final = re.compile(r"not our ref|couldn't find remote ref|no such remote ref")
_SHORT_HASH: Final = re.compile(r"[0-9a-f]{4,39}")
_ONLY_BY_BRANCH: Final = re.compile(r"unadvertised object|does not support shallow")
"""Answers of an old server, or of one that only serves files."""


def fetch(source: GitSource, target: Path, access: GitAccess) -> list[str]:
    """Write the files of a source into a new folder, and return the entries that were left out, each with its kind.

    Raises:
        CodeError: Its reason tells URL, credentials, commit and content apart. The folder then does not exist.
    """
    for name, rule in source_problems(source):
        raise CodeError(Reason.INVALID_CODE, f"code.git.{name} {rule}")
    with _temporary_repository(access) as repository:
        repository.download(source.url, source.commit)
        return repository.write(source, target)


def fetch_revision(url: str, revision: str, target: Path, access: GitAccess) -> tuple[str, list[str]]:
    """Do as `fetch` for a branch, a tag or the beginning of a hash, and return the commit too."""
    with _temporary_repository(access) as repository:
        commit = repository.download(url, revision)
        return commit, repository.write(GitSource(url=url, commit=commit), target)


def commit_before(url: str, branch: str, date: datetime, access: GitAccess) -> str | None:
    """Return the commit that a branch had at some time; ``None`` if it is younger. Raise as `fetch` does."""
    with _temporary_repository(access) as repository:
        return repository.commit_before(url, branch, date)


@contextmanager
def _temporary_repository(access: GitAccess) -> Iterator["_Repository"]:
    program = shutil.which("git")
    if program is None:
        raise CodeError(Reason.REPOSITORY_UNREACHABLE, "code.git needs the program git; install it")
    with tempfile.TemporaryDirectory(prefix="fedjob-git-", ignore_cleanup_errors=True) as folder:
        yield _Repository(program, Path(folder), access)


@dataclass(frozen=True, slots=True)
class _Repository:
    """A temporary repository without a working tree."""

    program: str
    folder: Path
    access: GitAccess

    def download(self, url: str, revision: str) -> str:
        """Get a commit from the server, and return its hash."""
        is_hash = re.fullmatch(COMMIT_PATTERN, revision) is not None
        hash_function = ["--object-format=sha256"] if is_hash and len(revision) == 64 else []
        command = ["fetch", "--quiet", "--no-tags", "--no-recurse-submodules"]
        fetched = revision if is_hash else "FETCH_HEAD"
        failure = self._run("init", "--quiet", "--bare", "--template=", *hash_function)
        failure = failure or self._run(*command, "--depth=1", "--", url, revision)
        is_short_hash = failure and not is_hash and _SHORT_HASH.fullmatch(revision) and _NO_COMMIT.search(failure)
        if failure and (is_short_hash or _ONLY_BY_BRANCH.search(failure)):
            failure = self._run(*command, "--", url, "+refs/*:refs/fetched/*" if is_hash or is_short_hash else revision)
            fetched = revision if is_short_hash else fetched
        if failure and _DENIED.search(failure):
            message = f"{url} denies access, or does not exist; {self.access.remedy}; git says: {failure}"
            raise CodeError(Reason.REPOSITORY_ACCESS_DENIED, message)
        if failure and not _NO_COMMIT.search(failure):
            message = f"cannot fetch {url}; check the URL and the network; git says: {failure}"
            raise CodeError(Reason.REPOSITORY_UNREACHABLE, message)
        if failure := failure or self._run("update-ref", "--no-deref", "HEAD", f"{fetched}^{{commit}}"):
            problem = f"{url} has no commit {revision}"
            raise CodeError(Reason.COMMIT_NOT_FOUND, f"{problem}; push it, or correct the hash; git says: {failure}")
        return (self.folder / "HEAD").read_text(encoding="ascii").strip()

    def commit_before(self, url: str, branch: str, date: datetime) -> str | None:
        """Get the history of a branch, without files if the server allows that, and return its commit at some time."""
        found = self.folder / "found"
        search = ["-1", "--first-parent", f"--before={date.isoformat()}", f"--output={found}", "FETCH_HEAD"]
        failure = self._run("init", "--quiet", "--bare", "--template=")
        failure = failure or self._run("fetch", "--quiet", "--no-tags", "--filter=tree:0", "--", url, branch)
        if failure := failure or self._run("log", "--format=%H", *search):
            raise CodeError(Reason.REPOSITORY_UNREACHABLE, f"cannot fetch the history of {url}; git says: {failure}")
        return found.read_text(encoding="ascii").strip() or None

    def write(self, source: GitSource, target: Path) -> list[str]:
        """Write the files, and return what was left out."""
        path = "/".join(part for part in (source.path or "").split("/") if part not in ("", "."))
        pipe = subprocess.PIPE
        with (
            tempfile.TemporaryDirectory(dir=target.parent, ignore_cleanup_errors=True) as unfinished,
            self._start(["cat-file", "--batch", "--follow-symlinks"], stdin=pipe, stdout=pipe) as process,
        ):
            assert process.stdin is not None
            assert process.stdout is not None
            writer = TreeWriter(process.stdin, process.stdout, source.commit)
            try:
                writer.write(path, Path(unfinished, "files"))
                Path(unfinished, "files").rename(target)
            except OSError as error:
                raise CodeError(Reason.INVALID_CODE, f"cannot write the code: {error}") from error
            finally:
                process.kill()
        return writer.left_out

    def _run(self, *arguments: str) -> str | None:
        """Run git within the limits of time and size, and return its message if it fails."""
        with tempfile.TemporaryFile() as output:
            process = self._start(arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
            try:
                is_in_time = self._await(process)
            finally:
                process.kill()
                process.wait()
            if not is_in_time:
                return f"nothing within {FETCH_SECONDS} s"
            output.seek(0)
            message = quoted(output.read(1 << 16).decode(errors="replace"))
        if process.returncode == 0:
            return None
        return message or f"exit code {process.returncode}"

    def _await(self, process: subprocess.Popen[bytes]) -> bool:
        deadline = time.monotonic() + FETCH_SECONDS
        while process.returncode is None and time.monotonic() < deadline:
            with suppress(subprocess.TimeoutExpired):
                process.wait(_POLL_SECONDS)
            if self._size() > MAX_DOWNLOAD_BYTES:
                problem = f"the commit has more than {MAX_DOWNLOAD_BYTES >> 20} MiB"
                raise CodeError(Reason.INVALID_CODE, f"{problem}; keep data out of the repository, on a claim")
        return process.returncode is not None

    def _size(self) -> int:
        size = 0
        for file in self.folder.glob("objects/*/*"):
            with suppress(FileNotFoundError):  # git has just renamed it
                size += file.stat().st_size
        return size

    def _start(self, arguments: Sequence[str], **streams: Any) -> subprocess.Popen[bytes]:
        settings = {**_SETTINGS, **self.access.settings}
        options = [word for name, value in settings.items() for word in ("-c", f"{name}={value}")]
        command = [self.program, f"--git-dir={self.folder}", *options, *arguments]
        inherited = {name: value for name, value in os.environ.items() if not _OF_ANOTHER_REPOSITORY.fullmatch(name)}
        environment = {**inherited, "LC_ALL": "C", "GIT_TERMINAL_PROMPT": "0", **self.access.variables}
        return subprocess.Popen(command, env=environment, **streams)  # noqa: S603 - no shell, and the source was checked
