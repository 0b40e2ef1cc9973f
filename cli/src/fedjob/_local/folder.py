"""The folder of a run: its files, its lock, and the choice among several runs.

``job.json`` has the resource with its status, ``aggregator/`` the models and the round log, and ``logs/`` the output of
the processes. The process that runs the job holds ``lock``; any other command may read the folder meanwhile.

The folder of ``fedjob server`` has one run for each session. The *page* is the live web page that the running process
serves.
"""

import json
import math
import re
import shlex
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, TypeVar

from filelock import FileLock, Timeout
from pydantic import BaseModel, ValidationError

from fedjob._errors import EXIT_USAGE, FedjobError, ProgramError, ResultError, UsageError, file_errors
from fedjob._local.code import CHECKOUT_FOLDER, CODE_FOLDER_ANNOTATION, MODULES_FOLDER, Code
from fedjob._local.http import call
from fedjob._local.large_files import content_of
from fedjob._observer import inform, observer, option
from fedjob_operator._adapters.run_folder import JOB_FILE, leader_folder, read_job
from fedjob_operator._api.kept_models import kept_digests, rounds_in_words
from fedjob_operator._api.problems import path_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.routes import TOKEN_HEADER
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.job_folder import MANIFEST_FILE, FolderError, check_format
from fedjob_protocol._user_code.listing import is_run
from fedjob_protocol._user_code.old_runs import killed_folders
from fedjob_protocol.aggregator_api import (
    FAILURE_LOG_NAME,
    ROUND_LOG_NAME,
    LoggedFailure,
    RoundRecord,
    checkpoint_name,
)

RUNS = Path("runs")
"""Parent of all runs without ``--dir``, below the current folder."""
SESSIONS = f"session-*/{JOB_FILE}"
"""The pattern of the sessions' job files in the folder of a server."""
MANIFEST_FOLDER_ANNOTATION = "fedjob.dev/manifest-folder"
"""Folder of the manifest, which `fedjob predict` needs for relative data paths."""
STOP_SECONDS = 30.0
"""Timeout for the end of a job and its programs."""
POLL_SECONDS = 0.2
LOCK_SECONDS = 0.2
"""Timeout of the lock; `fedjob list` holds it for a moment to see whether a job runs."""
LOOK_SECONDS = 0.02
"""Timeout of the lock when it is taken only to see whether a job runs."""
_RUN_FILES = re.compile(
    r"job\.json(\.new)?|run-options\.json|lock|logs|run|clients|client-files|aggregator(-\d+)?"
    r"|fedjob-code|sent-code|git-code(\.partial)?|\.git-code\.data-home"
)
"""Names of the files and folders of a run."""
Line = TypeVar("Line", bound=BaseModel)


