"""A complete job takes more rounds, with its clients' state and its outer momentum, and serves its new model."""

import json

import numpy as np

from tests.e2e.jobs import JOB_SECONDS, digits, is_complete
from tests.support.momentum import with_momentum
from tests.support.runs import fedjob, manifest, write_manifest
from tests.support.waiting import wait_until


def test_a_script_goes_on_with_its_state(kubectl, tmp_path):
    spec = with_momentum(tmp_path)
    for name, rounds in (("whole", 8), ("halves", 4), ("halves", 8)):
        file = write_manifest(tmp_path, manifest(name, rounds=rounds, **spec))
        done = fedjob("submit", file, "--watch", "--namespace", kubectl.namespace, cwd=tmp_path, timeout=JOB_SECONDS)
        assert done.returncode == 0, done.stdout + done.stderr
    assert kubectl.status("halves")["model"] == kubectl.status("whole")["model"]


def test_applied_rounds_reach_the_model_servers(kubectl, tmp_path):
    def served_round():
        done = fedjob("predict", "halves", *options, cwd=tmp_path)
        return json.loads(done.stdout)["round"] if done.returncode == 0 else None

    np.savez(tmp_path / "rows.npz", x=np.zeros((1, 64), np.float32))
    options = "--inputs", "rows.npz", "--output", "json", "--namespace", kubectl.namespace
    settings = {"clients": 2, "strategy": {"name": "FedAdam"}, "objective": None}
    kubectl.apply(digits("whole", rounds=4, **settings))
    for rounds in (2, 4):
        kubectl.apply(digits("halves", rounds=rounds, serve={"replicas": 1}, **settings))
        wait_until(
            lambda rounds=rounds: kubectl.status("halves").get("serving", {}).get("model", {}).get("round") == rounds,
            f"the end after round {rounds}",
            JOB_SECONDS,
        )
        kubectl("wait", "--for=create", "deployment/halves-serve", "--timeout=60s")
        kubectl("rollout", "status", "deployment/halves-serve", "--timeout=120s")
        wait_until(lambda rounds=rounds: served_round() == rounds, f"a server of round {rounds}", JOB_SECONDS)
    whole = kubectl.wait_for_job("whole", is_complete, "Complete", JOB_SECONDS)
    assert kubectl.status("halves")["model"] == whole["model"]
