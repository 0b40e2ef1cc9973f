"""The examples, and the code in the READMEs, run."""

import hashlib
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
import yaml
from sklearn.linear_model import SGDClassifier

from tests.integration.steering import invoke
from tests.support.repository import ROOT, blocks
from tests.support.runs import PROGRAMS, fedjob, write_manifest

EXAMPLES = ROOT / "examples"
TWO_ROUNDS = "spec.rounds=2"
TWO_CLIENTS = "spec.clientGroups[0].replicas=2"


def run_briefly(manifest: Path, folder: Path, *overrides: str, settings: dict[str, str] | None = None) -> dict:
    """Run two rounds, with further settings in the environment; return the final status."""
    arguments = [part for override in (TWO_ROUNDS, *overrides) for part in ("--set", override)]
    done = fedjob("run", manifest, "--dir", folder / "run", "-o", "json", *arguments, cwd=folder, **(settings or {}))
    assert done.returncode == 0, done.stderr
    status = json.loads(done.stdout.splitlines()[-1])["status"]
    assert (status["phase"], status["rounds"]["committed"]) == ("Complete", 2)
    return status


def accuracy(status: dict) -> float:
    return next(metric["value"] for metric in status["metrics"] if metric["name"] == "accuracy")


@pytest.mark.slow_except("02-kubernetes.yaml-overrides0-0.5")
@pytest.mark.parametrize(
    ("example", "overrides", "least"),
    [
        ("02-kubernetes.yaml", [], 0.5),
        pytest.param("14-scaffold.yaml", ["spec.roundPolicy.clientsPerRound=2"], 0.7, marks=pytest.mark.slow),
        ("51-scikit-learn/job.yaml", [], 0.7),
    ],
)
def test_an_example_learns(tmp_path, example, overrides, least):
    assert accuracy(run_briefly(EXAMPLES / example, tmp_path, TWO_CLIENTS, *overrides)) > least


@pytest.mark.slow
def test_the_custom_trainer_runs_and_predicts(tmp_path):
    status = run_briefly(EXAMPLES / "03-own-trainer/job.yaml", tmp_path, TWO_CLIENTS)
    assert accuracy(status) > 0.7
    refused = invoke("predict", tmp_path / "run", cwd=tmp_path)
    assert (refused.exit_code, "my_package.client:MyTrainer; set its folder" in refused.stderr) == (2, True)
    trainer = ("--trainer-path", EXAMPLES / "03-own-trainer")
    predicted = fedjob("predict", tmp_path / "run", *trainer, cwd=tmp_path)
    assert re.search(r"^\d of 8 right$", predicted.stdout, re.MULTILINE), predicted.stdout + predicted.stderr


@pytest.mark.slow
def test_the_example_with_standbys_runs(tmp_path):
    status = run_briefly(EXAMPLES / "06-standbys.yaml", tmp_path, TWO_CLIENTS)
    assert status["aggregator"]["replicas"] == 3


@pytest.mark.slow
def test_the_example_with_custom_files_runs(tmp_path):
    folder = tmp_path / "05-npz"
    shutil.copytree(EXAMPLES / "05-npz", folder, ignore=shutil.ignore_patterns("data"))
    subprocess.run([sys.executable, folder / "make_data.py"], check=True)
    assert accuracy(run_briefly(folder / "job.yaml", tmp_path)) > 0.85


@pytest.mark.slow
def test_the_example_with_an_optimizer_on_the_aggregator_runs(tmp_path):
    run_briefly(EXAMPLES / "10-server-optimizer.yaml", tmp_path, "spec.roundPolicy.clientsPerRound=2")
    state = tmp_path / "run/aggregator/checkpoints/round-000002.state.safetensors"
    shown = invoke("model", "show", tmp_path / "run", cwd=tmp_path).stdout
    assert f"state: sha256:{hashlib.sha256(state.read_bytes()).hexdigest()}" in shown


@pytest.mark.slow
def test_the_example_with_faulty_clients_names_them_with_the_evidence(tmp_path):
    folder = tmp_path / "11-robust"
    shutil.copytree(EXAMPLES / "11-robust", folder)
    status = run_briefly(folder / "job.yaml", tmp_path)
    assert accuracy(status) > 0.8
    for row in status["recentRounds"][1:]:
        named = {item["client"]: item for item in row["judgements"]}
        assert (row["judged"], sorted(named)) == (2, [8, 9])
        assert all(re.fullmatch(r"score [\d.e+-]+, limit [\d.e+-]+", item["evidence"]) for item in named.values())
    shown = invoke("rounds", tmp_path / "run", cwd=tmp_path)
    assert "Rejected 8, 9" in shown.stdout


