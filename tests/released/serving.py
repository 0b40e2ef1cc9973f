"""A server with its members, from the programs of any release."""

import re
import subprocess
import tempfile
import urllib.error
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.runs import Folder, environment, fedjob
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

SITES = ("north", "south", "lake")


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


def train_session(folder, number, programs):
    """Train a session with ``server`` and ``site`` of the stored data; return its status."""
    port, session = free_port(), Folder(folder / "server" / f"session-{number}")
    url = f"http://127.0.0.1:{port}"
    site = ("--site", "site/site.yaml", "--state-dir", "site/state", "--port", "0", "--server-url", url)
    with (
        started(programs / "fedjob", "server", "server.yaml", "--dir=server", f"--port={port}", cwd=folder) as (
            _,
            said,
        ),
        started(programs / "fedjob-client", *site, cwd=folder) as (_, logged),
    ):
        wait_until(lambda: "201: registered" in logged(), lambda: f"the member\n{said()}\n{logged()}")
        wait_until(lambda: session.document() or _is_accepted(url), lambda: f"a session\n{said()}")
        wait_until(lambda: f"session {number} has finished" in said(), lambda: f"its end\n{said()}\n{logged()}")
    return session.document()["status"]


def at_site(programs, folder, *words):
    """Run a command of the client in a site's folder; return its output."""
    done = fedjob(*words, "--state-dir=state", cwd=folder, program=str(programs / "fedjob-client"))
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def list_analysis(programs, folder, file):
    """Add the entry for a job that `fedjob-client check` prints to the policy of each site."""
    for site in SITES:
        check = ("check", f"../{file}", "--site=site.yaml", "--state-dir=state")
        refused = fedjob(*check, cwd=folder / site, program=str(programs / "fedjob-client"))
        (entry,) = re.findall(r"analyses there: (.*)", refused.stdout + refused.stderr)
        with (folder / site / "site.yaml").open("a") as policy:
            policy.write(f"analyses:\n- {entry}\n")


def run_with_sites(folder, file, name, programs):
    """Run a job with the recorded sites; return its folder."""
    address, tokens = f"127.0.0.1:{free_port()}", folder / "tokens"
    options = ("--site=site.yaml", "--state-dir=state", "--port=0", f"--server-url=http://{address}")
    tokens.mkdir(exist_ok=True)
    words = (programs / "fedjob", "run", file, "--dir", name, "--listen", address)
    with ExitStack() as stack:
        for site in SITES:
            (tokens / site).write_text(f"token-of-{site}")
        process, said = stack.enter_context(started(*words, cwd=folder, FEDJOB_MEMBER_TOKENS=str(tokens)))
        for site in SITES:
            token = {"FEDJOB_REGISTRATION_TOKEN": f"token-of-{site}"}
            stack.enter_context(started(programs / "fedjob-client", *options, cwd=folder / site, **token))
        wait_until(lambda: process.poll() is not None, said)
        assert process.returncode == 0, said()
    return Folder(folder / name)


def _is_accepted(url):
    try:
        with urllib.request.urlopen(urllib.request.Request(f"{url}/training", method="POST"), timeout=60):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False
