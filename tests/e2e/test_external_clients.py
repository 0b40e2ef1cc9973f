"""Clients in containers outside the cluster that register with a job's aggregator, and leave."""

import json
import urllib.request
from contextlib import ExitStack

import pytest
import yaml

from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, is_complete, job_selector
from tests.e2e.members import NETWORK, TOKEN, external_client, log, node_address
from tests.support.kubectl import RESOURCE, Kubectl, command, committed, condition
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_ports
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples" / "30-external.yaml"


@pytest.fixture
def server(kubectl: Kubectl) -> str:
    """Return the URL of the aggregator of the job "external"."""
    return f"http://{node_address(kubectl, 'external')}"


def test_two_external_clients_train_with_two_pods_then_disappear_and_one_returns(kubectl, loaded_images, server):
    kubectl("create", "secret", "generic", "door", f"--from-literal=token={TOKEN}")
    document = yaml.safe_load(EXAMPLE.read_text(encoding="utf-8"))
    document["spec"] |= {"rounds": MANY_ROUNDS, "training": {"epochs": 20, "batchSize": 16}}
    kubectl.apply(document)
    with external_client(loaded_images["client"], server) as first, external_client(loaded_images["client"], server):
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
    with external_client(loaded_images["client"], server) as again:
        kubectl.wait_for_job("external", lambda status: status["clients"]["ready"] == 3, "its return", 60)
        wait_until(lambda: "trained on" in log(again), "that it takes part again", JOB_SECONDS)
        back = committed(kubectl.status("external"))
        kubectl.patch(RESOURCE, "external", {"spec": {"rounds": back + 3}})
        kubectl.wait_for_job("external", is_complete, "Complete", JOB_SECONDS)
    assert condition(kubectl.status("external"), "Complete")["status"] == "True"
    wait_until(lambda: len(kubectl.names("pods", job_selector("external"))) == 1, "the release of the clients")


def test_a_server_in_a_container_trains_with_clients_in_others(loaded_images):
    """All listen on port 5000 of their container, which is published at another one."""
    client = loaded_images["client"]
    url, *urls = [f"http://127.0.0.1:{port}" for port in free_ports(3)]
    options = ("--tmpfs", "/data:uid=10001", *published(url))
    with external_client(client.replace("/client:", "/server:"), "", *options) as server, ExitStack() as stack:
        address = f'{{{{(index .NetworkSettings.Networks "{NETWORK}").IPAddress}}}}'
        inside = f"http://{command('docker', 'inspect', '--format', address, server).strip()}:5000"
        for each in urls:
            name = stack.enter_context(external_client(client, inside, "--env", f"CLIENT_URL={each}", *published(each)))
            wait_until(
                lambda name=name: "201: registered" in log(name), lambda name=name: f"its registration: {log(name)}"
            )
        with urllib.request.urlopen(f"{url}/clients", timeout=60) as answer:
            assert [listed["client_url"] for listed in json.load(answer)["clients"]] == urls
        assert json.loads(post(f"{url}/training", {"rounds": 2}))["clients"] == 2
        wait_until(lambda: "session 1 has finished" in log(server), "the end of the session", JOB_SECONDS)
        wait_until(lambda: b"Status: IDLE" in urllib.request.urlopen(url, timeout=60).read(), "an idle server")
        for each in (url, *urls):
            assert json.loads(post(f"{each}/predict", {"inputs": [[0.0] * 64]}))["round"] == 2


def published(url: str) -> tuple[str, str]:
    """Return the `docker run` option that publishes a container's port 5000 at a host address."""
    return "--publish", f"{url.removeprefix('http://')}:5000"


def post(url: str, body: object) -> bytes:
    """Send JSON, and return the answer."""
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.read()
