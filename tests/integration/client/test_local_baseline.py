"""``training.localBaseline`` in real processes, and docs/studies/local-baseline.md."""

import subprocess
import sys

import numpy as np
import pytest

import fedjob
from fedjob_client._training.baseline_files import read_alone
from fedjob_protocol._numerics.tensors import decode
from tests.support.repository import ROOT, blocks
from tests.support.runs import RUN_SECONDS, environment
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/studies/local-baseline.md"
pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def test_the_guide_gives_a_verdict_for_each_hospital(tmp_path):
    def output(folder, *command):
        done = subprocess.run(command, cwd=folder, env=environment(), capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    commands = blocks(ROOT / "docs/start/first-study.md", "sh")[0] + blocks(PAGE, "sh")[0]
    printed, folder = output(tmp_path, "bash", "-euc", commands), tmp_path / "study"
    assert blocks(PAGE, "text")[0] in printed
    report = fedjob.open(folder / "runs/compare").report()
    summary = report.local_baseline.details["summary"]
    assert f"against training alone: {summary} (round " in printed
    assert summary in output(folder, "fedjob", "describe", "runs/compare")
    assert "Did federating help?" in (folder / "compare-report.html").read_text("utf-8")
    lines = output(folder, sys.executable, "-c", blocks(PAGE, "python")[0]).splitlines()
    assert [line.split()[0] for line in lines] == ["north", "south", "east", "west"]


def state_of(run):
    (folder,) = {path.parents[1] for path in run.rglob("client-0/alone")}
    return folder


def test_digest_model_and_figures_are_those_of_plainer_jobs(tmp_path):
    schedule = {"name": "Exponential", "parameters": {"gamma": 0.5}}
    plain = fedjob.Job(
        rounds=3,
        model={"name": "mlp", "parameters": {"hiddenSizes": [8]}},
        data={"name": "digits", "maxTrainSamples": 400, "partition": {"scheme": "IID"}},
        training={"epochs": 2, "learningRateSchedule": schedule},
        evaluation={"modes": ["Clients"]},
        clients=1,
    )
    together = plain.replace(clients=2, strategy={"name": "FedProx", "parameters": {"mu": 1}})
    job = together.replace(training={"localBaseline": True})
    first = job.run(dir=tmp_path / "first")
    assert first.digest == together.run(dir=tmp_path / "without").digest

    first_of_two = [{"name": "clients", "replicas": 1, "maxReplicas": 2}]
    plain.replace(clientGroups=first_of_two).run(dir=tmp_path / "single")
    single, _ = decode(next((tmp_path / "single").rglob("round-000003.safetensors")).read_bytes())
    alone = read_alone(state_of(tmp_path / "first"), 0)
    for name, array in single.items():
        np.testing.assert_allclose(alone[name], array, atol=1e-6)

    resumed = job.replace(clientPods="PerRound").run(dir=tmp_path / "resumed", wait=False)
    wait_until(lambda: [*(tmp_path / "resumed").rglob("alone/model-2.safetensors")], "round 2", RUN_SECONDS)
    resumed.stop()
    assert resumed.status.phase != "Complete"
    resumed.resume(wait=True)
    assert resumed.digest == first.digest
    assert resumed.report().local_baseline.details == first.report().local_baseline.details
    assert [site["roundsAlone"] for site in first.report().local_baseline.details["sites"]] == [3, 3]
