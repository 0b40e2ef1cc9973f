"""With Newton, a site's own model is its own fit, if that exists."""

from dataclasses import replace

import numpy as np
import pytest
import statsmodels.api as sm

from fedjob_client._training.baseline_files import read_alone
from tests.support.cohorts import OUTCOMES, cohort, write_table
from tests.support.lone_clients import Clients
from tests.unit.client.builders import a_config


def compared(folder, columns, model="logistic", *, ridge=0, **parameters):
    """Return the comparison of the site ``north`` with the initial model, and its trainer."""

    def clients(path):
        data = {"name": "table", "path": str(path), "parameters": OUTCOMES[model] | parameters}
        return Clients(a_config(model={"name": model}, data=data, newton=True, baseline={"ridge": ridge}), folder)

    first = clients(write_table(folder / "all.csv", cohort(1, 300, model))).initial()
    north = clients(write_table(folder / "north.csv", columns))
    view = north.evaluate(0, replace(first, round=1))
    return view.baseline, north.programs[0].trainer


@pytest.mark.parametrize("model", ["logistic", "linear"])
def test_the_fit_is_that_of_statsmodels_without_the_columns_that_are_constant_here(model, tmp_path):
    baseline, trainer = compared(tmp_path, cohort(0, 400, model) | {"smoker": np.ones(400, int)}, model)
    train, test, own = trainer.dataset.train, trainer.dataset.test, read_alone(tmp_path / "job-1", 0)
    varies, family = np.ptp(train.x, axis=0) > 0, sm.families.Binomial() if model == "logistic" else None
    assert not varies.all()
    fit = sm.GLM(train.y, sm.add_constant(train.x[:, varies]), family).fit()
    expected = sm.add_constant(test.x[:, varies]) @ fit.params
    np.testing.assert_allclose(test.x @ own["w"] + own["b"], expected, atol=1e-7)
    assert baseline.metrics["loss"].difference_interval[0] > 0
    assert (baseline.roc is not None) == (model == "logistic")


def test_survival_has_a_concordance_without_intervals(tmp_path):
    metrics = compared(tmp_path, cohort(0, 300, "cox"), "cox")[0].metrics
    assert metrics["concordance"].alone > 0.6 > metrics["concordance"].federated
    assert not any(each.difference_interval for each in metrics.values())


def test_a_site_without_a_fit_says_why_and_names_no_column(tmp_path_factory):
    def problem(**changes):
        return compared(tmp_path_factory.mktemp("site"), columns | changes.pop("columns"), **changes)[0].problem

    columns = cohort(0, 200)
    separated = {"ill": columns["ill"] | columns["smoker"]}
    assert problem(columns={"ill": np.ones(200, int)}) == "its own rows have no fit: they have only one class"
    assert problem(columns=separated).startswith("its own rows have no fit: some columns separate the outcomes;")
    assert problem(columns={"ill": (columns["age"] > 60).astype(int)}) == problem(columns=separated)
    assert problem(columns=separated, ridge=1) is None
    assert problem(columns={}, heldOut=0).startswith("it holds nothing out")
