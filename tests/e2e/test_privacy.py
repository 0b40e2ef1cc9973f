"""Privacy on a cluster: TLS and secure sums keep the plain job's model, and budgets outlive pods."""

from fedjob_protocol._numerics.tensors import sha256_of
from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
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
from tests.support.kubectl import RESOURCE, command, committed
from tests.support.runs import FEDJOB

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


def test_a_job_with_secure_sums_speaks_only_tls_and_ends_with_the_plain_digest(kubectl, tmp_path):
    kubectl.apply(digits("masked", rounds=MANY_ROUNDS, training=LONG_TRAINING, privacy={"secureAggregation": {}}))
    more_rounds(kubectl, "masked")
    kubectl("delete", "pod", running(kubectl, client_selector("masked"))[1], "--now")
    more_rounds(kubectl, "masked")
    for role, port in (("client", 8000), ("aggregator", 9000)):
        pod = running(kubectl, f"{job_selector('masked')},fedjob.dev/role={role}")[0]
        assert kubectl("exec", pod, "--", "python", "-c", ASK, port).split() == ["200", "refused"]

    rounds = committed(suspend(kubectl, "masked")) + 1
    kubectl.patch(RESOURCE, "masked", {"spec": {"suspend": False, "rounds": rounds}})
    digest = kubectl.wait_for_job("masked", is_complete, "Complete", JOB_SECONDS)["model"]["digest"]
    file = tmp_path / "model.safetensors"
    command(FEDJOB, "model", "pull", "masked", "--checkpoint=final", "-n", kubectl.namespace, "--file", file)
    assert digest == sha256_of(file) == local_digest(tmp_path, digits("plain", rounds=rounds, training=LONG_TRAINING))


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
