"""Clients in containers outside the cluster that register with a job's aggregator, and leave."""

from functools import partial

import pytest
import yaml

from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, is_complete, job_selector, users_secret
from tests.e2e.members import TOKEN, external_client, log, node_address
from tests.support.kubectl import RESOURCE, Kubectl, committed, condition
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples" / "30-external.yaml"


@pytest.fixture
def server(kubectl: Kubectl) -> str:
    """Return the URL of the aggregator of the job "external"."""
    return f"https://aggregator@{node_address(kubectl, 'external')}"


def test_two_external_clients_train_with_two_pods_then_disappear_and_one_returns(kubectl, loaded_images, server):
    kubectl("create", "secret", "generic", "door", f"--from-literal=token={TOKEN}")
    document = yaml.safe_load(EXAMPLE.read_text(encoding="utf-8"))
    document["spec"] |= {"rounds": MANY_ROUNDS, "training": {"epochs": 20, "batchSize": 16}}
    kubectl.apply(document)
    authority = users_secret(kubectl, "external", "aggregator")["ca.crt"]
    member = partial(external_client, loaded_images["client"], server, authority)
    with member() as first, member():
        status = kubectl.wait_for_job("external", lambda status: committed(status) >= 2, "round 2", JOB_SECONDS)
        assert status["clients"]["ready"] == 4
        assert "201: registered" in log(first)
    lost = kubectl.wait_for_job(
        "external",
        lambda status: (status["clients"]["ready"], status["clients"].get("lost")) == (2, 2),
        "the loss of both external clients",
        JOB_SECONDS,
    )
    assert lost["clients"]["lostIndices"] == [2, 3]
    gone = committed(lost)
    kubectl.wait_for_job("external", lambda status: committed(status) > gone + 1, "rounds of two", JOB_SECONDS)
    with member() as again:
        kubectl.wait_for_job("external", lambda status: status["clients"]["ready"] == 3, "its return", 60)
        wait_until(lambda: "trained on" in log(again), "that it takes part again", JOB_SECONDS)
        back = committed(kubectl.status("external"))
        kubectl.patch(RESOURCE, "external", {"spec": {"rounds": back + 3}})
        kubectl.wait_for_job("external", is_complete, "Complete", JOB_SECONDS)
    assert condition(kubectl.status("external"), "Complete")["status"] == "True"
    wait_until(lambda: len(kubectl.names("pods", job_selector("external"))) == 1, "the release of the clients")
