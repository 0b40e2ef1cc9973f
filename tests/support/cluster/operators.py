"""Runs the real operator as a process against the API server for the duration of a test."""

import http.client
import json
import os
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import psutil
import yaml

from tests.support.cluster.access import Access
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.daemons import Daemon
from tests.support.cluster.proxy import Proxy
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_ports
from tests.support.waiting import wait_until

LOG_CHARACTERS = 8000
CALL_SECONDS = 10.0
MODULE = ("-P", "-m", "fedjob_operator")
PREFIX = "FEDJOB_OPERATOR_"
DEFAULTS = yaml.safe_load((ROOT / "charts/fedjob/values.yaml").read_text(encoding="utf-8"))["jobs"]
JOBS = {
    "client": {**DEFAULTS["client"], "image": "fedjob.invalid/client:test"},
    "aggregator": {**DEFAULTS["aggregator"], "image": "fedjob.invalid/aggregator:test"},
    "network": {
        "operator": {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "fedjob-operator"}}},
        "monitoring": {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}},
    },
}


class OperatorProcess:
    """An operator that can be started, killed and started again.

    Args:
        access: API server address and credentials.
        own_namespace: Namespace of its Lease and key.
        folder: Holds its kubeconfig and its log.
        namespaces: Namespaces to watch; empty means all.
        variables: Further environment variables.
        arguments: Interpreter arguments.
    """

    def __init__(
        self,
        access: Access,
        own_namespace: str,
        folder: Path,
        *,
        namespaces: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
        arguments: Sequence[str] = MODULE,
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.own_namespace = own_namespace
        self._access = access
        self._folder = folder
        self._namespaces = namespaces
        self._variables = variables or {}
        self._arguments = arguments
        self._program: Daemon | None = None
        self._ports = (0, 0)
        self._starts = 0

    def start(self, *, wait: bool = True) -> None:
        """Start the operator and, by default, wait until it is ready."""
        self._ports = (free := free_ports(2))[0], free[1]
        self._starts += 1
        self._program = self._launch(self._folder / f"operator-{self._starts}.log")
        if wait:
            self.until_ready()

    def _launch(self, log: Path) -> Daemon:
        return Daemon.start([sys.executable, *self._arguments], log, environment=self._environment())

    def _environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("FEDJOB_")}
        ours = {
            "KUBECONFIG": str(self._access.kubeconfig(self._folder / "kubeconfig")),
            "NAMESPACE": self.own_namespace,
            # As a container that is restarted in its pod: it need not wait for the Lease that it holds.
            "IDENTITY": self._folder.name,
            "NAMESPACES": ",".join(self._namespaces),
            "JOBS": json.dumps(JOBS),
            "HOST": "127.0.0.1",
            "HEALTH_PORT": str(self._ports[0]),
            "METRICS_PORT": str(self._ports[1]),
            "LOG_LEVEL": "info",
        }
        return inherited | {PREFIX + name: value for name, value in ours.items()} | self._variables

    @property
    def process(self) -> psutil.Process:
        """The process."""
        assert self._program is not None
        return psutil.Process(self._program.process.pid)

    @property
    def is_running(self) -> bool:
        """Return whether the process is running."""
        return self._program is not None and self._program.is_running

    @property
    def returncode(self) -> int | None:
        """The exit code."""
        return self._program.process.poll() if self._program else None

    def until_ready(self) -> None:
        """Wait until the operator is ready."""

        def look() -> bool:
            assert self.is_running, f"the operator ended by itself:\n{self.log()}"
            return self.probe("/readyz")[0] == 200

        try:
            wait_until(look, "readiness of the operator")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()}") from None

    def probe(self, path: str) -> tuple[int, dict[str, Any]]:
        """Ask a health endpoint; status 0 while nothing answers."""
        try:
            status, body = self._get(self._ports[0], path)
        except (OSError, http.client.HTTPException):
            return 0, {}
        return status, json.loads(body)

    @property
    def metrics_port(self) -> int:
        """The port of its metrics."""
        return self._ports[1]

    def metrics(self) -> str:
        """Scrape the operator's metrics."""
        return self._get(self.metrics_port, "/metrics")[1]

    def _get(self, port: int, path: str) -> tuple[int, str]:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=CALL_SECONDS)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def terminate(self) -> None:
        """Send SIGTERM."""
        if self.is_running:
            self.process.terminate()

    def stop(self) -> None:
        """Terminate the operator and wait for it to exit."""
        if self._program is not None:
            self._program.stop()

    def kill(self) -> None:
        """Send SIGKILL."""
        assert self._program is not None
        with suppress(ProcessLookupError):
            self._program.process.kill()
        self._program.process.wait()

    def log(self) -> str:
        """Return the log, across all restarts."""
        files = sorted(self._folder.glob("operator-*.log"))
        return "\n".join(file.read_text(encoding="utf-8", errors="replace") for file in files)

    def report(self) -> str:
        """Return the tail of the log for a failure message."""
        return self.log()[-LOG_CHARACTERS:]


_NUMBERS = count(1)


class Operators:
    """Starts operators, each with a namespace of its own for its Lease and key.

    Args:
        cluster: The cluster to run against.
        folder: Holds their logs.
    """

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        self._operators: list[OperatorProcess] = []

    def start(
        self,
        *namespaces: str,
        proxy: Proxy | None = None,
        beside: OperatorProcess | None = None,
        access: Access | None = None,
        own_namespace: str | None = None,
        reach: str = "direct",
        wait: bool = True,
        **variables: str,
    ) -> OperatorProcess:
        """Start an operator.

        Args:
            namespaces: Namespaces to watch; empty means all.
            proxy: Proxy in front of the API server.
            beside: Another operator whose Lease and key it shares.
            access: Credentials; the administrator's by default.
            own_namespace: Namespace of its Lease and key; created if omitted.
            reach: Route to pods: ``direct``, or ``api-proxy``, which uses the proxy.
            wait: Whether to wait until it is ready.
            variables: Further environment variables.
        """
        number = next(_NUMBERS)
        own = own_namespace or (beside.own_namespace if beside else None)
        if own is None:
            own = f"operator-{number}"
            self._cluster.server.create_namespace(own)
        who = access or self._cluster.access
        operator = OperatorProcess(
            who.at(proxy.url) if proxy else who,
            own,
            self._folder / f"operator-{number}",
            namespaces=namespaces,
            variables={"FEDJOB_OPERATOR_REACH": reach, **variables},
        )
        self._operators.append(operator)
        operator.start(wait=wait)
        return operator

    def close(self) -> None:
        """Stop them all, at the same time."""
        for operator in self._operators:
            operator.terminate()
        for operator in self._operators:
            operator.stop()

    def report(self) -> str:
        """Return their logs for a failure message."""
        return "\n".join(operator.report() for operator in self._operators)


def tracebacks(operator: OperatorProcess) -> list[str]:
    """Return the lines of an operator's log that report an unexpected error.

    The error that kopf logs when a watch is refused, before all watches restart, is expected.
    """
    found, logger = [], ""
    for line in operator.log().splitlines():
        if header := _HEADER.match(line):
            logger = header["logger"]
        if "; restarting in " in line or ("Traceback" in line and not logger.startswith("kopf._core.reactor")):
            found.append(line)
    return found


_HEADER = re.compile(r"^\d{4}-\d\d-\d\d [\d:,]+ [A-Z]+ (?P<logger>[\w.]+): ")
