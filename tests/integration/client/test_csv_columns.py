"""The data set ``csv`` matches columns by name: across sites, at the evaluator, and in predictions."""

import json

import numpy as np
import pytest

from fedjob._local.folder import RunFolder
from tests.support.runs import fedjob

MANIFEST = """
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: wards}
spec:
  rounds: 2
  model: {name: logistic}
  data: {name: csv, path: north.csv, parameters: {label: "y", classes: [well, ill], scale: 2}}
  evaluation: {data: {path: south.csv}}
  clientGroups:
  - {name: north, replicas: 1, data: {path: north.csv}}
  - {name: south, replicas: 1, data: {path: south.csv}}
"""


def write(path, names, *, seed=1, rows=100, delimiter=","):
    a, b, c = np.random.default_rng(seed).normal(size=(3, rows))
    columns = {"a": a, "b": b, "c": c, "d": c, "y": np.where(a > b, "ill", "well")}
    lines = [names, *zip(*(columns[name.lower()].tolist() for name in names), strict=True)]
    path.write_text("".join(delimiter.join(map(str, line)) + "\n" for line in lines))


def train(folder, south, *arguments, north="abcy", delimiter=",", run="wards"):
    write(folder / "north.csv", north, seed=0)
    write(folder / "south.csv", south, delimiter=delimiter)
    (folder / "job.yaml").write_text(MANIFEST)
    done = fedjob("run", "job.yaml", "--dir", folder / run, *arguments, cwd=folder)
    stored = RunFolder(folder / run)
    return done.stdout + done.stderr, stored.load().status


@pytest.fixture(scope="module")
def clean(tmp_path_factory):
    folder = tmp_path_factory.mktemp("clean")
    return folder, train(folder, "abcy")[1]


def predicted(folder, file, *arguments):
    done = fedjob("predict", folder / "wards", "--inputs", file, *arguments, cwd=folder)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_another_order_gives_the_same_model_and_metrics(clean, tmp_path):
    _, status = train(tmp_path, "CYAB", delimiter=";")
    assert status.model.digest == clean[1].model.digest
    own, expected = (RunFolder(folder / "wards") for folder in (tmp_path, clean[0]))
    assert own.rounds(own.load())[-1].metrics == expected.rounds(expected.load())[-1].metrics
    assert "loss" in own.rounds(own.load())[-1].metrics
    assert "".join(status.columns.notes).count("separated by semicolons") == 1
    assert status.columns.warnings == ()


@pytest.mark.slow
def test_other_names_are_refused_until_their_order_is_listed(clean, tmp_path):
    output, status = train(tmp_path, "abdy")
    assert "south has other column names than north; only it has 'd'; only north has 'c'" in output
    assert (status.phase, status.model) == ("Failed", None)
    listed = "{features: [a, b, d], label: 'y', classes: [well, ill], scale: 2}"
    sections = ("spec.clientGroups[1]", "spec.evaluation")
    options = [word for section in sections for word in ("--set", f"{section}.data.parameters={listed}")]
    _, status = train(tmp_path, "dbay", *options, run="listed")
    assert status.phase == "Complete"
    assert status.model.digest == clean[1].model.digest


@pytest.mark.slow
def test_a_further_column_is_named_before_round_1(tmp_path):
    output, status = train(tmp_path, "dabcy")
    assert "south has 4 features, north has 3; only it has 'd'" in output
    assert (status.phase, status.model) == ("Failed", None)


@pytest.mark.slow
def test_a_job_keeps_the_order_of_the_job_that_it_starts_from(clean):
    start = ("--set", "metadata.name=later", "--set", "spec.model.initFrom={federatedJob: {name: wards}}")
    _, turned = train(clean[0], "cbay", *start, north="bcay", run="turned")
    _, straight = train(clean[0], "abcy", *start, run="straight")
    assert turned.model.digest == straight.model.digest


@pytest.mark.slow
def test_a_large_file_in_another_order_is_predicted_like_its_numbers(clean, tmp_path):
    write(tmp_path / "new.txt", "ycBda", rows=80_000, delimiter="\t")
    (tmp_path / "new.json").write_text(json.dumps(np.random.default_rng(1).normal(size=(3, 80_000)).T.tolist()))
    raw, numbers = (json.loads(predicted(clean[0], tmp_path / name, "-o", "json")) for name in ("new.txt", "new.json"))
    np.testing.assert_allclose(raw["probabilities"], numbers["probabilities"], atol=1e-6)
    assert (len(raw["outputs"]), raw["classNames"]) == (80_000, ["well", "ill"])


@pytest.mark.slow
def test_predictions_show_names_and_probabilities(clean, tmp_path):
    (tmp_path / "new.csv").write_text("b,a,c\n-9000,9000,0\n9000,-9000,0\n")
    lines = predicted(clean[0], tmp_path / "new.csv").splitlines()
    assert lines[1:] == [
        "  0: ill  (probability 1.000)  P(ill) = 1.000",
        "  1: well  (probability 1.000)  P(ill) = 0.000",
    ]