class RunFolder:
    """The folder of one run.

    Args:
        path: The folder.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.target = shlex.quote(str(path))
        """Name of the run in commands."""
        self.job_file = path / JOB_FILE
        """The resource with its status, as JSON."""
        self.options_file = path / "run-options.json"
        """The options of `fedjob run`, for `fedjob resume`."""
        self.page_file = path / "run" / "page"
        """The URL of the page while the job runs; under `fedjob server` with a token on a second line."""
        self.continuation_file = path / "run" / "continue"
        """The command that continues the job, once it is interrupted or has failed."""
        self.log_starts_file = path / "run" / "log-starts"
        """The JSON file with the position at which this run continues each log of an earlier run."""
        self._read_positions: dict[Path, tuple[int, int]] = {}
        """Lines and bytes of each log that were read, so that only new ones are read again."""
        self._has_known_format = False

    def check_format(self) -> None:
        """Refuse a folder that another version of fedjob wrote in a format that this one does not read.

        Raises:
            FedjobError: With both formats.
        """
        try:
            for file in (self.job_file, *sorted(self.path.glob(f"aggregator*/{MANIFEST_FILE}"))):
                check_format(file)
        except FolderError as error:
            raise UsageError(str(error)) from error
        self._has_known_format = True

    def prepare(self, check: Callable[[], object] = lambda: None) -> FileLock:
        """Create the folder and its subfolders, lock it, and remove the run-time files of an earlier run.

        Args:
            check: Called before anything is written; it raises to leave the folder as it is.

        Returns:
            The lock. The operating system releases it when this process ends.

        Raises:
            FedjobError: If it has another format or the user's files under a run's names, if another process holds
                the lock, or if the operating system refuses.
        """
        lock = FileLock(self.path / "lock")
        with file_errors(self.path, exit_code=EXIT_USAGE), ExitStack() as on_error:
            self.check_format()
            if not (self.path / "lock").exists():  # taking the lock would create it
                check()
            filled = [path for path in self._own_paths() if path.is_file() or any(path.glob("*"))]  # not a new volume
            taken = [path.name for path in filled if path.name != "lock"]
            if taken and not is_run(self.path) and not self.job_file.exists():
                problem = f"{self.path / min(taken)} exists, and a run in {self.path} could change or delete it"
                raise UsageError(f"{problem}; use {option('--dir')} for another folder")
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)  # models may reveal their training data
            try:
                lock.acquire(timeout=LOCK_SECONDS)
            except Timeout:
                message = f"is in use by another `fedjob run` or `server`; wait for it, or use {option('--dir')}"
                raise UsageError(f"{self.path} {message} for another folder") from None
            on_error.callback(lock.release)
            check()  # under the lock, no other process can change what it has checked
            for name in ("logs", "run", "aggregator"):
                (self.path / name).mkdir(exist_ok=True)
            for stale in (self.path / "run").iterdir():
                retry_while_busy(stale.unlink)
            if sizes := {log.name: log.stat().st_size for log in self.path.glob("logs/*.log")}:
                self.log_starts_file.write_text(json.dumps(sizes), encoding="utf-8")
            on_error.pop_all()
        return lock

    def is_running(self) -> bool:
        """Return whether a process runs the job; false if that cannot be determined."""
        return is_locked(self.path / "lock", LOOK_SECONDS)

    def versions(self, deadline: float = math.inf) -> Iterator[FederatedJob]:
        """Yield the job now and after each change, while it runs and the monotonic clock is before ``deadline``."""
        version = None
        while True:
            is_running = self.is_running()  # asked first: if the run has ended, the job below is its last version
            job = self.load()
            if job.metadata.resource_version != version:
                version = job.metadata.resource_version
                yield job
            if not is_running or time.monotonic() >= deadline:
                return
            time.sleep(POLL_SECONDS)

    def stop(self) -> None:
        """Ask the process that runs the job to stop, through its page, and wait until it has.

        Raises:
            FedjobError: If nothing runs the job, or it does not stop.
        """
        if not self.is_running():
            raise UsageError(f"{self.path}: nothing runs this job")
        try:
            url, _, token = self.page_file.read_text(encoding="ascii").partition("\n")
            call(f"{url}stop", "the process that runs this job", headers={TOKEN_HEADER: token}, body={})
        except (FedjobError, OSError, ValueError) as error:
            raise ProgramError(f"{self.path}: {error}; press Ctrl-C where it runs") from error
        deadline = time.monotonic() + STOP_SECONDS
        while self.is_running():
            if time.monotonic() > deadline:
                raise ProgramError(f"{self.path}: the job is still running after {STOP_SECONDS:g} s")
            time.sleep(POLL_SECONDS)

    def continuation(self) -> str:
        """Return the command that continues the job; empty if there is none."""
        try:
            return self.continuation_file.read_text(encoding="utf-8")
        except OSError:
            return ""

    def check_deletable(self) -> None:
        """Check that the run can be deleted.

        Raises:
            FedjobError: If there is no run, or the job is running.
        """
        if not self.job_file.is_file() or not is_run(self.path):  # a manifest may be called job.json
            raise UsageError(f"{self.path} has no run")
        if self.is_running():
            raise FedjobError(f"{self.path}: the job is running; stop it first: fedjob stop {self.path}")

    def delete(self) -> None:
        """Delete the files of the run, and the folder if it has no others.

        Raises:
            FedjobError: As `check_deletable`, or if the operating system refuses.
        """
        self.check_deletable()
        paths = self._own_paths() + killed_folders(self.path)
        is_flower_run = any(self.path.glob("flower/stage-[0-9]*"))
        if is_flower_run:  # a Flower app may run several jobs, called stages
            paths.append(self.path / "flower")
            paths += [file.parent for file in self.path.glob(f"stage-[0-9]*/{JOB_FILE}")]
        with file_errors(self.path):
            for path in paths:
                if path.is_dir() and not path.is_symlink():
                    shutil.rmtree(path)
                else:
                    path.unlink()
            if not any(self.path.iterdir()) and not self.path.is_symlink():
                self.path.rmdir()

    def _own_paths(self) -> list[Path]:
        return [path for path in self.path.glob("*") if _RUN_FILES.fullmatch(path.name)]

    def load(self) -> FederatedJob:
        """Read the job.

        Raises:
            FedjobError: If there is none, or it cannot be read.
        """
        if not self._has_known_format:
            self.check_format()
        try:
            return read_job(self.job_file)
        except (FileNotFoundError, NotADirectoryError):
            message = f"has no run; use the folder of a run, or the name of a job with {option('--namespace')}"
            # Sorting by length puts session-10 after session-9.
            if sessions := sorted(self.path.glob(SESSIONS), key=lambda file: len(file.parent.name)):
                message = f"is the folder of a server; use that of a session, such as {sessions[-1].parent}"
            raise UsageError(f"{self.path} {message}") from None
        except ValidationError as error:
            first = error.errors()[0]
            problem = f"{path_of(first['loc'])}: {first['msg']}"
            remedy = "if a newer fedjob wrote it, upgrade; otherwise restore it"
            raise UsageError(f"{self.job_file} cannot be read: {problem}; {remedy}") from error
        except (OSError, RecursionError, ValueError) as error:
            reason = str(error).splitlines()[0]
            raise UsageError(f"{self.job_file} cannot be read: {reason}") from error

    def code(self) -> Code:
        """Return the user's code that the run was started with."""
        job = self.load()
        if job.spec.code and job.spec.code.git:
            return Code((self.path / CHECKOUT_FOLDER).resolve())
        annotations = job.metadata.annotations
        recorded = annotations.get(CODE_FOLDER_ANNOTATION) or annotations.get(MANIFEST_FOLDER_ANNOTATION, ".")
        with file_errors(self.path):
            modules = {file.name: file.read_text(encoding="utf-8") for file in self.path.glob(f"{MODULES_FOLDER}/*.py")}
        return Code(Path(recorded).resolve(), modules)

    def rounds(self, job: FederatedJob, since: int = 0, limit: int | None = None) -> list[RoundRecord]:
        """Read the round log, from a round on: all complete lines, or at most ``limit``.

        Raises:
            FedjobError: If it cannot be read.
        """
        return self._log(job, ROUND_LOG_NAME, RoundRecord, since, limit)

    def failures(self, job: FederatedJob) -> list[LoggedFailure]:
        """Read the last failures of clients.

        Raises:
            FedjobError: If they cannot be read.
        """
        return self._log(job, FAILURE_LOG_NAME, LoggedFailure)

    def _log(
        self, job: FederatedJob, name: str, kind: type[Line], skipped: int = 0, limit: int | None = None
    ) -> list[Line]:
        """Read a log of the leading aggregator, with one record in each line, after its first ``skipped`` lines."""
        path = self.path / leader_folder(job) / name
        lines_read, bytes_read = self._read_positions.get(path, (0, 0))
        if lines_read != skipped:  # this call does not continue the last one
            lines_read = 0
            bytes_read = 0
        records: list[Line] = []
        try:
            with file_errors(path), suppress(FileNotFoundError), path.open("rb") as file:
                file.seek(bytes_read)
                for line in iter(file.readline, b""):
                    is_complete = line.endswith(b"\n")  # the aggregator may be writing it
                    if not is_complete or len(records) == limit:
                        break
                    if lines_read >= skipped:
                        records.append(kind.model_validate_json(line))
                    lines_read += 1
                    bytes_read += len(line)
        except ValidationError as error:
            bad_line = lines_read + 1
            raise ResultError(f"{path} is damaged: line {bad_line} is not a record; restore the file") from error
        self._read_positions[path] = lines_read, bytes_read
        return records

    def events(self, _job: FederatedJob) -> list[dict[str, Any]]:
        """Return nothing: there are no Kubernetes Events without a cluster."""
        return []

    def model(self, job: FederatedJob, round_number: int) -> tuple[Block, str]:
        """Return the model of a round and its path.

        Raises:
            FedjobError: If it is not kept, or cannot be read.
        """
        file = self.checkpoint(job, round_number)
        with file_errors(file):
            return content_of(file), str(file)

    def checkpoint(self, job: FederatedJob, round_number: int) -> Path:
        """Return the file of a round's model.

        Raises:
            FedjobError: If it is not kept.
        """
        file = self.path / leader_folder(job) / checkpoint_name(round_number)
        if not file.is_file():
            kept = "the best and the newest model"
            if numbers := sorted(kept_digests(job.status.kept_models)):
                kept += f", and {rounds_in_words(numbers)}"
            remedy = "aggregator.storage.keepEveryRounds makes a job keep more"
            raise ResultError(f"{self.path} keeps {kept}, not that of round {round_number}; {remedy}")
        return file


