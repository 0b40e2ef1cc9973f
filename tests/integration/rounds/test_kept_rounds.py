"""A job keeps every n-th round's model, which can be read, and from which another job can start."""

import pytest

from fedjob import ResultError
from fedjob import open as open_run
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.support.runs import Folder, fedjob, manifest, write_manifest

SPEC = {
    "model": {"name": "softmax"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 200},
    "clientGroups": [{"name": "clients", "replicas": 2}],
}


def run(home, name, **spec):
    done = fedjob("run", write_manifest(home, manifest(name, **SPEC | spec)), cwd=home)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(home / "runs" / name)


@pytest.fixture(scope="module")
def kept(tmp_path_factory):
    spec = {"aggregator": {"storage": {"keepEveryRounds": 2}}, "strategy": {"name": "FedAvgM"}}
    return run(tmp_path_factory.mktemp("kept"), "kept", rounds=15, **spec)


@pytest.mark.slow
def test_old_models_stay_without_the_state_of_the_strategy(kept):
    files = sorted(path.name for path in (kept.path / "aggregator/checkpoints").glob("round-*"))
    models = [f"round-{number:06d}.safetensors" for number in range(2, 14, 2)]
    assert files[:6] == models
    assert {name[:12] for name in files[6:]} == {"round-000014", "round-000015"}


def test_a_kept_model_can_be_pulled_read_and_verified(kept, tmp_path):
    done = fedjob("model", "pull", kept.path, "--checkpoint", "2", "--file", "two.safetensors", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert sha256_of(tmp_path / "two.safetensors") == kept.digests()[2]
    assert open_run(kept.path).model(4).digest == kept.digests()[4]
    assert open_run(kept.path).verify().models == (2, 4, 6, 8, 10, 12, 14, 15)
    assert "round 2, 4, … and 14" in fedjob("describe", kept.path, cwd=tmp_path).stdout
    with pytest.raises(ResultError, match="round 2, 4, … and 14, not that of round 3"):
        open_run(kept.path).model(3)


def test_a_job_without_rounds_evaluates_a_kept_model_at_each_site(kept):
    origin = {"federatedJob": {"name": "kept", "checkpoint": "Round", "round": 2}}
    spec = {"model": {"name": "softmax", "initFrom": origin}, "evaluation": {"modes": ["Evaluator", "Clients"]}}
    evaluated = run(kept.path.parents[1], "evaluated", rounds=0, **spec)
    (record,) = evaluated.rounds()
    assert evaluated.status().origin.digest == kept.digests()[2]
    assert record.metrics["loss"] == kept.rounds()[2].metrics["loss"]
    assert [evaluation.client for evaluation in record.client_evaluations if evaluation.metrics] == [0, 1]
    methods = open_run(evaluated.path).report().methods
    assert "Nothing was trained: the job only evaluated the model of round 2 of the run kept." in methods


@pytest.mark.slow
def test_standbys_keep_the_same_models(tmp_path):
    folder = run(tmp_path, "three", rounds=6, aggregator={"replicas": 3, "storage": {"keepEveryRounds": 2}})
    copies = sorted(folder.path.glob(f"aggregator*/{checkpoint_name(2)}"))
    assert len(copies) >= 2, "a majority has each round"
    assert {sha256_of(copy) for copy in copies} == {open_run(folder.path).model(2).digest}
