"""Privacy on a cluster: TLS and secure sums keep the plain job's model, and budgets outlive pods."""

from base64 import b64decode
from contextlib import ExitStack

import pytest

from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol._privacy.accountant import spent
from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
    MANY_ROUNDS,
    client_selector,
    digits,
    is_complete,
    job_selector,
    running,
)
from tests.e2e.members import TOKEN, external_client, node_address
from tests.support.kubectl import RESOURCE, committed
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

ASK = """
import ssl, sys, urllib.request
for scheme in ("https", "http"):
    try:
        url = f"{scheme}://127.0.0.1:{sys.argv[1]}/health"
        print(urllib.request.urlopen(url, timeout=30, context=ssl._create_unverified_context()).status)
    except OSError:
        print("refused")
"""
"""Runs in a pod, and asks its own program."""


def digest_of(kubectl, name):
    return kubectl.wait_for_job(name, is_complete, "Complete", JOB_SECONDS)["model"]["digest"]


def more_rounds(kubectl, name, count=2):
    due = max(committed(kubectl.status(name)), 0) + count
    return kubectl.wait_for_job(name, lambda status: committed(status) >= due, f"round {due}", JOB_SECONDS)


def test_jobs_with_tls_and_with_secure_sums_end_with_the_plain_digest(kubectl, tmp_path):
    kubectl.apply(digits("masked", rounds=MANY_ROUNDS, training=LONG_TRAINING, privacy={"secureAggregation": {}}))
    more_rounds(kubectl, "masked")
    kubectl("delete", "pod", running(kubectl, client_selector("masked"))[1], "--now")
    more_rounds(kubectl, "masked")
    model = kubectl.status("masked")["model"]
    for role, port in (("client", 8000), ("aggregator", 9000)):
        pod = running(kubectl, f"{job_selector('masked')},fedjob.dev/role={role}")[0]
        assert kubectl("exec", pod, "--", "python", "-c", ASK, port).split() == ["200", "refused"]
    kubectl("delete", RESOURCE, "masked")

    kubectl.apply(digits("encrypted", rounds=model["round"], training=LONG_TRAINING, privacy={"tls": True}))
    encrypted, file = digest_of(kubectl, "encrypted"), tmp_path / "model.safetensors"
    pulled = fedjob(
        "model",
        "pull",
        "encrypted",
        "--checkpoint=final",
        "--namespace",
        kubectl.namespace,
        "--file",
        file,
        cwd=tmp_path,
    )
    assert pulled.returncode == 0, pulled.stdout + pulled.stderr
    (pod,) = running(kubectl, f"{job_selector('encrypted')},fedjob.dev/role=aggregator")  # the pull has started it
    assert kubectl("exec", pod, "--", "python", "-c", ASK, 9000).split() == ["200", "refused"]

    kubectl.apply(digits("plain", rounds=model["round"], training=LONG_TRAINING))
    assert digest_of(kubectl, "plain") == encrypted == model["digest"] == sha256_of(file)


def test_a_new_pod_continues_the_ledger_of_its_records(kubectl):
    def ledger(pod):
        return kubectl("exec", pod, "--", "sh", "-c", 'cat "$FEDJOB_STATE_DIR"/_ledgers/job-*.log')

    differential = {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 1000}
    kubectl.apply(digits("records", rounds=MANY_ROUNDS, clients=1, privacy={"differential": differential}))
    first = more_rounds(kubectl, "records")["privacy"]["epsilon"]
    (old,) = running(kubectl, client_selector("records"))
    before = ledger(old)
    kubectl("delete", "pod", old, "--now")
    later = more_rounds(kubectl, "records")["privacy"]["epsilon"]
    (new,) = running(kubectl, client_selector("records"))
    after = ledger(new)
    assert after.startswith(before)
    assert len(after) > len(before) > 0
    assert later > first > 0


def test_members_and_a_pod_spend_the_budget_of_clients_under_secure_sums(kubectl, loaded_images, tmp_path):
    epsilon = spent(1, 30, 4, 1e-5)
    privacy = {
        "secureAggregation": {},
        "differential": {"unit": "Client", "noiseMultiplier": 30, "maxEpsilon": epsilon},
    }
    document = digits("members", rounds=9, clients=1, strategy={"weighting": "Uniform"}, privacy=privacy)
    outside = {"name": "outside", "external": {"minClients": 2, "tokenSecretRef": {"name": "door"}}}
    document["spec"]["clientGroups"].append(outside)
    kubectl("create", "secret", "generic", "door", f"--from-literal=token={TOKEN}")
    kubectl.apply(document)

    aggregators = f"{job_selector('members')},fedjob.dev/role=aggregator"
    (pod,) = wait_until(lambda: kubectl.list("pods", aggregators), "the aggregator", JOB_SECONDS)
    secret = kubectl.get("secret", pod["metadata"]["annotations"]["fedjob.dev/reader-secret"])
    authority = tmp_path / "ca.crt"
    authority.write_bytes(b64decode(secret["data"]["ca.crt"]))
    authority.chmod(0o644)
    server = f"https://aggregator@{node_address(kubectl, 'members')}"
    options = ("--volume", f"{authority}:/ca.crt:ro", "--env", "FEDJOB_SERVER_CA=/ca.crt")
    options += ("--volume", "/state", "--env", "FEDJOB_STATE_DIR=/state")  # as in docs/consortium/joining.md
    with ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(external_client(loaded_images["client"], server, *options))
        status = kubectl.wait_for_job("members", is_complete, "Complete", JOB_SECONDS)
    assert (status["reason"], committed(status)) == ("PrivacyBudgetSpent", 4)
    assert status["privacy"] == {"epsilon": pytest.approx(epsilon), "isExhausted": True}
