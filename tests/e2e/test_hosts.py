"""A thousand clients in four pods."""

import pytest

from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, client_selector, digits, is_complete, running
from tests.support.kubectl import RESOURCE, committed
from tests.support.packings import completed
from tests.support.runs import write_manifest


def a_job(rounds, clients_per_pod, training):
    return digits(
        "hosts",
        rounds=rounds,
        clients=1000,
        group={"clientsPerPod": clients_per_pod},
        data={"name": "digits", "partition": {"scheme": "IID"}},
        roundPolicy={"clientsPerRound": 50},
        **({"training": training} if training else {}),
    )


@pytest.mark.parametrize(
    "training", [None, {"epochs": 3, "batchSize": 1, "vectorize": True}], ids=["loop", "vectorized"]
)
def test_a_job_whose_host_is_killed_completes_with_the_local_digest(kubectl, tmp_path, training):
    def two_more_rounds():
        due = max(committed(kubectl.status("hosts")), 0) + 2
        kubectl.wait_for_job("hosts", lambda status: committed(status) >= due, f"round {due}", JOB_SECONDS)

    kubectl.apply(a_job(MANY_ROUNDS, 250, training))
    two_more_rounds()
    hosts = running(kubectl, client_selector("hosts"))
    assert len(hosts) == 4
    kubectl("delete", "pod", hosts[1], "--now")
    two_more_rounds()

    # The number of rounds cannot be lowered below the committed ones, so these must stand still.
    kubectl.patch(RESOURCE, "hosts", {"spec": {"suspend": True}})
    status = kubectl.wait_for_job("hosts", lambda status: status.get("phase") == "Suspended", "Suspended", JOB_SECONDS)
    rounds = committed(status) + 3
    kubectl.patch(RESOURCE, "hosts", {"spec": {"suspend": False, "rounds": rounds}})
    status = kubectl.wait_for_job("hosts", is_complete, "Complete", JOB_SECONDS)

    local = completed(write_manifest(tmp_path, a_job(rounds, 500, training)), "run")
    assert status["model"]["digest"] == local.digests()[-1]