@pytest.mark.slow
def test_the_package_with_custom_strategies_is_installed_and_runs(tmp_path):
    package = tmp_path / "package"
    shutil.copytree(EXAMPLES / "12-own-strategy", package)
    build = ["-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--no-build-isolation"]
    subprocess.run([sys.executable, *build, "--target", tmp_path / "site", package], check=True)
    settings = {"PYTHONPATH": str(tmp_path / "site")}
    status = run_briefly(package / "job.yaml", tmp_path, "spec.clientGroups[0].replicas=3", settings=settings)
    assert accuracy(status) > 0.5
    overrides = ["--set", "spec.strategy={name: Nesterov, parameters: {momentum: 0.3}}", "--set", TWO_ROUNDS]
    remembering = fedjob("run", package / "job.yaml", "--dir", tmp_path / "n", *overrides, cwd=tmp_path, **settings)
    assert remembering.returncode == 0, remembering.stderr
    assert (tmp_path / "n/aggregator/checkpoints/round-000002.state.safetensors").is_file()
    wrong = ["--set", "spec.strategy.parameters={step: 3}"]
    failed = fedjob("run", package / "job.yaml", "--dir", tmp_path / "w", *wrong, cwd=tmp_path, **settings)
    assert (failed.returncode, "step: unknown parameter; expected steps" in failed.stderr) == (2, True), failed.stderr
    elsewhere = fedjob("run", package / "job.yaml", "--dir", tmp_path / "e", cwd=tmp_path)
    assert (elsewhere.returncode, '"GeometricMedian" is not built in' in elsewhere.stderr) == (2, True)


@pytest.mark.slow
def test_the_programs_install_and_run_as_in_the_readme(tmp_path):
    (command,) = re.findall(r"^pip install .+$", (ROOT / "README.md").read_text(encoding="utf-8"), re.MULTILINE)
    offline = f"--quiet --no-deps --no-index --no-build-isolation --target '{tmp_path / 'site'}'"
    script = f". '{PROGRAMS / 'activate'}' && {command} {offline}"
    subprocess.run(["bash", "-c", script], cwd=ROOT, check=True)
    run_briefly(EXAMPLES / "01-minimal.yaml", tmp_path, TWO_CLIENTS, settings={"PYTHONPATH": str(tmp_path / "site")})


def test_the_manifest_of_the_guide_runs_with_the_trainer_of_the_guide(tmp_path):
    guide = ROOT / "docs/training/trainer.md"
    (code,) = [block for block in blocks(guide, "python") if "class MyTrainer:" in block]
    manifest = yaml.safe_load(blocks(ROOT / "docs/training/jobs.md", "yaml")[0])
    manifest["spec"] |= yaml.safe_load(blocks(guide, "yaml")[0])
    (tmp_path / "my_package").mkdir()
    (tmp_path / "my_package/client.py").write_text(code, encoding="utf-8")
    file = write_manifest(tmp_path, manifest)
    assert accuracy(run_briefly(file, tmp_path, "spec.clientGroups[0].replicas=3")) > 0.6


@pytest.mark.slow
def test_the_guide_for_scikit_learn_trains_on_own_files_and_gives_the_model_back(tmp_path):
    guide = ROOT / "docs/training/frameworks.md"
    trainer, loading = [block for block in blocks(guide, "python") if "SGDClassifier" in block]
    (manifest,) = [block for block in blocks(guide, "yaml") if "client:Linear" in block]
    (commands,) = [block for block in blocks(guide, "sh") if "wear.npz" in block]
    (tmp_path / "job.yaml").write_text(manifest)
    (tmp_path / "client.py").write_text(trainer)
    random = np.random.default_rng(1)
    centers = random.normal(size=(3, 4)) * 3
    for name in ("north", "south", "held-out"):
        y = random.integers(0, 3, 200)
        np.savez(tmp_path / f"{name}.npz", x=centers[y] + random.normal(size=(200, 4)), y=y)
    for command in commands.splitlines():
        done = fedjob(*command.split()[1:], cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    names = {"np": np, "SGDClassifier": SGDClassifier}
    exec(loading.replace('"wear.npz"', repr(str(tmp_path / "wear.npz"))), names)  # as a reader does
    with np.load(tmp_path / "held-out.npz") as held_out:
        assert names["model"].score(held_out["x"], held_out["y"]) > 0.8
