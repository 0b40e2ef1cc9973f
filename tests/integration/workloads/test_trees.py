"""Boosted trees in real processes: docs/studies/trees.md, its example, and the promise of the same trees."""

import json
import runpy
import shutil
import signal
import subprocess
from random import Random

import numpy as np
import pandas as pd
import pytest
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import roc_auc_score

import fedjob
from fedjob_workloads._trees.boosting.forest import Forest
from tests.support.cohorts import COLUMNS, cohort, study
from tests.support.repository import ROOT, blocks
from tests.support.runs import Folder, environment, live_run, write_manifest
from tests.support.runs import fedjob as command

pytestmark = pytest.mark.slow

EXAMPLE = ROOT / "examples/61-trees"
LABELS = {"ill": {"classes": [0, 1]}, "ward": {"classes": ["east", "main", "west"]}, "cost": {"numeric": ["cost"]}}
ROWS = 600


def ask(folder, *words):
    done = command(*words, "-o", "json", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1])


def spread_job(folder, label, parts, **spec):
    """Return the manifest of a job whose sites have these rows of one table."""
    table = cohort(0, ROWS, "linear" if label == "cost" else "logistic")
    table["weight"] = np.where(table["age"] % 7 == 0, "", table["weight"].astype(str))
    sites = {f"site-{at}": {name: cells[rows] for name, cells in table.items()} for at, rows in enumerate(parts(table))}
    folder.mkdir()
    parameters = {"label": label, "heldOut": 0, **LABELS[label]}
    return write_manifest(folder, study(folder, sites, "trees", parameters, **{"rounds": 3, "strategy": {}} | spec))


def pooled(_table):
    return [np.arange(ROWS)]


def by_age(table):
    """No two sites have the same range of ages, and one has two rows."""
    return np.split(np.argsort(table["age"], kind="stable"), [2, 100, 450])


def digests(file, *options):
    ask(file.parent, "run", file, "--dir", "run", *options)
    return Folder(file.parent / "run").digests()


@pytest.mark.parametrize("label", LABELS)
def test_the_digest_depends_neither_on_the_spread_of_the_rows_nor_on_secure_sums(tmp_path, label):
    columns = COLUMNS if label == "cost" else [*COLUMNS, {"name": "ill"}]
    privacy = {"secureAggregation": {}, "columns": [each for each in columns if each["name"] != label]}
    expected = digests(spread_job(tmp_path / "pooled", label, pooled))
    assert digests(spread_job(tmp_path / "masked", label, by_age, privacy=privacy)) == expected
    assert digests(spread_job(tmp_path / "spread", label, by_age)) == expected
    assert len({*expected}) == 4
    assert sum(each["splits"] for each in fedjob.open(tmp_path / "masked/run").report().importance) > 20


def test_a_resumed_job_with_more_rounds_and_a_warm_start_go_on_with_the_same_trees(tmp_path):
    file = spread_job(tmp_path / "first", "ill", pooled, rounds=10_000)
    with live_run(file, tmp_path / "first/run") as job:
        job.wait_until(lambda: job.folder.committed() >= 1, "the first tree")
        job.signal(signal.SIGINT)
        job.finish()
    rounds = job.folder.committed() + 3
    digests(file, "--resume", f"--set=spec.rounds={rounds}")
    first = fedjob.open(tmp_path / "first/run")
    first.model(rounds - 1).save(earlier := tmp_path / "earlier.safetensors")

    digests(spread_job(tmp_path / "second", "ill", by_age, rounds=1), f"--set=spec.model.initFrom.file={earlier}")

    second = fedjob.open(tmp_path / "second/run")
    expected, found = (Forest.of(each.model()) for each in (first, second))
    assert (expected.rounds, found.rounds, found.extends(expected)) == (rounds, rounds, True)
    assert f"The first {rounds - 1} trees came from an earlier model" in second.report().methods


@pytest.mark.timeout(600)
def test_the_commands_of_the_guide_give_trees_as_good_as_those_of_the_pooled_rows(tmp_path):
    shutil.copytree(EXAMPLE, tmp_path / "examples/61-trees")
    script = "".join(blocks(ROOT / "docs/studies/trees.md", "sh"))
    done = subprocess.run(
        ["bash", "-euc", script], cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    folder = tmp_path / "loans"
    run = fedjob.open(folder / "runs/study")
    trees = run.report().importance.details
    assert trees["roundsBuilt"] == trees["rounds"] + 20 < 100
    assert trees["importance"][0]["column"] in {"Score", "Amount"}

    draw, loan = Random(1), runpy.run_path(folder / "make_data.py")["loan"]
    new = pd.DataFrame([loan(draw, 40_000) for _ in range(4000)])
    new.to_csv(tmp_path / "new.csv", index=False)
    ours = np.array(ask(folder, "predict", "runs/study", "--inputs", tmp_path / "new.csv")["probabilities"])[:, 1]
    rows = pd.concat([pd.read_csv(folder / f"{bank}.csv") for bank in ("north", "south", "west")] + [new])
    x, y = rows.drop(columns="Defaulted").astype({"Purpose": "category", "Housing": "category"}), rows["Defaulted"]
    peer = HistGradientBoostingClassifier(max_depth=6, early_stopping=True, validation_fraction=0.2, random_state=0)
    theirs = peer.fit(x[:-4000], y[:-4000]).predict_proba(x[-4000:])[:, 1]
    assert roc_auc_score(y[-4000:], ours) > roc_auc_score(y[-4000:], theirs) - 0.01 > 0.7


def test_the_example_for_a_cluster_builds_the_trees_of_the_local_one(tmp_path):
    folder = shutil.copytree(EXAMPLE, tmp_path / "example")
    runpy.run_path(folder / "make_data.py", run_name="__main__")
    banks = enumerate(("north", "south", "west"))
    here = [f"--set=spec.clientGroups[{at}].data.path={bank}.csv" for at, bank in banks]
    found = [
        ask(folder, "run", *options, "--set=spec.rounds=3")["status"]["model"]
        for options in (["job.yaml"], ["cluster.yaml", *here])
    ]
    assert (found[0]["round"], found[0]["digest"]) == (3, found[1]["digest"])
    for check in ("validate", "try", "survey"):
        assert command(check, "job.yaml", cwd=folder).returncode == 0
