"""Fixtures for chart tests: helm, rendered charts, and an API server that helm can install into."""

import json
from collections.abc import Iterator
from itertools import count

import pytest

from tests.chart.helm import Helm
from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.repository import ROOT

_NUMBERS = count(1)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark every test of this folder."""
    for item in items:
        if item.path.is_relative_to(ROOT / "tests/chart"):
            item.add_marker(pytest.mark.chart)


@pytest.fixture(scope="session")
def helm() -> Helm:
    """Helm without a cluster."""
    return Helm()


@pytest.fixture(scope="module")
def api_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """An API server per test module, without the FederatedJob CRD."""
    assets = find_assets()
    with ApiServer.start(tmp_path_factory.mktemp("api-server"), assets) as server:
        yield server


@pytest.fixture
def installing(api_server: ApiServer) -> Iterator[Helm]:
    """Helm on that API server; releases and CRD are gone after the test."""
    helm = Helm(api_server.kubeconfig(api_server.folder / "helm.kubeconfig"))
    yield helm
    for release in json.loads(helm.run("list", "--all-namespaces", "--output", "json")):
        helm.uninstall(release["name"], release["namespace"])
    api_server.delete_crds(*(file.stem for file in (ROOT / "crds").glob("*.yaml")))


@pytest.fixture
def namespace(api_server: ApiServer) -> str:
    """A namespace of the test's own."""
    name = f"test-{next(_NUMBERS)}"
    api_server.create_namespace(name)
    return name
