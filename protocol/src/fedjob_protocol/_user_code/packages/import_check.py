"""Run a job's imports of libraries in a new Python, as its pods will."""

import json
import logging
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.packages import import_program
from fedjob_protocol._user_code.packages.library_imports import Statement

IMPORT_SECONDS: Final = 900
_LACKS_GPU: Final = re.compile(
    r"libcuda\.so|libnvidia-ml|libamdhip64|NVML|(NVIDIA|CUDA) driver|\b0 active drivers|CUDA Setup failed"
    r"|\bno (\w+[- ]){0,2}(GPU|accelerator|CUDA device|CUDA-capable device)"
    r"|(requires|needs) (a |an )?(NVIDIA |CUDA )?GPU"
    r"|cannot find any torch accelerator|(CUDA|GPU) (is )?(not |un)available|cudaErrorInsufficientDriver"
    r"|cudaErrorNoDevice|CUDA_ERROR_NO_DEVICE|Invalid device id|assert torch\.cuda\.is_available",
    re.IGNORECASE,
)
_MODULE_FILE: Final = re.compile(r" \(/\S+\.py\)")
"""A temporary path, which Python adds to the name of a module."""

_log = logging.getLogger(__name__)


class ImportFailedError(CodeError):
    """A program would fail at an import."""

    def __init__(self, statement: Statement, cause: str, output: str) -> None:
        self.problem = f"{statement.place}: `{quoted(statement.code)}` fails with {quoted(cause)}"
        self.lacks_library = cause == f"ModuleNotFoundError: No module named {statement.module!r}"
        """True if the library itself is missing, and not a part or a dependency of it."""
        self.output = output
        remedy = "correct code.requirements, or put an import that the program can do without into a `try`"
        if self.lacks_library:
            remedy += "; send a module of your own with --include, or code.include"
        super().__init__(Reason.INVALID_REQUIREMENTS, f"{self.problem}; {remedy}")


def check_imports(
    statements: Sequence[Statement], folders: Sequence[Path], environment: Mapping[str, str], scratch: Path
) -> list[str]:
    """Run statements with some folders on the import path, and return a note on each library that needs a GPU.

    Raises:
        ImportFailedError: A statement fails for another reason.
    """
    first_of: dict[str, Statement] = {}
    for statement in statements:
        first_of.setdefault(statement.code, statement)
    unique = list(first_of.values())
    notes = []
    while failure := _first_failure(unique, folders, environment, scratch):
        position, cause, output = failure
        statement = unique[position]
        if not _LACKS_GPU.search(cause):
            _log.info("%s", output)
            raise ImportFailedError(statement, _MODULE_FILE.sub("", cause), output)
        notes.append(f"{statement.module} cannot be imported without a GPU, so it is untested")
        unique = [other for other in unique if other.module != statement.module]
    return notes


def _first_failure(
    statements: Sequence[Statement], folders: Sequence[Path], environment: Mapping[str, str], scratch: Path
) -> tuple[int, str, str] | None:
    """Return the position of the statement that fails, its error, and all that the process has printed."""
    if not any(statement.module for statement in statements):
        return None
    task = scratch / "imports.json"
    progress = scratch / "progress.json"
    progress.write_text(json.dumps([0, ""]), encoding="utf-8")
    task.write_text(json.dumps([[*map(str, folders)], [statement.code for statement in statements]]), encoding="utf-8")
    with (scratch / "imports.log").open("w+", errors="replace") as log:
        try:
            done = subprocess.run(  # noqa: S603 - our own program
                [sys.executable, "-P", import_program.__file__, str(task), str(progress)],
                env=environment,
                cwd=folders[-1],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                timeout=IMPORT_SECONDS,
                check=False,
            )
            ending = f"the exit code {done.returncode}"
        except subprocess.TimeoutExpired:
            ending = f"no result within {IMPORT_SECONDS} s"
        log.seek(0)
        output = log.read()[-1 << 16 :]
    position, cause = json.loads(progress.read_bytes())
    if position == len(statements):
        return None
    return position, cause or f"{ending}: {output[-500:]}", output
