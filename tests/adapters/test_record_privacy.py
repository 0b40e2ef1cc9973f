"""Differential privacy for records with a `TorchTrainer`, in a process of its own: see `record_trainers`."""

import json
import shutil
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from multiprocessing import get_context

import numpy as np
import pytest

from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.pytorch import Examples, uncompiled
from tests.support.repository import ROOT
from tests.support.runs import fedjob
from tests.unit.client.differential.jobs import arrays_of, base_of, privacy, private_config, started, train_once

TRAINERS = "tests.adapters.record_trainers"
EXAMPLE = ROOT / "examples" / "81-record-privacy.yaml"
ONE_STEP = {"batchSize": 5000, "learningRate": 1, "seed": 1}


@pytest.fixture(scope="module")
def elsewhere():
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        yield lambda function, *arguments: pool.submit(function, *arguments).result()


def a_job(name, state, **changes):
    config = private_config(trainer=name and f"{TRAINERS}:{name}", privacy=privacy(maxEpsilon=1e6, **changes))
    return started(config, state)


def updates(name, state, count, changes):
    job = a_job(name, state, **changes)
    base = base_of(job)
    base = replace(base, params={key: array * (name == "Varied") for key, array in base.params.items()})
    return [{key: np.array(each) for key, each in arrays_of(train_once(job, base, **ONE_STEP)).items()} for _ in count]


def test_a_step_equals_that_of_the_built_in_model_but_for_the_noise(elsewhere, tmp_path):
    (ours,), (built_in,) = (
        elsewhere(updates, name, tmp_path, range(1), {"noiseMultiplier": 0.1}) for name in ("Plain", None)
    )
    assert (ours["0.weight"].T - built_in["w"]).std() == pytest.approx(2**0.5 * 0.1 / 1437, rel=0.2)
    assert built_in["w"].std() > 30 * 0.1 / 1437


def unread(name, state):
    return train_once(a_job(name, state), **ONE_STEP, epochs=2, proximalMu=1).report.unread


@pytest.mark.parametrize(("name", "expected"), [("Plain", None), ("OwnRate", ("learning_rate",))])
def test_an_optimizer_that_ignores_the_rate_is_reported(elsewhere, tmp_path, name, expected):
    assert elsewhere(unread, name, tmp_path) == expected


def test_equal_seeds_give_independent_noise_on_all_trained_tensors_and_no_others(elsewhere, tmp_path):
    first, second = elsewhere(updates, "Varied", tmp_path, range(2), {"noiseMultiplier": 100})
    assert {name for name in first if not first[name].any()} == {"weights", "net.6.weight", "net.6.bias"}
    noise = np.concatenate([(first[name] - second[name]).ravel() for name in first if first[name].any()])
    assert noise.std() == pytest.approx(2**0.5 * 100 / 1437, rel=0.25)


def moves(state):
    examples, others = Examples(a_job("WithBadRows", state).trainer), list(range(8))
    with uncompiled():
        without = examples.clipped_sum(np.array(others), 0.5)
        return [np.linalg.norm(examples.clipped_sum(np.array([*others, row]), 0.5) - without) for row in (10, 11, 12)]


def test_an_extreme_row_is_clipped_and_a_broken_one_counts_as_zero(elsewhere, tmp_path):
    assert elsewhere(moves, tmp_path) == pytest.approx([0.5, 0, 0], abs=1e-5)


def start(name, state):
    a_job(name, state)


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("WithBatchNorm", "model.0 is a BatchNorm"),
        ("WithMaxNorm", "model.0 has max_norm"),
        ("WithLoop", "remove its fit"),
        ("CentresTheBatch", "depends on the others in its batch"),
        ("Remembers", "changes a buffer"),
        ("StartsFromTheData", "initial model depends on the examples"),
        ("Standardises", "one example changes the gradients of others"),
        ("Samples", "without a sampler"),
        ("WeighsByTheData", "one example changes the gradients of others"),
        ("SubtractsTheLastBatch", "depends on the passes before it"),
    ],
)
def test_a_trainer_that_the_noise_would_not_cover_is_refused_at_the_start(elsewhere, tmp_path, name, words):
    with pytest.raises(UnsupportedError, match=words):
        elsewhere(start, name, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("per_pod", [1, 3])
def test_a_module_learns_with_noise(tmp_path, per_pod):
    group = json.dumps({"name": "sites", "replicas": 3, "trainer": f"{TRAINERS}:Plain", "clientsPerPod": per_pod})
    changes = ("--set", f"spec.clientGroups=[{group}]", "--set", "spec.rounds=5")
    changes += ("--set", "spec.strategy={name: FedProx, parameters: {mu: 0.01}}")
    done = fedjob("run", EXAMPLE, *changes, "--dir", "run", "-o", "json", cwd=tmp_path, PYTHONPATH=str(ROOT))
    assert done.returncode == 0, done.stderr
    status = json.loads(done.stdout.splitlines()[-1])["status"]
    assert {metric["name"]: metric["value"] for metric in status["metrics"]}["accuracy"] > 0.6
    assert 1.5 < status["privacy"]["epsilon"] < 2.5


@pytest.mark.slow
def test_a_client_whose_gpu_fails_is_replaced(tmp_path):
    group, note = json.dumps({"name": "sites", "replicas": 1, "trainer": f"{TRAINERS}:FailsOnce"}), tmp_path / "note"
    changes = ("--set", f"spec.clientGroups=[{group}]", "--set", "spec.rounds=2", "--dir", "run", "-o", "json")
    job = shutil.copy(EXAMPLE, tmp_path)  # the note is recorded as an output, beside the manifest
    done = fedjob("run", job, *changes, cwd=tmp_path, PYTHONPATH=str(ROOT), FAILURE_NOTE=str(note))
    assert done.returncode == 0, done.stderr
    failed, first, second = note.read_text().split()
    assert failed != first == second
    status = json.loads(done.stdout.splitlines()[-1])["status"]
    assert {metric["name"]: metric["value"] for metric in status["metrics"]}["accuracy"] > 0.5
