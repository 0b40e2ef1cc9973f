"""Metrics and predictions of a forest."""

import numpy as np
import pytest
from sklearn import metrics

from fedjob_client._training.training import fitted
from fedjob_client.errors import ArchitectureError
from fedjob_client.trainer import EvalConfig
from fedjob_workloads._tables.site.prediction import predict_rows, read_rows
from fedjob_workloads._tables.site.preprocessing import continued
from fedjob_workloads._trees.boosting.forest import Forest
from tests.unit.workloads.trees.sites import random_forest, surveyed, with_random_round

ROWS = 200
CONFIG = EvalConfig(round=1)


def prepared(folder, classes):
    rng = np.random.default_rng(classes)
    columns = {"Dose": rng.normal(size=ROWS), "ward": rng.choice(np.array(["east", "west", None]), ROWS)}
    label = rng.integers(0, classes, ROWS) if classes else rng.normal(5, 2, ROWS)
    return surveyed(folder, columns | {"label": label}, heldOut=0.5)[2][0], rng


@pytest.mark.parametrize("classes", [0, 2, 4])
def test_metrics_are_those_of_scikit_learn(tmp_path, classes):
    trainer, rng = prepared(tmp_path, classes)
    params, test = random_forest(trainer, rng).tensors(), trainer.dataset.test
    outputs, found = trainer.predict(params, test.x), trainer.evaluate(params, CONFIG)
    if classes:
        expected = {
            "loss": metrics.log_loss(test.y, outputs),
            "accuracy": metrics.accuracy_score(test.y, outputs.argmax(axis=1)),
            "auc": metrics.roc_auc_score(test.y, outputs[:, 1] if classes == 2 else outputs, multi_class="ovr"),
        }
    else:
        expected = {"rmse": metrics.root_mean_squared_error(test.y, outputs), "r2": metrics.r2_score(test.y, outputs)}
    assert {name: found[name] for name in expected} == pytest.approx(expected)
    assert trainer.evaluation_sums["loss"] == pytest.approx(found["loss"] * len(test))


def test_each_evaluation_walks_only_the_new_trees(tmp_path, monkeypatch):
    trainer, rng = prepared(tmp_path, 2)
    forests = [random_forest(trainer, rng, rounds=1)]
    forests += [with_random_round(forests[0], trainer.dataset.train.x, rng) for _ in range(2)]
    forests += [with_random_round(forests[2], trainer.dataset.train.x, rng), forests[0]]
    fresh = [prepared(tmp_path, 2)[0].evaluate(each.tensors(), CONFIG) for each in forests]
    skipped, margins = [], Forest.margins

    def counted(self, x, **options):
        skipped.append(options["first_round"])
        return margins(self, x, **options)

    monkeypatch.setattr(Forest, "margins", counted)
    assert [trainer.evaluate(each.tensors(), CONFIG) for each in forests] == fresh
    assert skipped == [0, 1, 0, 2, 0]


def test_columns_are_matched_by_name_and_an_unknown_category_is_a_gap(tmp_path):
    trainer, rng = prepared(tmp_path, 0)
    params = random_forest(trainer, rng, rounds=8).tensors()
    content = b"other,WARD,dose\n1,West,0.5\n1,roof,0.5\n1,,0.5\n1,east,\n1,east,1e39\n"
    found = predict_rows(trainer, params, read_rows(None, {"new.csv": content}, {}, trainer.preparation))
    x = np.array([[0.5, 1], [0.5, np.nan], [0.5, np.nan], [np.nan, 0], [1e30, 0]])
    assert found["outputs"] == trainer.predict(params, x).tolist()
    assert found["notes"] == ["column 'WARD': the model does not know 'roof', and uses a missing value instead"]


def test_a_warm_start_keeps_the_trees_and_refuses_other_models(tmp_path):
    trainer, rng = prepared(tmp_path, 2)
    forest = random_forest(trainer, rng)
    assert Forest.of(fitted(trainer, forest.tensors(), trainer.init(0))).extends(forest)
    with pytest.raises(ArchitectureError, match="no forest"):
        fitted(trainer, {"w": np.zeros(2), "b": np.zeros(1)}, trainer.init(0))
    with pytest.raises(ArchitectureError, match="only one of its model and the job's has trees"):
        continued(trainer.preparation.model_copy(update={"is_raw": False}), trainer.preparation)
