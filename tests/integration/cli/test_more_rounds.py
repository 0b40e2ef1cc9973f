"""A run that has ended goes on, and gives the model of one that never stopped."""

import pytest

import fedjob as api
from tests.support.momentum import with_momentum
from tests.support.runs import Folder, fedjob, manifest, write_manifest

PLAIN = {
    "model": {"name": "softmax"},
    "data": {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}},
    "training": {"batchSize": 32, "learningRate": 0.05},
    "clientGroups": [{"name": "clients", "replicas": 3, "clientsPerPod": 3}],
    "evaluation": {"modes": []},
}
NOISE = {"clipNorm": 1.0, "noiseMultiplier": 4.0, "delta": 1e-5}
KINDS = {
    "sampled, with outer momentum": {
        "strategy": {"name": "FedAdam"},
        "roundPolicy": {"clientsPerRound": 2},
        "evaluation": {"modes": ["Clients"], "periodRounds": 3},
    },
    "with memory": {"strategy": {"name": "Scaffold"}},
    "with a baseline": {"training": {"localBaseline": True}, "evaluation": {"modes": ["Clients"]}},
    "masked": {"privacy": {"secureAggregation": {}}, "clientGroups": [{"name": "clients", "replicas": 3}]},
    "with standbys": {"aggregator": {"replicas": 3}},
}


def run(folder, spec, *arguments, code=0, **variables):
    done = fedjob("run", write_manifest(folder, manifest("job", **spec)), *arguments, cwd=folder, **variables)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def whole_and_halves(folder, spec):
    run(folder, {**spec, "rounds": 4}, "--dir", "whole")
    run(folder, {**spec, "rounds": 2}, "--dir", "halves")
    output = run(folder, {**spec, "rounds": 4}, "--dir", "halves", "--resume")
    assert "goes on after round 2" in output
    assert Folder(folder / "halves").status().rounds.committed == 4
    return Folder(folder / "whole"), Folder(folder / "halves"), output


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_two_rounds_and_two_more_equal_four(tmp_path, kind):
    whole, halves, _ = whole_and_halves(tmp_path, PLAIN | KINDS[kind])
    assert halves.digests() == whole.digests()
    assert halves.status().metrics == whole.status().metrics
    assert halves.status().local_baseline == whole.status().local_baseline
    assert halves.status().warnings == whole.status().warnings


@pytest.mark.slow
def test_the_rest_of_a_cosine_follows_the_new_length(tmp_path):
    whole, halves, output = whole_and_halves(
        tmp_path, PLAIN | {"training": {"learningRateSchedule": {"name": "Cosine"}}}
    )
    assert halves.digests()[2] != whole.digests()[2]
    assert "the remaining rounds follow the Cosine schedule of 4 rounds" in output


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["Client", "Record"])
def test_the_privacy_budget_covers_all_rounds_and_ends_the_job(tmp_path, unit):
    budget = {"Client": 3.0, "Record": 0.6}[unit]
    spec = PLAIN | {"privacy": {"differential": {"unit": unit, "maxEpsilon": budget, **NOISE}}}
    spec |= {"strategy": {"weighting": "Uniform"}, "data": {"name": "digits", "partition": {"scheme": "IID"}}}
    run(tmp_path, {**spec, "rounds": 50}, "--dir", "whole")
    run(tmp_path, {**spec, "rounds": 1}, "--dir", "parts")
    run(tmp_path, {**spec, "rounds": 50}, "--dir", "parts", "--resume")
    whole, parts = (Folder(tmp_path / name).status() for name in ("whole", "parts"))
    assert (parts.reason, parts.rounds, parts.privacy) == ("PrivacyBudgetSpent", whole.rounds, whole.privacy)
    assert "privacy budget" in run(tmp_path, {**spec, "rounds": 60}, "--dir", "parts", "--resume", code=2)


@pytest.mark.slow
def test_a_script_keeps_its_state_through_a_failure_and_a_completion(tmp_path):
    spec = with_momentum(tmp_path) | {"roundPolicy": {"maxAttempts": 1}}
    run(tmp_path, {**spec, "rounds": 6}, "--dir", "whole")
    output = run(tmp_path, {**spec, "rounds": 4}, "--dir", "parts", code=1, BROKEN_FILE=str(tmp_path))
    assert "continue after round 2 with: fedjob resume" in output
    assert fedjob("resume", "parts", cwd=tmp_path, BROKEN_FILE=str(tmp_path)).returncode == 1
    for arguments in ((), ("--set", "spec.rounds=6")):
        done = fedjob("resume", "parts", *arguments, cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    assert Folder(tmp_path / "parts").digests() == Folder(tmp_path / "whole").digests()


@pytest.mark.slow
def test_a_run_that_stopped_early_goes_on_without_its_target_and_keeps_its_batches(tmp_path):
    stop = {"objective": {"metric": "accuracy", "mode": "Max"}, "stop": {"target": 0.01}}
    spec = PLAIN | stop | {"rounds": 2, "evaluation": {"modes": ["Clients"]}}
    stopped = api.Job.from_yaml(write_manifest(tmp_path, manifest("job", **spec))).run(tmp_path / "run")
    with pytest.raises(api.ManifestError, match=r"reached the target 0\.01; change or remove spec\.stop"):
        stopped.resume("spec.rounds=3")
    with pytest.raises(api.ManifestError, match=r"spec\.training\.batchSize: cannot be changed"):
        stopped.resume("spec.stop=null", "spec.training.batchSize=8")
    stopped.resume("spec.stop=null", "spec.rounds=3")
    assert Folder(tmp_path / "run").committed() == 3
