"""Fixtures for tests on a real API server: one server per test process and one namespace per test.

Each pytest worker has its own server, ready in about 4 s. A CRD is cluster-wide, so parallel tests on one server would
interfere with each other.
"""

import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import IO

import pytest

from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.node_logs import LoggingKubelet
from tests.support.cluster.operators import OperatorProcess, Operators, tracebacks
from tests.support.cluster.proxy import Proxy
from tests.support.repository import ROOT
from tests.support.runs import FEDJOB, PROGRAMS, environment, fedjob

COMMAND_SECONDS = 120.0
_NUMBERS = count(1)


class Commands:
    """Runs commands with a kubeconfig that points to one namespace of the API server.

    Args:
        cluster: The API server, with a fake node.
        proxy: Proxy for the API server, which itself refuses to call the pods' loopback addresses.
        namespace: Namespace of the jobs.
        folder: Working directory.
    """

    def __init__(self, cluster: Cluster, proxy: Proxy, namespace: str, folder: Path) -> None:
        self._cluster, self._proxy, self._namespace, self._folder = cluster, proxy, namespace, folder

    def __call__(
        self, *arguments: object, program: str = FEDJOB, token: str | None = None
    ) -> "subprocess.CompletedProcess[str]":
        """Run a command to completion."""
        return fedjob(*arguments, cwd=self._folder, timeout=COMMAND_SECONDS, program=program, **self._settings(token))

    @contextmanager
    def started(self, *arguments: object) -> Iterator[IO[str]]:
        """Yield the output of a command that runs until the block ends."""
        settings = {"cwd": self._folder, "env": environment(**self._settings()), "text": True}
        command = [FEDJOB, *map(str, arguments)]
        with subprocess.Popen(command, **settings, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as child:
            assert child.stdout
            try:
                yield child.stdout
            finally:
                child.terminate()

    def _settings(self, token: str | None = None) -> dict[str, str]:
        access = self._cluster.access
        self._proxy.token = token or access.token
        config = replace(access.at(self._proxy.url), token=self._proxy.token).kubeconfig(
            self._folder / "user.kubeconfig", self._namespace
        )
        return {"KUBECONFIG": str(config), "PATH": str(PROGRAMS)}  # without kubectl


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark every test of this folder."""
    for item in items:
        if item.path.is_relative_to(ROOT / "tests/api"):
            item.add_marker(pytest.mark.api)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip all of them from one place, so that the summary has one line. Logins need only kubectl."""
    if item.path.is_relative_to(ROOT / "tests/api") and item.path.name != "test_login_like_kubectl.py":
        find_assets()


@pytest.fixture(scope="session")
def api_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """An API server with the FederatedJob CRD and the cleanup controllers."""
    assets = find_assets()
    with ApiServer.start(tmp_path_factory.mktemp("api-server"), assets) as server:
        server.apply(ROOT / "crds")
        server.start_controllers()
        yield server


@pytest.fixture
def namespace(api_server: ApiServer) -> str:
    """A namespace of the test's own."""
    name = f"test-{next(_NUMBERS)}"
    api_server.create_namespace(name)
    return name


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Show the end of the logs with a failure."""
    report = yield
    server = getattr(item, "funcargs", {}).get("api_server")
    if report.failed and isinstance(server, ApiServer):
        report.sections.append(("API server", server.logs()))
    for name in ("operators", "shared_operator"):
        operators = getattr(item, "funcargs", {}).get(name)
        if report.failed and isinstance(operators, Operators | OperatorProcess):
            report.sections.append((name, operators.report()))
    return report


@pytest.fixture(scope="session")
def cluster(api_server: ApiServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The API server with a fake node, on which pods are processes."""
    cluster = Cluster(api_server, tmp_path_factory.mktemp("node"), node=LoggingKubelet)
    yield cluster
    cluster.close()
    assert cluster.node_errors() == []


@pytest.fixture
def operators(cluster: Cluster, namespace: str, tmp_path: Path) -> Iterator[Operators]:
    """Starts operators. They and the contents of the test's namespace are removed after the test."""
    operators = Operators(cluster, tmp_path)
    yield operators
    operators.close()
    cluster.clear(namespace)


@pytest.fixture(scope="module")
def shared_operator(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OperatorProcess]:
    """A cluster-wide operator shared by a test module that does not disturb it. It must log no errors."""
    cluster.clear_all()  # otherwise it would reconcile leftovers of the CRD tests
    operators = Operators(cluster, tmp_path_factory.mktemp("operators"))
    operator = operators.start()
    yield operator
    operators.close()
    assert tracebacks(operator) == [], operator.log()


@pytest.fixture
def home(cluster: Cluster, shared_operator: OperatorProcess, namespace: str) -> Iterator[str]:
    """A namespace managed by the shared operator, cleared after the test."""
    yield namespace
    cluster.clear(namespace)


@pytest.fixture
def call(cluster: Cluster, home: str, tmp_path: Path) -> Iterator[Commands]:
    """Runs commands as a user whose kubeconfig points to the test's namespace."""
    with cluster.proxy() as proxy:
        yield Commands(cluster, proxy, home, tmp_path)


@pytest.fixture
def operator(operators: Operators, namespace: str) -> OperatorProcess:
    """An operator of the test's namespace."""
    return operators.start(namespace)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """An empty folder shared with the trainers."""
    path = tmp_path / "steered"
    path.mkdir()
    return path
