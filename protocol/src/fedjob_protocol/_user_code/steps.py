"""The program of the containers that prepare a pod's code: ``python -m`` with ``fetch``, ``lock`` or ``install``.

`preparation` describes the steps. Each begins with empty folders, since a kubelet may run it again in the same pod.
"""

import logging
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.process import leave_termination, log_to_stderr
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.folder import write_archive
from fedjob_protocol._user_code.git import fetch
from fedjob_protocol._user_code.git_access import pod_access
from fedjob_protocol._user_code.packages.installer import Installer
from fedjob_protocol._user_code.packages.lock import lock_digest, log_line
from fedjob_protocol._user_code.preparation import TASK_VARIABLE, CodeTask, Receipt, files_in
from fedjob_protocol._user_code.requirements import Required, read_requirements

RETRY_SECONDS: Final = 10
_MAY_PASS: Final = frozenset({Reason.REPOSITORY_UNREACHABLE, Reason.CANNOT_INSTALL_PACKAGES})
_LEFT_OUT_FILE: Final = "left-out.txt"
_UV: Final = "uv"
_MAX_NAMED: Final = 5

_log = logging.getLogger(__name__)

Environment = Mapping[str, str]
CodeStep = Callable[[CodeTask, Path, Environment], Receipt]
"""Gets the task and an empty folder."""


def _fetch(task: CodeTask, scratch: Path, environment: Environment) -> Receipt:
    volume = Path(task.volume)
    folder = Path(files_in(task.volume))
    shutil.rmtree(folder, ignore_errors=True)
    left_out: list[str] = []
    if task.git:
        access = pod_access(task.git.url, Path(task.secret) if task.secret else None, scratch)
        left_out = fetch(task.git, folder, access)
        _log.info("fetched commit %s of %s", task.git.commit, task.git.url)
    else:
        _unpack(environment, folder)
    for entry in left_out:
        _log.warning("left out: %s", entry)
    _check_scripts(task, folder)
    if task.requirements:
        # The next container may have the user's own image, which needs no uv.
        shutil.copy(shutil.which(_UV) or _UV, volume / _UV)
    receipt = Receipt(left_out=quoted(shortened(left_out, _MAX_NAMED)))
    (volume / _LEFT_OUT_FILE).write_text(receipt.left_out, encoding="utf-8")
    return receipt


def _unpack(environment: Environment, folder: Path) -> None:
    try:
        write_archive(environment, folder)
    except ValueError as error:
        raise CodeError(Reason.INVALID_CODE, str(error)) from None


def _check_scripts(task: CodeTask, folder: Path) -> None:
    for script in task.scripts:
        if not (folder / script).is_file():
            found = shortened(sorted(path.name for path in folder.iterdir()), 2 * _MAX_NAMED) or "nothing"
            remedy = "write the trainer's path from that folder, which code.git.path selects"
            raise CodeError(Reason.INVALID_CODE, f"the code lacks {script}, and has {quoted(found)}; {remedy}")


def _lock(task: CodeTask, scratch: Path, environment: Environment) -> Receipt:
    lock = _installer(task, scratch, environment).lock(_requirements(task))
    print(log_line(lock), flush=True)  # noqa: T201 - the operator reads it
    left_out = Path(task.volume, _LEFT_OUT_FILE).read_text(encoding="utf-8")
    return Receipt(lock_digest=lock_digest(lock), left_out=left_out)


def _install(task: CodeTask, scratch: Path, environment: Environment) -> Receipt:
    assert task.lock is not None
    requirements = _requirements(task) if task.checks_requirements else ()
    _installer(task, scratch, environment).install(task.lock, requirements)
    return Receipt(lock_digest=lock_digest(task.lock))


def _installer(task: CodeTask, scratch: Path, environment: Environment) -> Installer:
    target = Path(environment[PACKAGES_VARIABLE])
    return Installer(uv=Path(task.volume, _UV), target=target, scratch=scratch, index_url=task.index_url)


def _requirements(task: CodeTask) -> tuple[Required, ...]:
    assert task.requirements is not None
    return read_requirements(Path(files_in(task.volume)), task.requirements)


STEPS: Final[Mapping[str, CodeStep]] = {"fetch": _fetch, "lock": _lock, "install": _install}


def _with_patience(step: CodeStep, task: CodeTask, environment: Environment) -> Receipt:
    """Run a step. A replacement of a pod waits out a short failure of a server, instead of losing its client."""
    deadline = time.monotonic() + task.patience_seconds
    while True:
        try:
            with tempfile.TemporaryDirectory(dir=task.scratch, ignore_cleanup_errors=True) as scratch:
                return step(task, Path(scratch), environment)
        except CodeError as error:
            if error.reason not in _MAY_PASS or time.monotonic() + RETRY_SECONDS > deadline:
                raise
            _log.warning("%s; trying again in %d s", error, RETRY_SECONDS)
            time.sleep(RETRY_SECONDS)


def main(step: str, environment: Environment) -> int:
    """Run a step, and return the exit code."""
    log_to_stderr()
    task = CodeTask.model_validate_json(long_variable(environment, TASK_VARIABLE))
    tempfile.tempdir = task.scratch
    try:
        receipt = _with_patience(STEPS[step], task, environment)
    except CodeError as error:
        leave_termination(environment, error.reason, str(error))
        return 1
    leave_termination(environment, Reason.CODE_PREPARED, receipt.text(), level=logging.DEBUG)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], os.environ))
