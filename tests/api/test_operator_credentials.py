"""The credentials that each pod of a job receives on a real API server."""

import base64

import psutil
import pytest

from tests.support.cluster.jobs import a_steered_job, hold, release


@pytest.mark.cold
def test_the_environment_of_each_pod_holds_its_own_credentials_and_no_others(cluster, home, folder):
    hold(folder, 1)
    cluster.submit(home, a_steered_job("j", folder, clients=3))
    cluster.until_committed(home, "j", 0)

    secrets = [base64.b64decode(text) for item in cluster.api.list("secrets", home) for text in item["data"].values()]
    held = {}
    for pod in cluster.pods(home, "j"):
        process = psutil.Process(cluster.pid((home, pod["metadata"]["name"])))
        values = {value.encode() for value in process.environ().values()}
        held[pod["metadata"]["name"]] = values & set(secrets)
        assert held[pod["metadata"]["name"]] == {value.encode() for value in cluster.credentials(pod).values()}

    assert len(held) == 4
    assert [len(values) for values in held.values()] == [2] * 4
    assert len(set().union(*held.values())) == 8, "no two pods share one"
    release(folder, 1)
