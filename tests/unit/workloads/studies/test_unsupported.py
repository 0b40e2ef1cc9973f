"""Asking for imputation, matching or random effects of patients gets the nearest thing that works."""

import pytest

import fedjob
from fedjob_workloads._studies.schemas.parameters import StudyParameters

IMPUTATION = "multiple imputation is not supported.*complete rows"
MATCHING = 'matching is not supported.*estimand="ATT"'
RANDOM = r"random effects of patients are not supported.*cluster\(id\)"


@pytest.mark.costly
@pytest.mark.parametrize(
    ("settings", "refusal"),
    [
        ({"impute": True}, IMPUTATION),
        ({"n_imputations": 20}, IMPUTATION),
        ({"missing": "mice"}, IMPUTATION),
        ({"formula": "y ~ mi(x)"}, IMPUTATION),
        ({"match": "x ~ age"}, MATCHING),
        ({"propensity": "x ~ age", "method": "nearest"}, MATCHING),
        ({"propensity": "x ~ age", "estimand": "matching"}, MATCHING),
        ({"models": {"matched": {"caliper": 0.2}}}, MATCHING),
        ({"random": "~ 1 | id"}, RANDOM),
        ({"model": "glmer"}, RANDOM),
        ({"formula": "y ~ x + (1 + x | id)"}, RANDOM),
        ({"formula": "Surv(t, y) ~ x + frailty(id)"}, RANDOM),
    ],
)
def test_fit_and_manifests_refuse_alike(settings, refusal, tmp_path):
    settings = {"formula": "y ~ x", **settings}
    (tmp_path / "a.csv").write_text("y,x\n1,2\n")
    with pytest.raises(ValueError, match=refusal):
        StudyParameters.model_validate(settings)
    with pytest.raises((fedjob.UsageError, fedjob.ManifestError), match=refusal):
        fedjob.fit(tables=[tmp_path / "a.csv"], **settings)


def test_columns_and_models_may_have_such_names():
    study = StudyParameters(formula="mi ~ matched + frailty", by="matched", models={"imputed": "mi ~ matched"})
    assert "imputed" in study.plan
