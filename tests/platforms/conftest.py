"""The fixtures of `tests/api`, with a node that honours scheduling gates."""

from collections.abc import Iterator

import pytest

from tests.api import conftest as api
from tests.platforms.node import GatedKubelet
from tests.support.cluster.apiserver import ApiServer
from tests.support.cluster.cluster import Cluster

api_server, shared_operator, namespace, home = api.api_server, api.shared_operator, api.namespace, api.home
call, pytest_runtest_makereport = api.call, api.pytest_runtest_makereport


@pytest.fixture(scope="session")
def cluster(api_server: ApiServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The API server with a fake node, which has more GPUs than any queue."""
    cluster = Cluster(api_server, tmp_path_factory.mktemp("node"), node=GatedKubelet)
    cluster.set_gpus(64)
    yield cluster
    cluster.close()
    assert cluster.node_errors() == []
