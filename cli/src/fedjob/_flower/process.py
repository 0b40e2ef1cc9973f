"""Start a Flower app's ``ServerApp`` in a child process, and answer the JSON requests that it sends over a pipe."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from multiprocessing import Pipe
from pathlib import Path
from typing import IO, Any, TypeAlias

from fedjob._errors import ProgramError
from fedjob._local.processes import STOP_SECONDS
from fedjob_protocol._runtime.environment import FIXED_HASH_SEED
from fedjob_protocol._runtime.user import user_variables

Request: TypeAlias = dict[str, Any]


class AppError(ProgramError):
    """The app was refused, raised an exception, or died."""


class ServerProcess:
    """A `ServerApp` that runs until `close`, or until this process ends.

    Args:
        folder: Folder of the app, and its working directory.
        run_config: Overrides of its settings.
        output: Its standard output.
        on_initial: Gets the metrics of each initial model.
    """

    def __init__(
        self,
        folder: Path,
        run_config: Sequence[str],
        output: IO[str] | None,
        on_initial: Callable[[dict[str, float]], None],
    ) -> None:
        self._on_initial = on_initial
        self._is_interrupted = False
        self._connection, child_end = Pipe()
        with child_end:
            self._process = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-Pu", "-m", "fedjob_client.flower._server_app", str(child_end.fileno()), *run_config],
                stdin=subprocess.PIPE,
                stdout=output,
                pass_fds=[child_end.fileno()],
                cwd=folder,
                env={**FIXED_HASH_SEED, **os.environ, **user_variables(os.environ)},
                start_new_session=True,
            )

    def receive(self) -> Request:
        """Wait for the next request; raise `AppError` if the app fails instead."""
        try:
            request: Request = json.loads(self._connection.recv_bytes())
        except (EOFError, OSError):
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(STOP_SECONDS)
            code = self._process.returncode or 0
            how = f"was killed by signal {-code}" if code < 0 else f"ended early with exit code {code}"
            raise AppError(f"the ServerApp {how}") from None
        if request["kind"] == "error":
            raise AppError(request["message"], traceback=request["traceback"])
        if request["kind"] == "initial":
            self._on_initial(request["metrics"])
        return request

    async def readable(self) -> None:
        """Wait until `receive` would return or raise without blocking."""
        loop = asyncio.get_running_loop()
        ready = asyncio.Event()
        loop.add_reader(self._connection.fileno(), ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(self._connection.fileno())
            os.set_blocking(self._connection.fileno(), True)  # uvloop has made it non-blocking

    def answer(self, **fields: Any) -> None:
        """Answer the last request."""
        with suppress(OSError):  # `receive` reports that the app is gone
            self._connection.send_bytes(json.dumps(fields).encode())

    def wait(self) -> None:
        """Wait for the threads and exit handlers of an app that has returned: they may still write files."""
        self._process.wait()

    def interrupt(self) -> None:
        """Make `receive` and `wait` return, from another thread: interrupt the app, and kill it if it goes on."""
        self._is_interrupted = True
        self._process.send_signal(signal.SIGINT)
        timer = threading.Timer(STOP_SECONDS, self._kill)
        timer.daemon = True
        timer.start()

    def _kill(self) -> None:
        if not self._connection.closed:  # after `close`, the id may belong to another process
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(self._process.pid, signal.SIGKILL)

    def close(self) -> None:
        """Interrupt the app; after `STOP_SECONDS` kill it, with the processes that it started."""
        with self._process, self._connection:
            try:
                if not self._is_interrupted:
                    self._process.send_signal(signal.SIGINT)
                with suppress(subprocess.TimeoutExpired):
                    self._process.wait(STOP_SECONDS)
            finally:
                self._kill()
