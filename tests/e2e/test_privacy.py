"""TLS and secure sums on a cluster: the model is that of the plain job."""

from fedjob_protocol.tensors import sha256_of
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
from tests.support.kubectl import RESOURCE, committed
from tests.support.runs import fedjob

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


def test_jobs_with_tls_and_with_secure_sums_end_with_the_plain_digest(kubectl, tmp_path):
    def two_more_rounds():
        due = max(committed(kubectl.status("masked")), 0) + 2
        return kubectl.wait_for_job("masked", lambda status: committed(status) >= due, f"round {due}", JOB_SECONDS)

    kubectl.apply(digits("masked", rounds=MANY_ROUNDS, training=LONG_TRAINING, privacy={"secureAggregation": {}}))
    two_more_rounds()
    kubectl("delete", "pod", running(kubectl, client_selector("masked"))[1], "--now")
    two_more_rounds()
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
