"""Run commands as a user does, with calls that every system has."""

import json
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import psutil

from fedjob_protocol._runtime.system import DETACHED
from tests.support.runs import RUN_SECONDS, assert_gone, environment
from tests.support.waiting import wait_until


class Command:
    """A Python process in the background."""

    def __init__(self, arguments, log: Path, variables) -> None:
        self._log = log
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, *map(str, arguments)],
                cwd=log.parent,
                env=environment(**variables),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                **DETACHED,
            )

    @property
    def output(self) -> str:
        """Standard output and error so far."""
        return self._log.read_text(encoding="utf-8", errors="replace")

    def shows(self, text: str) -> None:
        """Wait until it has printed a text."""
        wait_until(lambda: self.process.poll() is not None or text in self.output, lambda: f"{text} in {self.output}")
        assert text in self.output, self.output

    def ends(self, code: int = 0) -> str:
        """Wait for this exit code, and return the output."""
        assert self.process.wait(RUN_SECONDS) == code, self.output
        return self.output

    def interrupt(self) -> None:
        """Ask it to stop."""
        self.process.send_signal(signal.CTRL_BREAK_EVENT if sys.platform == "win32" else signal.SIGTERM)

    def kill(self) -> None:
        """Kill it, and wait until its children have ended by themselves."""
        children = []
        if self.process.poll() is None:
            with suppress(psutil.NoSuchProcess):
                children = psutil.Process(self.process.pid).children(recursive=True)
        self.process.kill()
        self.process.wait()
        assert_gone(children)


class Laptop(ExitStack):
    """Starts commands in a folder, and kills those that are left."""

    def __init__(self, folder: Path, **variables: str) -> None:
        super().__init__()
        self._folder, self._variables, self._count = folder, variables, 0

    def python(self, *arguments: object, **variables: str) -> Command:
        """Start the interpreter."""
        self._count += 1
        command = Command(arguments, self._folder / f"command-{self._count}.log", self._variables | variables)
        self.callback(command.kill)
        return command

    def fedjob(self, *arguments: object, **variables: str) -> Command:
        """Start a command of fedjob."""
        return self.python("-P", "-m", "fedjob", *arguments, **variables)


def fetch(url: str, body: object = None, *, token: str = "") -> str:
    """GET a URL, or POST a body as JSON, without a proxy."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, {"Content-Type": "application/json", **({"Fedjob-Token": token} if token else {})})
    with build_opener(ProxyHandler({})).open(request, timeout=RUN_SECONDS) as response:
        return response.read().decode()
