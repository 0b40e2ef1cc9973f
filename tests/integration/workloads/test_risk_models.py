"""A formula that predicts and is validated, in real processes."""

import io
import json

import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedjob
from tests.integration.steering import invoke
from tests.unit.workloads.studies.cohorts import cohort

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")]


def by_site(table):
    return {f"site-{centre}": part.drop(columns="centre") for centre, part in table.groupby("centre")}


def test_the_report_the_run_and_the_command_predict_alike(tmp_path):
    table = cohort()
    report = fedjob.fit("ill ~ arm * age", by_site(table), dir=tmp_path / "run")
    new = pd.DataFrame({"case": ["007", "008"], "arm": ["drug", "other"], "age": [50, 60]})
    new.to_csv(tmp_path / "new.csv", index=False)
    (expected,) = smf.logit("ill ~ arm * age", table).fit(disp=False).predict(new[:1])

    run = fedjob.open(tmp_path / "run")
    records = report.predict(tmp_path / "new.csv")
    assert [record["prediction"] for record in records] == [pytest.approx(expected), None]
    assert run.predict(new) == records
    command = ("predict", "run", "--inputs", "new.csv", "--id", "case")
    printed = pd.read_csv(io.StringIO(invoke(*command, "-o", "csv", cwd=tmp_path).stdout), dtype={"id": str})
    assert (printed.id[0], printed.prediction[0]) == ("007", pytest.approx(expected))
    assert json.loads(invoke(*command, "-o", "json", cwd=tmp_path).stdout)["columns"]["prediction"][1] is None
    assert "no prediction for row 2: arm is 'other'" in invoke(*command, cwd=tmp_path).stderr
    with pytest.raises(fedjob.UsageError, match="rows of a table"):
        run.predict()
    with pytest.raises(fedjob.UsageError, match="only the model of its report"):
        run.predict(new, checkpoint=1)


def test_masks_change_no_validation_but_need_four_sites_with_rows():
    table = cohort(400, sites=4)
    table.loc[table.centre == 3, "crp"] += 1000
    models = {
        "cox": {"formula": "Surv(left, died) ~ age", "times": 300, "validation": "leave-site-out"},
        "published": {"validation": {"coefficients": {"(Intercept)": -1, "age": 0.02}}},
        "three": {"subset": "crp < 1000"},
    }
    settings = {"validation": "leave-site-out", "models": models, "recode": {"crp": {"checked": True}}}
    plain, masked = (
        fedjob.fit("ill ~ age", by_site(table), privacy=privacy, **settings)
        for privacy in (None, {"secure_aggregation": {}})
    )
    assert {record["site"] for record in masked.validation} == {None, *by_site(table)}
    assert masked.validation == plain.validation
    for name in ("cox", "published"):
        assert masked.models[name].validation == plain.models[name].validation != []
        assert masked.models[name].risk_groups == plain.models[name].risk_groups != []
    assert plain.models["three"].validation
    assert any("needs 4 sites with rows" in warning for warning in masked.models["three"].warnings)
