"""`fedjob run` on a terminal: the live bar, and Ctrl-C."""

import fcntl
import os
import pty
import re
import signal
import socket
import struct
import subprocess
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from select import select

import psutil
import pytest

from tests.integration.cli.test_run import SMALL
from tests.support.cluster.access import Access
from tests.support.runs import FEDJOB, RUN_SECONDS, Folder, assert_gone, environment, write_manifest
from tests.support.waiting import wait_until

CONTROL = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
CTRL_C = b"\x03"


def log_in(terminal: int) -> None:
    os.login_tty(terminal)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a shell starts background commands with it ignored


class Terminal:
    """A pseudo-terminal of 160 columns with a program in its foreground."""

    def __init__(self, command: list[str], cwd: Path) -> None:
        self.screen = ""
        self._master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 40, 160, 0, 0))
        self.process = subprocess.Popen(
            command,
            cwd=cwd,
            env=environment(TERM="xterm-256color", COLUMNS="160"),
            preexec_fn=lambda: log_in(slave),  # noqa: PLW1509 - Ctrl-C needs it; no other thread runs here
        )
        os.close(slave)

    def read(self) -> None:
        """Read the program's output, waiting briefly for it."""
        while select([self._master], [], [], 0.02)[0]:
            try:
                block = os.read(self._master, 65536)
            except OSError:  # the program has closed its end
                return
            if not block:
                return
            self.screen += CONTROL.sub("", block.decode(errors="replace"))

    def has_ended(self) -> bool:
        """Return whether the program has exited. Drain its output so that it never blocks on the terminal."""
        self.read()
        return self.process.poll() is not None

    def press(self, keys: bytes) -> None:
        """Send keystrokes."""
        os.write(self._master, keys)

    def close(self) -> None:
        """Close the terminal."""
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self._master)


@contextmanager
def terminal(command: list[str], cwd: Path) -> Iterator[Terminal]:
    shown = Terminal(command, cwd)
    try:
        yield shown
    finally:
        shown.close()


@pytest.mark.slow
def test_a_terminal_shows_a_live_bar_with_round_accuracy_and_loss(tmp_path):
    file = write_manifest(tmp_path, SMALL)
    with terminal([FEDJOB, "run", str(file)], tmp_path) as shown:
        wait_until(shown.has_ended, "the end of the run", RUN_SECONDS)
        shown.read()
        assert shown.process.returncode == 0, shown.screen
        assert re.search(r"[1-3]/3\s+.*accuracy 0\.\d+.*loss \d|[1-3]/3\s+.*loss \d.*accuracy 0\.\d+", shown.screen)
        assert "2/2 clients" in shown.screen
        assert "digest: sha256:" in shown.screen


@pytest.mark.slow
def test_a_command_shows_why_it_is_waiting(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        access = Access(url=f"http://127.0.0.1:{silent.getsockname()[1]}", token="token", ca=None)
        config = access.kubeconfig(tmp_path / "config")
        with terminal(["env", f"KUBECONFIG={config}", FEDJOB, "list", "-A"], tmp_path) as shown:
            wait_until(lambda: shown.has_ended() or "waiting for the cluster" in shown.screen, "the name of the task")
            assert shown.process.returncode is None, shown.screen
            shown.press(CTRL_C)
            wait_until(shown.has_ended, "the end of the command")
            assert "timed out" not in shown.screen


@pytest.mark.slow
def test_ctrl_c_ends_the_job_cleanly_and_shows_how_to_resume(tmp_path):
    file = write_manifest(tmp_path, {**SMALL, "spec": {**SMALL["spec"], "rounds": 100000}})
    folder = Folder(tmp_path / "run")
    with terminal([FEDJOB, "run", str(file), "--dir", str(folder.path)], tmp_path) as shown:
        wait_until(lambda: shown.has_ended() or folder.committed() >= 1, "a committed round")
        children = psutil.Process(shown.process.pid).children(recursive=True)
        shown.press(CTRL_C)
        wait_until(shown.has_ended, "the end of the run", RUN_SECONDS)
        assert shown.process.returncode == 130, shown.screen
        assert_gone(children)
        shown.read()
        assert f"fedjob resume {folder.path}" in shown.screen
        assert "Traceback" not in shown.screen
    assert children
