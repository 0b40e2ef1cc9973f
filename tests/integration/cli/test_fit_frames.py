"""The types of data frames hold in `fedjob.fit` and in the predictions of its report."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedjob

pytestmark = pytest.mark.integration

GRADES = ["low", "middle", "high"]


def sites(seed=1, rows=150):
    random = np.random.default_rng(seed)
    frames = {}
    for name in ("north", "south", "west"):
        stage = random.choice([1, 2, 3], rows)
        columns = {
            "stage": pd.Categorical(stage),
            "drug": pd.Categorical(random.choice(["warfarin", "apixaban"], rows), ["warfarin", "apixaban"]),
            "grade": pd.Categorical(random.choice(GRADES, rows), GRADES, ordered=True),
            "hb": random.choice([5.5, 5.7, 6.1], rows).astype("float32"),
            "pressure": random.normal(130 + 15 * (stage == 2), 8),
        }
        frames[name] = pd.DataFrame(columns).assign(band=lambda frame: pd.cut(frame.pressure, 3))
    return frames


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, pytest.param({"secure_aggregation": {}}, marks=pytest.mark.slow)])
def test_estimates_and_predictions_follow_the_types(privacy):
    frames = sites()
    rows = pd.concat(frames.values(), ignore_index=True)
    frames["west"].grade = frames["west"].grade.cat.reorder_categories(GRADES[::-1])
    models = [{"name": "grading", "formula": "grade ~ pressure", "model": "ordinal"}]
    formula = "pressure ~ drug + stage + grade + I(hb >= 5.7)"
    with pytest.warns(fedjob.FedjobWarning, match="order the categories"):
        report = fedjob.fit(formula, frames, models=models, privacy=privacy)

    pooled = smf.ols("pressure ~ drug + stage + grade + C(hb > 5.6)", rows).fit()
    assert [row["estimate"] for row in report.coefficients] == pytest.approx(list(pooled.params))
    assert [row["prediction"] for row in report.predict(rows[:20])] == pytest.approx(list(pooled.fittedvalues[:20]))
    assert [row["term"] for row in report.models["grading"].thresholds] == ["low|middle", "middle|high"]
    assert "order the categories of column" in report.warnings[0]
    assert "order the categories of column" in report.to_text()
