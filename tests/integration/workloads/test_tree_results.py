"""A finished forest: its evaluation, its best round, its predictions, and its file for XGBoost."""

import json

import numpy as np
import pandas as pd
import pytest
from sklearn.metrics import r2_score, roc_auc_score

from fedjob_protocol._numerics.tensors import decode
from fedjob_workloads._trees.boosting.forest import Forest
from tests.integration.client.test_table_jobs import ask, run
from tests.support.cohorts import COLUMNS, cohort, cohorts, study, write_table
from tests.support.runs import fedjob

xgboost = pytest.importorskip("xgboost")
pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


def trees(folder, sites, parameters, **spec):
    job = study(folder, sites, "trees", parameters, **spec)
    del job["spec"]["strategy"]
    return job


def by_xgboost(folder, table, *options):
    done = fedjob("model", "pull", "run", "--format", "xgboost", "--file", "model.json", *options, cwd=folder)
    assert "categories of ward, with codes from 0: 'east', 'main', 'west'" in done.stderr
    frame = pd.read_csv(table).iloc[:, :-1].astype({"ward": "category"})
    return xgboost.Booster(model_file=folder / "model.json").predict(xgboost.DMatrix(frame, enable_categorical=True))


def test_early_stopping_gives_the_best_forest_which_can_be_applied_and_continued(tmp_path):
    test = write_table(tmp_path / "test.csv", new := cohort(8, 120))
    evaluation = {"modes": ["Evaluator", "Clients"], "data": {"path": str(test)}}
    stopping = {"objective": {"metric": "loss", "mode": "Min"}, "stop": {"patienceRounds": 2}}
    job = trees(tmp_path, cohorts(), {}, evaluation=evaluation, **stopping)
    job["spec"]["model"]["parameters"] = {"learningRate": 0.5}
    done = run(tmp_path, job)
    best, last = done.status().best.round, done.status().rounds.committed
    assert 0 < best < last < 40

    chances = np.array(ask(tmp_path, "predict", "run", "--checkpoint", "best", "--inputs", test)["probabilities"])[:, 1]
    assert done.rounds()[best].metrics["auc"] == pytest.approx(roc_auc_score(new["ill"], chances))
    np.testing.assert_allclose(by_xgboost(tmp_path, test, "--checkpoint", "best"), chances, atol=1e-6)
    assert ask(tmp_path, "model", "show", "run")["forest"]["trees"] == best

    first = tmp_path / ask(tmp_path, "model", "pull", "run")["path"]
    job = trees(tmp_path, {"hill": cohort(7)}, {}, rounds=2)
    job["spec"]["model"]["initFrom"] = {"file": str(first)}
    files = [first, run(tmp_path, job, "more").path / "aggregator/checkpoints/round-000002.safetensors"]
    before, after = (Forest.of(decode(file.read_bytes())[0]) for file in files)
    assert (after.rounds, after.extends(before)) == (best + 2, True)


def test_secure_sums_pool_the_metrics_of_a_number(tmp_path):
    sites, privacy = cohorts("linear"), {"secureAggregation": {}, "columns": COLUMNS}
    parameters = {"label": "cost", "numeric": ["cost"], "heldOut": 0}
    job = trees(tmp_path, sites, parameters, rounds=3, privacy=privacy, evaluation={"modes": ["Clients"]})
    done = run(tmp_path, job)
    pooled = {name: np.concatenate([each[name] for each in sites.values()]) for name in sites["north"]}
    values = by_xgboost(tmp_path, write_table(tmp_path / "all.csv", pooled))
    assert done.rounds()[-1].metrics["r2"] == pytest.approx(r2_score(pooled["cost"], values), abs=1e-5)
    assert json.loads((tmp_path / "model.json.json").read_text())["round"] == 3


def test_a_host_weights_its_clients_in_every_evaluation(tmp_path):
    job = trees(tmp_path, {"all": cohort(1, 400)}, {}, rounds=3, evaluation={"modes": ["Clients"]})
    job["spec"]["data"] |= {"path": "all.csv", "partition": {"scheme": "IID"}}
    job["spec"]["clientGroups"] = [{"name": "all", "replicas": 4, "clientsPerPod": 4}]
    assert [each.evaluation_examples for each in run(tmp_path, job).rounds()[1:]] == [80] * 3
