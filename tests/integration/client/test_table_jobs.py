"""Jobs on tables, with real processes."""

import json

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._tables.preparation import preparation_of
from tests.support.cohorts import cohort, cohorts, study, write_table
from tests.support.pooled_fit import assert_equals_statsmodels
from tests.support.runs import Folder, fedjob, write_manifest

slow = pytest.mark.slow
OWN = """
from sklearn.linear_model import SGDClassifier
from fedjob_client.sklearn import SklearnTrainer

class Own(SklearnTrainer):
    def make_estimator(self, config):
        return SGDClassifier(loss="log_loss", learning_rate="constant", eta0=config.learning_rate)
"""


def run(folder, job, name="run", code=0):
    done = fedjob("run", write_manifest(folder, job), "--dir", name, cwd=folder)
    assert done.returncode == code, done.stdout + done.stderr
    return Folder(folder / name)


def ask(folder, *words):
    done = fedjob(*words, "-o", "json", cwd=folder)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("model", ["logistic", pytest.param("linear", marks=slow), pytest.param("cox", marks=slow)])
def test_newton_gives_the_pooled_estimates_and_predicts_with_them(tmp_path, model):
    done = run(tmp_path, study(tmp_path, cohorts(model), model, {"heldOut": 0}))
    fit = done.rounds()[-1].fit
    assert done.status().reason == "Converged"
    assert_equals_statsmodels(fit, cohorts(model), model)

    new = {name.upper(): cells for name, cells in reversed(cohort(9, 3).items()) if name != "ill"}
    answer = ask(tmp_path, "predict", "run", "--inputs", write_table(tmp_path / "new.tsv", new, delimiter="\t"))
    cells = [(new[item.column.upper()] if item.column else 1, item) for item in fit.estimates]
    expected = sum(item.estimate * (values == item.level if item.level else values) for values, item in cells)
    found = np.diff(np.log(answer["probabilities"]))[:, 0] if model == "logistic" else np.array(answer["outputs"])
    np.testing.assert_allclose(*(map(np.diff, (found, expected)) if model == "cox" else (found, expected)), rtol=1e-5)


@slow
def test_a_mismatch_fails_the_job_before_any_training(tmp_path):
    sites = cohorts()
    del sites["south"]["age"]
    status = run(tmp_path, study(tmp_path, sites), code=1).status()
    assert (status.reason, status.rounds.committed) == ("TableMismatch", -1)
    assert "'age' of north, lake is missing at south" in status.message


@slow
@pytest.mark.parametrize(
    ("model", "metric", "least"), [("mlp", "auc", 0.65), ("linear", "r2", 0.3), ("cox", "concordance", 0.65)]
)
def test_other_strategies_learn_from_natural_units(tmp_path, model, metric, least):
    sites = cohorts("logistic" if model == "mlp" else model)
    job = study(
        tmp_path, sites, model, rounds=10, strategy={"name": "FedAvg"}, objective={"metric": metric, "mode": "Max"}
    )
    assert run(tmp_path, job).status().best.value > least


@slow
def test_a_custom_trainer_and_an_evaluator_get_the_prepared_rows_of_a_divided_file(tmp_path):
    (tmp_path / "own.py").write_text(OWN)
    job = study(tmp_path, {"all": cohort(1, 900)}, "own", rounds=5, strategy={}, training={"learningRate": 0.01})
    job["spec"]["data"] |= {"path": "all.csv", "partition": {"scheme": "Dirichlet", "alpha": 5}}
    job["spec"]["clientGroups"] = [{"name": "all", "replicas": 3, "trainer": "own:Own"}]
    last = run(tmp_path, job).rounds()[-1]
    assert (last.examples, last.evaluation_examples, last.metrics["accuracy"] > 0.62) == (720, 180, True)
    counts = [item.examples for item in last.contributors]
    assert ask(tmp_path, "try", "job.yaml")["examples"] == counts[0]
    del job["spec"]["clientGroups"][0]["trainer"]  # `partition` counts for built-in models only
    job["spec"]["model"] = {"name": "logistic"}
    write_manifest(tmp_path, job)
    assert [item["examples"] for item in ask(tmp_path, "partition", "job.yaml")["clients"]] == counts


@slow
def test_a_job_that_starts_from_a_model_keeps_its_preparation_also_on_standbys(tmp_path):
    run(tmp_path, study(tmp_path, cohorts()), "first")
    pulled = tmp_path / ask(tmp_path, "model", "pull", "first")["path"]
    held_out = {"data": {"path": str(write_table(tmp_path / "test.csv", cohort(8, 77)))}}
    job = study(tmp_path, {"hill": cohort(7)}, rounds=2, strategy={}, aggregator={"replicas": 2}, evaluation=held_out)
    job["spec"]["model"]["initFrom"] = {"file": str(pulled)}
    second = run(tmp_path, job)
    files = [pulled, *second.path.glob("aggregator*/checkpoints/round-000002.safetensors")]
    first, *others = (preparation_of(decode(file.read_bytes())[1]) for file in files)
    assert (others, second.rounds()[-1].evaluation_examples) == ([first, first], 77)
