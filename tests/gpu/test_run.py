import json
import math

import pytest
import requests

from tests.gpu.conftest import SIMULATED
from tests.integration.client_support import a_client
from tests.support.runs import fedjob, manifest, write_manifest

SAMPLES, ROUNDS = (24, 2) if SIMULATED else (200_000, 10)


def run(folder, device, *, model="logistic", data="synthetic-logistic"):
    folder.mkdir()
    document = manifest(
        "on-gpus",
        rounds=ROUNDS,
        seed=3,
        model={"name": model},
        data={"name": data, "parameters": {"numSamples": SAMPLES, "numTestSamples": 50, "features": 2}},
        training={"epochs": 2, "batchSize": 1_000_000, "learningRate": 0.1},
        clientGroups=[{"name": "clients", "replicas": 2, "device": device}],
    )
    done = fedjob("run", write_manifest(folder, document), "--dir", folder / "run", "-o", "json", cwd=folder)
    assert done.returncode == 0, done.stderr
    logs = [path.read_text(encoding="utf-8") for path in sorted((folder / "run" / "logs").glob("client*.log"))]
    return json.loads(done.stdout.splitlines()[-1])["status"], logs


def test_a_client_that_was_started_by_hand_trains_on_the_gpu(tmp_path):
    with a_client(tmp_path, None, "--device", "gpu", token=None) as client:
        health = requests.get(f"{client.url}/health", timeout=60).json()
        trained = requests.post(f"{client.url}/train", json={"epochs": 3, "num_samples": 20}, timeout=60).json()
    assert (health["cuda_available"], health["backend"], trained["backend"]) == (True, "gpu", "gpu")


@pytest.mark.skipif(SIMULATED, reason="500 epochs take too long in the simulator")
def test_the_kernel_gives_the_numbers_of_the_lab(tmp_path):
    with a_client(tmp_path, None, "--device", "gpu", token=None) as client:
        long, short = (
            requests.post(f"{client.url}/train", json=body, timeout=120).json() for body in ({}, {"epochs": 50})
        )
    assert (long["backend"], short["backend"]) == ("gpu", "gpu")
    assert (long["w"], long["b"], short["b"]) == pytest.approx((3.5, 2, 1.27), abs=0.07)


def test_a_whole_job_with_clients_on_the_gpu_learns_and_repeats_its_digest(tmp_path):
    first, logs = run(tmp_path / "first", "GPU")
    again, _ = run(tmp_path / "again", "Auto")
    assert len(logs) == 2
    assert all("training on " in log and "computing on the CPU" not in log for log in logs)
    assert first["phase"] == "Complete"
    assert first["model"]["digest"] == again["model"]["digest"]
    measured = {item["name"]: item["value"] for item in first["metrics"]}
    assert measured["loss"] < math.log(2)
    assert measured["accuracy"] > 0.6
