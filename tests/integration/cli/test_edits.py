"""A local run is corrected before round 1 and edited between rounds, by `fedjob resume` and from Python."""

import json
import signal

import numpy as np
import pytest

import fedjob as api
from fedjob_client._differential.ledger import FOLDER
from tests.support.momentum import with_momentum
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest
from tests.support.steered import Gate, recorded, steered

ARGS = "spec.clientGroups[0].args"
RATE = "spec.training.learningRate"
MASKS = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
ONCE = {"maxAttempts": 1, "onQuorumLoss": "Fail"}
BROKEN_STRATEGY = """
from fedjob_protocol.strategies.strategy import MeanStrategy

class Broken(MeanStrategy):
    def change(self, mean, state):
        raise ValueError("a mistake")
"""


def run(home, spec, name, code=0):
    done = fedjob("run", write_manifest(home, manifest("job", **spec)), "--dir", name, cwd=home)
    assert done.returncode == code, done.stdout + done.stderr
    return Folder(home / name)


def resume(home, name, *settings, code=0):
    done = fedjob("resume", name, *(word for setting in settings for word in ("--set", setting)), cwd=home)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def killed_in_round(home, spec, name, number):
    gate = Gate(home, number)
    with live_run(write_manifest(home, manifest("job", **spec)), home / name) as live:
        live.wait_until(gate.is_reached, f"round {number}")
        live.signal(signal.SIGKILL)
        live.finish()
    gate.open()
    return Folder(home / name)


@pytest.mark.slow
def test_a_typo_in_the_arguments_is_corrected(tmp_path):
    folder = run(tmp_path, steered(tmp_path, args=["--pul=0.2"]) | {"rounds": 1}, "run", code=1)
    assert "starts over" in resume(tmp_path, "run", f'{ARGS}=["--pull=0.2"]')
    assert (folder.committed(), recorded(folder.rounds())) == (1, [])


@pytest.mark.slow
@pytest.mark.parametrize("more", [{}, MASKS, {"aggregator": {"replicas": 3}}], ids=["plain", "masks", "standbys"])
def test_a_correction_in_round_1_leaves_no_trace_in_the_model(tmp_path, more):
    spec = steered(tmp_path, replicas=3) | {"rounds": 2} | more
    corrected = killed_in_round(tmp_path, spec, "corrected", 1)
    resume(tmp_path, "corrected", f'{ARGS}=["--size=5"]', "spec.seed=7")
    fresh = run(tmp_path, spec | steered(tmp_path, replicas=3, args=["--size=5"]) | {"seed": 7}, "fresh")
    assert corrected.status().model.digest == fresh.status().model.digest


@pytest.mark.slow
@pytest.mark.parametrize("more", [{}, MASKS], ids=["plain", "masks"])
def test_replaying_the_recorded_edits_gives_the_same_models(tmp_path, more):
    spec = steered(tmp_path, replicas=3) | {"rounds": 4} | more
    edited = killed_in_round(tmp_path, spec, "edited", 3)
    resume(tmp_path, "edited", f"{RATE}=0.02", f'{ARGS}=["--token", "hunter2"]', "spec.clientGroups[0].replicas=4")
    edits = recorded(edited.rounds())
    assert [number for number, _, _ in edits] == [3, 3, 3]

    replayed = run(tmp_path, spec | {"rounds": 2}, "replayed")
    resume(tmp_path, "replayed", "spec.rounds=4", *(f"{field}={json.dumps(value)}" for _, field, value in edits))
    assert replayed.digests() == edited.digests()
    assert [update.state_since for update in edited.rounds()[4].contributors] == [1, 1, 1, 3]
    assert f"since round 3: {RATE} from 0.1 to 0.02" in fedjob("describe", "edited", cwd=tmp_path).stdout
    assert fedjob("report", "edited", "--file", "report.html", cwd=tmp_path).returncode == 0
    report = (tmp_path / "report.html").read_text()
    assert "from round 3 on, training.learningRate from 0.1 to 0.02" in report
    assert "hunter2" not in report


