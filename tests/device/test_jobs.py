"""Whole jobs on the device. A *witness* tells where their backward passes have run."""

import os

import pytest

from fedjob_protocol._runtime.gpu_driver import gpus_of_first_type
from tests.device.conftest import DEVICE
from tests.device.jobs import assert_learned_on_gpu, gpu_job, losses, warnings_of
from tests.support.packings import completed

ON_A_HOST = ("--set", "spec.clientGroups[0].clientsPerPod=2")
VECTORIZED = (*ON_A_HOST, "--set", "spec.training.vectorize=true")


def test_neither_a_kill_nor_a_host_changes_a_model_with_attention_dropout_and_a_kept_optimizer(tmp_path, witness):
    file = gpu_job(tmp_path, {"trainer": "trainers:Mortal"}, rounds=3)
    hosted = completed(file, "hosted", *ON_A_HOST)
    before = witness.processes()
    (tmp_path / "kill").touch()
    killed = completed(file, "killed")
    assert not (tmp_path / "kill").exists()
    assert witness.processes() - before == 3
    assert witness.cards() == {*[*gpus_of_first_type(os.environ)][:2]}  # each client has a card of its own
    assert witness.types() == {DEVICE}
    assert killed.digests() == hosted.digests()
    assert_learned_on_gpu(killed)
    assert warnings_of(killed) == []


def test_a_masked_job_warns_of_an_operation_that_is_not_deterministic(tmp_path, witness):
    group = {"trainer": "trainers:Pooling", "replicas": 3}
    run = completed(gpu_job(tmp_path, group, rounds=1, privacy={"secureAggregation": {}}), "run")
    assert witness.types() == {DEVICE}
    assert warnings_of(run) == ["NotDeterministic"]
    assert "adaptive_avg_pool2d_backward" in run.log("client-0")


@pytest.mark.parametrize(
    ("model", "options"), [("mlp", ()), ("mlp", VECTORIZED), pytest.param("cnn", ON_A_HOST, marks=pytest.mark.slow)]
)
def test_a_built_in_network_learns_as_on_the_cpu(tmp_path, witness, model, options):
    file = gpu_job(tmp_path, {}, model={"name": model})
    run = completed(file, "gpu", *options)
    assert witness.types() == {DEVICE}
    assert_learned_on_gpu(run)
    on_cpu = completed(file, "cpu", *ON_A_HOST, "--set", "spec.clientGroups[0].device=CPU")
    assert losses(run) == pytest.approx(losses(on_cpu), rel=0.01)


def test_a_private_job_learns(tmp_path, witness):
    differential = {"unit": "Record", "noiseMultiplier": 0.3, "clipNorm": 1, "maxEpsilon": 1000, "delta": 1e-3}
    spec = {
        "privacy": {"differential": differential},
        "training": {"batchSize": 32, "epochs": 3, "learningRate": 0.5},
        "evaluation": {"modes": ["Evaluator"]},
    }
    run = completed(gpu_job(tmp_path, {"trainer": "trainers:Dense"}, **spec), "run")
    assert witness.processes() == 2  # their checks with made-up examples run on the CPU
    assert_learned_on_gpu(run)
