"""The whole example notebook, against a real API server whose pods are processes."""

from contextlib import closing

from tests.support.cluster.apiserver import ApiServer, find_assets
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.operators import Operators
from tests.support.notebooks import execute_example
from tests.support.repository import ROOT


def test_a_pytorch_model_from_a_cell_gives_the_local_digest_on_a_cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp
    with ApiServer.start(folder("api"), find_assets()) as server:
        server.apply(ROOT / "crds")
        server.start_controllers()
        server.create_namespace("study")
        with (
            closing(Cluster(server, folder("node"))) as cluster,
            closing(Operators(cluster, folder("operators"))) as operators,
            cluster.proxy() as proxy,
        ):
            operators.start()
            config = cluster.access.at(proxy.url).kubeconfig(folder("user") / "config", "study")
            shown = execute_example(folder("notebook"), KUBECONFIG=str(config))
    assert "All keys matched" in str(shown)
    assert "same digest: True" in str(shown)
