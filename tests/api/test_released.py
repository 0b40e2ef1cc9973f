"""A release's job, and its scripts, on an API server with today's CRD and operator."""

import pytest

from tests.released.recording.on_api_server import use_a_cluster
from tests.released.releases import RELEASES
from tests.released.surface import broken, keys


def own_keys(outputs):
    """Leave out the metadata: they are the API server's."""
    return [key for key in keys(outputs, "") if ".metadata." not in key]


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_the_keys_of_the_commands_for_clusters_are_kept(release, cluster, home, call, tmp_path):
    today = use_a_cluster(cluster, home, call, tmp_path)
    assert broken(own_keys(release.read("cluster.json")["outputs"]), own_keys(today["outputs"])) == []
