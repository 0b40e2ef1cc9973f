"""A thousand clients in four pods."""

from tests.e2e.jobs import (
    JOB_SECONDS,
    MANY_ROUNDS,
    client_selector,
    digits,
    is_complete,
    job_selector,
    local_digest,
    more_rounds,
    running,
    suspend,
)
from tests.support.kubectl import RESOURCE, committed


def a_job(rounds, clients_per_pod):
    return digits(
        "hosts",
        rounds=rounds,
        clients=1000,
        group={"clientsPerPod": clients_per_pod},
        data={"name": "digits", "partition": {"scheme": "IID"}},
        roundPolicy={"clientsPerRound": 50},
        training={"epochs": 3, "batchSize": 1, "vectorize": True},
    )


def test_a_job_that_loses_a_host_and_is_suspended_completes_with_the_local_digest(kubectl, tmp_path):
    kubectl.apply(a_job(MANY_ROUNDS, 250))
    more_rounds(kubectl, "hosts")
    hosts = running(kubectl, client_selector("hosts"))
    assert len(hosts) == 4
    kubectl("delete", "pod", hosts[1], "--now")
    more_rounds(kubectl, "hosts")

    rounds = committed(suspend(kubectl, "hosts")) + 3
    assert not kubectl.names("pods", job_selector("hosts"))
    kubectl.patch(RESOURCE, "hosts", {"spec": {"suspend": False, "rounds": rounds}})
    status = kubectl.wait_for_job("hosts", is_complete, "Complete", JOB_SECONDS)
    assert status["model"]["digest"] == local_digest(tmp_path, a_job(rounds, 500))
