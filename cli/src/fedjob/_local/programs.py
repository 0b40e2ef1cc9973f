"""Start a client or an aggregator as a child process, which serves until it is closed or this process ends."""

import os
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from pydantic import ValidationError

from fedjob._errors import ProgramError
from fedjob._local.processes import HOST, STOP_SECONDS, child_environment
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.lifeline import LIFELINE_ON_STDIN, LIFELINE_VARIABLE, STOP_REQUEST
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._runtime.process import Announcement
from fedjob_protocol._runtime.system import DETACHED, IS_UNIX, UTF8_STREAMS
from fedjob_protocol.config import CONFIG_VARIABLE, ClientConfig


class Program:
    """A client or aggregator that runs until `close`.

    The constructor does not wait until it listens, so that several can start in parallel; `url` waits.

    Args:
        module: ``fedjob_client`` or ``fedjob_aggregator``.
        arguments: Its arguments.
        environment: Its whole environment.
        log: File for its standard error.
        folder: Its working directory.
    """

    def __init__(
        self, module: str, *arguments: str, environment: Mapping[str, str], log: Path, folder: Path | None = None
    ) -> None:
        self._module = module
        self._log = log
        with log.open("ab") as errors:
            self.process = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-P", "-m", module, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env={**FIXED_HASH_SEED, **environment, **UTF8_STREAMS, LIFELINE_VARIABLE: LIFELINE_ON_STDIN},
                cwd=folder,
                **DETACHED,
            )

    def close(self) -> None:
        """Terminate it, and kill it after `STOP_SECONDS`."""
        with self.process:  # closes its streams
            if not IS_UNIX and self.process.stdin:  # on Windows, terminate() would kill it at once
                with suppress(OSError, ValueError):  # it has ended
                    os.write(self.process.stdin.fileno(), STOP_REQUEST)
            else:
                self.process.terminate()
            try:
                self.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.process.kill()

    def url(self) -> str:
        """Wait until it listens, and return its URL.

        Raises:
            FedjobError: If it ends before, with the last line of its log.
        """
        for line in self.process.stdout or ():
            try:
                return Announcement.model_validate_json(line).url
            except ValidationError:
                continue  # output of the user's trainer
        code = self.process.wait()
        raise ProgramError(f"{self._module} ended with exit code {code}: {last_line(self._log)}")


def start_predictor(config: ClientConfig, *, log: Path, folder: Path) -> Program:
    """Start a client that answers ``/predict`` with a committed model, on a free port."""
    settings = config.model_dump_json(by_alias=True, exclude_none=True)
    environment = child_environment() | as_variables(CONFIG_VARIABLE, settings)
    return Program("fedjob_client", "--host", HOST, "--port", "0", environment=environment, log=log, folder=folder)


def last_line(log: Path) -> str:
    """Return the last line of a program's log, which has the error."""
    text = log.read_text(encoding="utf-8", errors="replace") if log.exists() else ""
    lines = text.strip().splitlines()
    return lines[-1] if lines else "its log is empty"
