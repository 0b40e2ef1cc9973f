"""Manually started clients that register themselves, run as real processes."""

import hashlib
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fedjob_client._tasks.rounded_upload import SECRET_FILE
from tests.support.runs import environment
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS, wait_until


class HandStarted:
    """One `fedjob-client` process with SERVER_URL in its environment."""

    def __init__(self, folder: Path, server: str, *arguments: str, port: int = 0, **variables: str) -> None:
        self.port = port or free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.log_file = folder / f"outside-{self.port}.log"
        given = {"SERVER_URL": server, "FEDJOB_PORT": str(self.port), "XDG_STATE_HOME": str(folder / "state")}
        given |= variables
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-P", "-m", "fedjob_client", *arguments],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=log,
                env=environment(**given),
                start_new_session=True,
            )

    def log(self) -> str:
        """Return the output so far."""
        return self.log_file.read_text(encoding="utf-8", errors="replace")

    def wait_for_log(self, text: str, seconds: float = WAIT_SECONDS) -> None:
        """Wait until its output contains a text."""
        wait_until(lambda: text in self.log(), lambda: f"{text!r} in the log of {self.url}:\n{self.log()}", seconds)

    def pause(self) -> None:
        """Pause the process, as if its machine were asleep."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume the process."""
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        """Kill the process."""
        self.process.kill()
        self.process.wait()


def give_rounding_secret(state: Path) -> Path:
    """Create a member's state folder with a secret that follows from its name, so that two jobs round alike."""
    state.mkdir(mode=0o700, exist_ok=True)
    (state / SECRET_FILE).write_text(hashlib.sha256(state.name.encode()).hexdigest(), encoding="ascii")
    return state


@contextmanager
def hand_started(
    folder: Path, server: str, count: int = 1, *arguments: str, **variables: str
) -> Iterator[list[HandStarted]]:
    """Start clients, and end them."""
    clients = [HandStarted(folder, server, *arguments, **variables) for _ in range(count)]
    try:
        yield clients
    finally:
        for client in clients:
            client.kill()
