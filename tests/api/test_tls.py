"""Whole jobs with TLS on a real API server, whose pods are processes on loopback."""

import json
import ssl
from base64 import b64decode

import pytest
import requests
import urllib3

from fedjob_protocol._numerics.tensors import sha256_of
from tests.api.test_operator_warm_start import begun_with
from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.cluster.scraping import scraped
from tests.support.outside import hand_started
from tests.support.waiting import WAIT_SECONDS, wait_until

OUTSIDE = [{"name": "outside", "external": {"minClients": 1}}]


def digest(cluster, home, name):
    status = cluster.until_phase(home, name, "Complete", "Failed")
    assert status["phase"] == "Complete", status["message"]
    return status["model"]["digest"]


def join(cluster, home, name, pod, folder):
    """Start a member with what the registration Secret holds."""
    (secret,) = [
        item for item in cluster.api.list("secrets", home) if item["metadata"]["name"].endswith("registration")
    ]
    assert secret["metadata"]["name"].startswith(name)
    (folder / "ca.crt").write_bytes(b64decode(secret["data"]["ca.crt"]))
    url, token = f"https://aggregator@{pod['status']['podIP']}:9000", b64decode(secret["data"]["token"]).decode()
    return hand_started(folder, url, 1, "--server-ca", str(folder / "ca.crt"), FEDJOB_REGISTRATION_TOKEN=token)


def test_a_job_that_loses_its_leader_ends_with_the_same_digest_and_no_pod_answers_plain(
    cluster, home, folder, tmp_path
):
    hold(folder, 2)
    cluster.submit(home, a_steered_job("calm", tmp_path / "calm", evaluated=True))
    cluster.submit(home, a_steered_job("j", folder, evaluated=True, aggregator={"replicas": 3}))
    cluster.until_committed(home, "j", 1)
    pods = wait_until(
        lambda: (found := cluster.pods(home, "j")) and all(map(is_ready, found)) and found, "all pods to be ready"
    )
    assert len(pods) == 6
    for pod in pods:
        address, (http, metrics) = pod["status"]["podIP"], pod["spec"]["containers"][0]["ports"]
        for port in (http["containerPort"], metrics["containerPort"]):
            with pytest.raises(requests.ConnectionError, match="Connection aborted"):
                requests.get(f"http://{address}:{port}/health", timeout=WAIT_SECONDS)
        assert "build_info" in scraped(pod)

    cluster.api.delete("pods", home, cluster.status(home, "j")["aggregator"]["leader"], gracePeriodSeconds=0)
    release(folder, 2)
    assert digest(cluster, home, "j") == digest(cluster, home, "calm")


def is_ready(pod):
    return any(item["type"] == "Ready" and item["status"] == "True" for item in pod["status"].get("conditions", []))


def test_the_model_of_hosts_is_served_and_pulled_also_from_the_kept_volume(cluster, home, call, tmp_path):
    spec = {"clients": 4, "group": {"clientsPerPod": 2}, "serve": {"replicas": 1}}
    cluster.submit(home, a_job("j", **spec))
    final, claim = digest(cluster, home, "j"), f"pvc/j-{cluster.job(home, 'j')['metadata']['uid'][:8]}-aggregator-0"
    (tmp_path / "rows.csv").write_text("1,0,0\n")
    wait_until(lambda: any(map(is_ready, cluster.pods(home, "j", "server"))), "a model server")
    assert json.loads(call("predict", "j", "--inputs", "rows.csv", "-o", "json").stdout)["round"] == 2
    (server,) = cluster.pods(home, "j", "server")
    secret = cluster.api.get("secrets", home, server["metadata"]["annotations"]["fedjob.dev/reader-secret"])["data"]
    context = ssl.create_default_context(cadata=b64decode(secret["ca.crt"]).decode())
    with urllib3.HTTPSConnectionPool(
        server["status"]["podIP"], 8000, ssl_context=context, server_hostname="j-serve"
    ) as pool:
        for headers, expected in (({}, 401), ({"Fedjob-Token": b64decode(secret["token"]).decode()}, 200)):
            assert pool.request("POST", "/predict", json={"inputs": [[1, 0, 0]]}, headers=headers).status == expected

    for target, file in (("j", tmp_path / "live"), (claim, tmp_path / "kept")):
        pulled = call("model", "pull", target, "--file", file)
        assert pulled.returncode == 0, pulled.stderr
        assert sha256_of(file) == final
        if target == "j":
            cluster.delete(home, "j")
            wait_until(lambda: not cluster.pods(home, "j"), "the end of the pods")


def test_a_member_verifies_a_standby_which_forwards_to_the_leader(cluster, home, tmp_path):
    cluster.submit(home, a_job("j", clientGroups=OUTSIDE, aggregator={"replicas": 3}))
    leader = cluster.until(home, "j", lambda status: status.get("aggregator", {}).get("leader"), "a leader")

    def standby():
        return next(
            (pod for pod in cluster.pods(home, "j") if pod["metadata"]["name"] != leader and is_ready(pod)), None
        )

    with join(cluster, home, "j", wait_until(standby, "a standby"), tmp_path):
        assert digest(cluster, home, "j")


def test_a_member_begins_with_the_model_of_another_job(cluster, home, tmp_path):
    cluster.submit(home, a_job("first", clients=1, rounds=1))
    cluster.submit(home, a_job("j", clientGroups=OUTSIDE, model=begun_with("first")))
    cluster.until_reason(home, "j", "AggregatorReady")
    with join(cluster, home, "j", cluster.pods(home, "j")[0], tmp_path):
        assert digest(cluster, home, "j")
