"""Downloading and querying a model trained on a cluster, using the command line."""

import hashlib
import json
from pathlib import Path

import numpy as np
import pytest
import yaml
from sklearn.datasets import load_digits

from tests.e2e.jobs import JOB_SECONDS, is_complete, job_selector, running, users_secret
from tests.support.repository import ROOT
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples" / "42-serve-and-predict.yaml"
ROWS = 200
ASK = """
import json, ssl, sys, urllib.error, urllib.request
url, secret = sys.argv[1], json.loads(sys.argv[2])
context = ssl.create_default_context(cadata=secret["ca.crt"])
for headers in ({}, {"Fedjob-Token": secret["token"]}):
    request = urllib.request.Request(url, json.dumps({"inputs": [[0] * 64]}).encode(), headers)
    try:
        print(urllib.request.urlopen(request, timeout=60, context=context).status)
    except urllib.error.HTTPError as error:
        print(error.code)
"""
"""Runs in a pod, and calls the Service as an application does."""


@pytest.fixture
def call(kubectl, tmp_path):
    """Run `fedjob` as the cluster's user and return its output."""

    def run(*arguments):
        done = fedjob(*arguments, "--namespace", kubectl.namespace, cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def test_a_job_is_submitted_and_its_model_is_queried_and_downloaded(kubectl, call, tmp_path):
    name = yaml.safe_load(EXAMPLE.read_text(encoding="utf-8"))["metadata"]["name"]
    call("submit", EXAMPLE)
    status = kubectl.wait_for_job(name, is_complete, "Complete", JOB_SECONDS)
    best = status["best"]

    wait_until(
        lambda: kubectl.status(name).get("serving", {}).get("model", {}).get("digest") == best["digest"],
        "two servers of the best model",
        JOB_SECONDS,
    )
    kubectl("wait", "--for=create", f"deployment/{name}-serve", "--timeout=60s")  # the status is written first
    kubectl("rollout", "status", f"deployment/{name}-serve", "--timeout=120s")
    digits = load_digits()
    inputs = (digits.data[:ROWS] / 16.0).astype(np.float32)
    np.savez(tmp_path / "rows.npz", x=inputs)
    answer = json.loads(call("predict", name, "--inputs", tmp_path / "rows.npz", "--output", "json"))
    assert answer["round"] == best["round"]
    assert np.mean(np.asarray(answer["outputs"]) == digits.target[:ROWS]) > 0.85

    (pod,) = running(kubectl, f"{job_selector(name)},fedjob.dev/role=aggregator")
    arguments = f"https://{name}-serve:8000/predict", json.dumps(users_secret(kubectl, name, "server"))
    assert kubectl("exec", pod, "--", "python", "-c", ASK, *arguments).split() == ["401", "200"]

    model = tmp_path / "best.safetensors"
    call("model", "pull", name, "--checkpoint", "best", "--file", model)
    assert f"sha256:{hashlib.sha256(model.read_bytes()).hexdigest()}" == best["digest"]
    card = json.loads(Path(f"{model}.json").read_text(encoding="utf-8"))
    assert (card["digest"], card["round"]) == (best["digest"], best["round"])

    logs = call("logs", name, "--role", "server")
    assert f"[pod/{name}-serve-" in logs
    kubectl("delete", "federatedjobs.fedjob.dev", name)
    wait_until(lambda: not kubectl.names("pods", job_selector(name)), "the end of the servers")