def is_locked(file: Path, seconds: float) -> bool:
    """Return whether another process holds a lock for so long; false if that cannot be determined."""
    if not file.exists():  # taking the lock would create it
        return False
    try:
        with FileLock(file, timeout=seconds):
            return False
    except OSError as error:
        return isinstance(error, Timeout)


def all_runs(parent: Path = RUNS) -> list[Path]:
    """Return the folders of the runs below ``parent``, with those of a server's sessions."""
    return [file.parent for file in sorted([*parent.glob(f"*/{JOB_FILE}"), *parent.glob(f"*/{SESSIONS}")])]


def choose(name: str, given: Path | None, *, resume: bool, parent: Path = RUNS) -> RunFolder:
    """Return the folder of a run.

    Args:
        name: The job's name.
        given: ``--dir``; ``None`` means a folder below ``parent``: ``name``, ``name-2`` and so on.
        resume: Return an existing run.
        parent: Parent of the runs.

    Raises:
        FedjobError: If there is nothing to resume, or a new run would overwrite another one.
    """
    flag = option("--resume", "True")
    if given is not None:
        folder = RunFolder(given)
        exists = folder.job_file.exists()
        if resume and not exists:
            raise UsageError(f"{given} has no run to resume; to start one, omit {flag}")
        if exists and not resume:
            advice = f"use {flag} to continue it"
            if observer().has_terminal and folder.options_file.exists():
                advice = f"continue it with `fedjob resume {folder.target}`; use {flag} to apply a changed manifest"
            message = f"already has a run; {advice}, or {option('--dir')} for another folder"
            raise UsageError(f"{given} {message}")
        return folder
    pattern = re.compile(rf"{re.escape(name)}(?:-([2-9]|[1-9][0-9]+))?")
    matches = (pattern.fullmatch(file.parent.name) for file in parent.glob(f"*/{JOB_FILE}"))
    newest = max((int(match[1] or 1) for match in matches if match), default=0)  # the first run has no suffix
    if resume and not newest:
        message = f"there is no run of {name} in {parent}/ to resume; to start one, omit {flag}"
        raise UsageError(message)
    if resume and newest > 1:
        inform(f"note: the newest run of {name} is {parent / f'{name}-{newest}'}; {option('--dir')} selects another")
    number = newest if resume else newest + 1
    return RunFolder(parent / (name if number == 1 else f"{name}-{number}"))