@pytest.mark.slow
def test_edited_local_steps_reach_the_clients_from_the_next_round(tmp_path):
    spec = {"rounds": 2, "training": {"localSteps": 2}, "model": {"name": "logistic"}}
    spec |= {"data": {"name": "synthetic-logistic"}, "clientGroups": [{"name": "clients", "replicas": 1}]}
    unchanged = run(tmp_path, spec, "unchanged")
    edited = run(tmp_path, spec | {"rounds": 1}, "edited")
    resume(tmp_path, "edited", "spec.rounds=2", "spec.training.localSteps=5")
    assert recorded(edited.rounds()) == [(2, "spec.training.localSteps", 5)]
    assert edited.digests()[:2] == unchanged.digests()[:2]
    losses = [folder.rounds()[2].contributors[0].metrics["loss"] for folder in (edited, unchanged)]
    assert losses[0] < losses[1]


@pytest.mark.slow
def test_a_rate_that_the_script_ignores_commits_no_round_and_can_be_undone(tmp_path):
    spec = with_momentum(tmp_path) | {"rounds": 1, "roundPolicy": {"maxAttempts": 1}}
    folder = run(tmp_path, spec, "run")
    assert "would have no effect" in resume(tmp_path, "run", "spec.rounds=2", f"{RATE}=0.5", code=1)
    assert folder.committed() == 1
    resume(tmp_path, "run", f"{RATE}=0.1")
    assert folder.digests() == run(tmp_path, spec | {"rounds": 2}, "whole").digests()
    assert recorded(folder.rounds()) == []


@pytest.mark.slow
def test_a_script_that_divides_common_data_gets_no_further_client(tmp_path):
    spec = steered(tmp_path) | {"rounds": 1}
    script = tmp_path / "steered.py"
    script.write_text(script.read_text().replace("model = {", "assert context.clients == 1\nmodel = {"))
    folder = run(tmp_path, spec, "run")
    assert "has no share" in resume(tmp_path, "run", "spec.rounds=2", "spec.clientGroups[0].replicas=2", code=1)
    resume(tmp_path, "run", "spec.clientGroups[0].replicas=1")
    assert folder.committed() == 2


DIGITS = {
    "model": {"name": "softmax"},
    "data": {"name": "digits", "partition": {"scheme": "IID"}},
    "clientGroups": [{"name": "clients", "replicas": 2}],
    "evaluation": {"modes": []},
}


@pytest.mark.slow
def test_a_group_with_its_own_data_joins_and_the_others_keep_their_parts(tmp_path):
    first = api.Job.from_yaml(write_manifest(tmp_path, manifest("job", rounds=1, **DIGITS))).run(tmp_path / "run")
    with pytest.raises(api.ManifestError, match="would repartition the data"):
        first.resume("spec.rounds=2", "spec.clientGroups[0].replicas=3")
    rows = np.random.default_rng(0).normal(size=(50, 64)).astype("float32")
    labels = np.arange(50) % 10
    np.savez(tmp_path / "own.npz", x_train=rows, y_train=labels, x_test=rows, y_test=labels)
    own = {"name": "own", "replicas": 1, "data": {"name": "npz", "path": "own.npz"}}
    first.resume("spec.rounds=2", f"spec.clientGroups={json.dumps([*DIGITS['clientGroups'], own])}")
    _, before, after = Folder(tmp_path / "run").rounds()
    assert [update.client for update in after.contributors] == [0, 1, 2]
    assert [update.labels for update in after.contributors[:2]] == [update.labels for update in before.contributors]


@pytest.mark.slow
def test_a_correction_keeps_the_ledger_and_the_records_that_it_covers(tmp_path):
    noise = {"unit": "Record", "clipNorm": 1.0, "noiseMultiplier": 4.0, "delta": 1e-5, "maxEpsilon": 9}
    spec = DIGITS | {"rounds": 1, "privacy": {"differential": noise}, "strategy": {"weighting": "Uniform"}}
    once = run(tmp_path, spec, "once").status().privacy.epsilon
    (tmp_path / "broken.py").write_text(BROKEN_STRATEGY)
    run(
        tmp_path,
        spec | {"strategy": {"name": "broken:Broken", "weighting": "Uniform"}, "roundPolicy": ONCE},
        "run",
        code=1,
    )
    assert "spec.seed: cannot be changed" in resume(tmp_path, "run", "spec.seed=1", code=2)
    assert "starts over" in resume(tmp_path, "run", "spec.strategy={weighting: Uniform}")
    (ledger,) = (tmp_path / "run/clients" / FOLDER).glob("job-*.log")
    assert ledger.read_text().count('"round":1') == 4
    assert Folder(tmp_path / "run").status().privacy.epsilon > once
