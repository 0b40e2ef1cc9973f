"""Metrics of one client, and pooled from the sums of several."""

import numpy as np
import pytest
from sklearn.metrics import r2_score, recall_score, roc_auc_score

from fedjob_client._models.cox import survival_labels
from fedjob_client._models.logistic import LogisticRegression
from fedjob_client._models.ranking import class_metrics, class_sums, concordance_sums
from fedjob_client._models.weighted import weighted_gradient
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._numerics.scores import bins, pooled_metrics
from fedjob_protocol._numerics.sums import added, to_fixed
from fedjob_workloads._tables.checks.local_survey import survey_here
from tests.support.cohorts import cohorts, trainers


def fixed(sums):
    return {name: to_fixed(value) for name, value in sums.items()}


@pytest.mark.parametrize("seed", range(5))
def test_pooled_metrics_are_those_of_the_pooled_rows_and_no_bin_is_small(seed):
    random = np.random.default_rng(seed)
    chances = [(1 / (1 + np.exp(-random.normal(shift, 1, 90)))).round(2) for shift in (-2, 0, 2)]
    sites = [(np.column_stack([1 - p, p]), (random.random(90) < p).astype(int)) for p in chances]
    sums = [fixed(class_sums(*site, 5)) for site in sites]
    p, y = map(np.concatenate, zip(*sites, strict=True))
    specificity, sensitivity = recall_score(y, p.argmax(axis=1), average=None)
    expected = {"auc": roc_auc_score(y, p[:, 1]), "sensitivity": sensitivity, "specificity": specificity}
    assert class_metrics(p, y) == pytest.approx(expected)
    assert pooled_metrics(added(sums)) == pytest.approx(expected, abs=0.005)
    assert pooled_metrics(sums[0]) == pytest.approx(class_metrics(*sites[0]))
    assert min(item.rows for each in sums for item in bins(each)) >= 5


def test_the_auc_of_more_classes_is_the_mean_of_each_against_the_rest():
    p, y = np.random.default_rng(1).dirichlet([1, 1, 1], 60), np.arange(60) % 3
    assert class_metrics(p, y)["auc"] == pytest.approx(roc_auc_score(y, p, multi_class="ovr"))


@pytest.mark.parametrize("seed", range(5))
def test_the_concordance_counts_every_pair_once(seed):
    time, event, risk = np.random.default_rng(seed).integers(0, [[12], [2], [6]], (3, 70))
    first = (event[:, None] == 1) & ((time[:, None] < time) | ((time[:, None] == time) & (event == 0)))
    expected = {"pairs": first.sum(), "concordant": ((np.sign(risk[:, None] - risk) + 1) / 2)[first].sum()}
    assert concordance_sums(risk, survival_labels(time, event == 1)) == expected


def test_errors_of_values_are_pooled_in_the_units_of_the_files(tmp_path):
    loaded = trainers(tmp_path, cohorts("linear"), "linear")
    _, preparation = survey_here(loaded)
    params = {"w": np.full(len(preparation.terms), 0.2), "b": np.zeros(1)}
    for each in loaded.values():
        each.evaluate(params, EvalConfig(round=1))
    y = np.concatenate([site["cost"] for site in cohorts("linear").values()])
    said = y.mean() + y.std() * np.concatenate([each.dataset.train.x @ params["w"] for each in loaded.values()])
    found = pooled_metrics(added(fixed(each.evaluation_sums) for each in loaded.values()))
    assert (found["r2"], found["rmse"]) == pytest.approx((r2_score(y, said), np.sqrt(np.mean((y - said) ** 2))))


def test_a_class_weight_counts_like_repeated_rows():
    x, y, model = np.random.default_rng(0).normal(size=(9, 2)), np.arange(9) % 2, LogisticRegression()
    params, ours, repeated = ({"w": np.ones(2), "b": np.ones(1)} for _ in range(3))
    weighted_gradient(model, x, y, (1, 3))(params, ours, None)
    rows = np.repeat(np.arange(9), 1 + 2 * y)
    model.gradient(params, x[rows], y[rows], repeated)
    for name in params:
        np.testing.assert_allclose(9 * ours[name], len(rows) * repeated[name])
