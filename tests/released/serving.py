"""A server and a member, each of any release."""

import subprocess
import tempfile
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from tests.support.runs import Folder, environment
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until


@contextmanager
def started(*words, cwd, **variables):
    """Run a program during the block; yield its process and a function that returns its output."""
    with tempfile.NamedTemporaryFile() as log:
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
        with subprocess.Popen([*map(str, words)], cwd=cwd, env=environment(**variables), **streams) as process:
            try:
                yield process, Path(log.name).read_text
            finally:
                process.terminate()


def train_session(folder, number, *, server, member):
    """Train a session with ``server`` and ``site`` of the stored data, each from its programs; return its status."""
    port, session = free_port(), Folder(folder / "server" / f"session-{number}")
    url = f"http://127.0.0.1:{port}"
    site = ("--site", "site/site.yaml", "--state-dir", "site/state", "--port", "0", "--server-url", url)
    with (
        started(server / "fedjob", "server", "server.yaml", "--dir=server", f"--port={port}", cwd=folder) as (_, said),
        started(member / "fedjob-client", *site, cwd=folder) as (_, logged),
    ):
        wait_until(lambda: "201: registered" in logged(), lambda: f"the member\n{said()}\n{logged()}")
        wait_until(lambda: session.document() or _is_accepted(url), lambda: f"a session\n{said()}")
        wait_until(lambda: f"session {number} has finished" in said(), lambda: f"its end\n{said()}\n{logged()}")
    return session.document()["status"]


def _is_accepted(url):
    try:
        with urllib.request.urlopen(urllib.request.Request(f"{url}/training", method="POST"), timeout=60):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False
