"""Start a Flower app's ``ServerApp`` in a child process, and answer the JSON requests that it sends."""

import asyncio
import json
import os
import signal
import subprocess
import threading
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import IO, Any, TypeAlias

from fedjob._errors import ProgramError
from fedjob._local.processes import STOP_SECONDS, child_environment
from fedjob_protocol._runtime.child import Child
from fedjob_protocol._runtime.link import LinkError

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
        self._child = Child(
            ["fedjob_client.flower._server_app", *run_config],
            stdin=subprocess.DEVNULL,
            stdout=output,
            cwd=folder,
            env=child_environment(),
        )

    def receive(self) -> Request:
        """Wait for the next request; raise `AppError` if the app fails instead."""
        try:
            request: Request = json.loads(self._child.link.receive())
        except LinkError:
            code = self._child.exit_code() or 0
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
        loop.add_reader(self._child.link.fileno(), ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(self._child.link.fileno())
            os.set_blocking(self._child.link.fileno(), True)  # uvloop has made it non-blocking

    def answer(self, **fields: Any) -> None:
        """Answer the last request."""
        with suppress(LinkError):  # `receive` reports that the app is gone
            self._child.link.send(json.dumps(fields).encode())

    def wait(self) -> None:
        """Wait for the threads and exit handlers of an app that has returned: they may still write files."""
        self._child.process.wait()

    def interrupt(self) -> None:
        """Make `receive` and `wait` return, from another thread: interrupt the app, and kill it if it goes on."""
        self._is_interrupted = True
        self._child.process.send_signal(signal.SIGINT)
        timer = threading.Timer(STOP_SECONDS, self._child.kill)
        timer.daemon = True
        timer.start()

    def close(self) -> None:
        """Interrupt the app; after `STOP_SECONDS` kill it, with the processes that it started."""
        with closing(self._child), suppress(subprocess.TimeoutExpired):
            if not self._is_interrupted:
                self._child.process.send_signal(signal.SIGINT)
            self._child.process.wait(STOP_SECONDS)
