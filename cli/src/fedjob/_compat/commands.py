"""Keep names of release 0.1.0 working for programs that import them, above all its wrapper of ``kubectl``.

fedjob itself uses none of them. `fedjob_protocol._compat.old_names` redirects the old import paths here.
"""

import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from fedjob._cli.output import answer, wants_json
from fedjob._cli.terminal import waiting
from fedjob._cluster import job
from fedjob._cluster.client import ANSWER_SECONDS, Cluster, parsed, with_permission
from fedjob._cluster.logs import failure_lines
from fedjob._errors import ClusterError, FedjobError, UsageError
from fedjob._results.source import Source, source_of
from fedjob_operator._api.types import Document
from fedjob_protocol.aggregator_api import LoggedFailure

CommandError = FedjobError
CALL_SECONDS: Final = 60
"""Timeout of kubectl, which may have to log in."""
PROXY_SECONDS: Final = 15.0
"""Timeout for the start of kubectl proxy."""
_LOG_LINES: Final = re.compile(r"^[EIW][0-9]{4} .*\n?", re.MULTILINE)
"""Log lines of kubectl, which precede its error message."""


class Kubectl(Cluster):
    """Kubectl for one namespace of one cluster; ``None`` means the current one."""

    def command(self, *arguments: str) -> list[str]:
        """Return a command line.

        Raises:
            FedjobError: If kubectl is not installed.
        """
        executable = shutil.which("kubectl")
        if executable is None:
            raise UsageError("kubectl is not on PATH; commands for a cluster need it")
        where = ["--namespace", self.namespace] if self.namespace else []
        where += ["--context", self.context] if self.context else []
        return [executable, *where, *arguments]

    def run(self, *arguments: str, text: str | None = None) -> str:
        """Run kubectl and return its output.

        Raises:
            FedjobError: If it fails, with its error message.
        """
        command = self.command(*arguments, f"--request-timeout={ANSWER_SECONDS}s")
        try:
            with waiting(f"waiting for kubectl {arguments[0]}"):
                done = subprocess.run(  # noqa: S603 - the user's own kubectl
                    command,
                    input=text,
                    capture_output=True,
                    text=True,
                    errors="replace",
                    check=False,
                    timeout=CALL_SECONDS,
                )
        except subprocess.TimeoutExpired:
            raise ClusterError(f"kubectl {arguments[0]} timed out after {CALL_SECONDS} s") from None
        except OSError as error:
            raise ClusterError(f"{command[0]} cannot be run: {error.strerror or error}") from error
        if done.returncode != 0:
            message = _LOG_LINES.sub("", done.stderr or done.stdout).strip()
            if re.search("connection .*refused", message):
                message = "no cluster answers at the address of your kubeconfig; see kubectl cluster-info"
            raise ClusterError(with_permission(f"kubectl: {message}"))
        return done.stdout

    def read(self, *arguments: str) -> Document:
        """Run kubectl and return its output, a JSON object.

        Raises:
            FedjobError: If it fails, or prints something else.
        """
        return parsed(self.run(*arguments, "--output=json"))

    def show(self, *arguments: str, text: str | None = None) -> None:
        """Run kubectl, and print its output as a result of this command.

        Raises:
            FedjobError: If it fails.
        """
        if wants_json():
            answer(parsed(self.run(*arguments, "--output=json", text=text)))  # the last --output counts
        else:
            answer(None, self.run(*arguments, text=text).strip())

    @contextmanager
    def proxy(self) -> Iterator[Path]:
        """Run ``kubectl proxy`` and yield its socket, which only this user can open.

        Raises:
            FedjobError: If it does not start.
        """
        with tempfile.TemporaryDirectory(prefix="fedjob-") as folder:
            socket = Path(folder) / "proxy"
            log = Path(folder) / "log"
            with log.open("wb") as output:
                child = subprocess.Popen(  # noqa: S603 - the user's own kubectl
                    self.command("proxy", f"--unix-socket={socket}"),
                    stdout=output,
                    stderr=output,
                    stdin=subprocess.DEVNULL,
                    start_new_session=True,
                )
            try:
                deadline = time.monotonic() + PROXY_SECONDS
                while not socket.exists():
                    if child.poll() is not None or time.monotonic() > deadline:
                        raise ClusterError(f"kubectl proxy did not start: {log.read_text('utf-8', 'replace').strip()}")
                    time.sleep(0.02)
                socket.chmod(0o600)
                yield socket
            finally:
                child.terminate()
                child.wait()


class ClusterJob(job.ClusterJob):
    """A job on a cluster; ``proxy`` is ignored."""

    def __init__(self, kubectl: Cluster, name: str, proxy: Path, *, starts_aggregator: bool = False) -> None:  # noqa: ARG002
        super().__init__(kubectl, name, starts_aggregator=starts_aggregator)


@contextmanager
def opened(target: str, kubectl: Cluster | None) -> Iterator[Source]:
    """Yield a run on this machine, or a job on a cluster."""
    yield source_of(target, kubectl)


def describe(failure: LoggedFailure) -> list[str]:
    """Return the lines of a failure, each with its origin."""
    return [str(line) for line in failure_lines(failure)]
