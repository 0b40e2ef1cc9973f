"""A new family gets the methods that it declares, with its own link, and no others."""

import numpy as np
import pytest
import statsmodels.api as sm
import statsmodels.formula.api as smf
from numpy.testing import assert_allclose

from fedjob_client.errors import DataError
from fedjob_protocol._registry import builtin
from fedjob_protocol._registry.builtin import FAMILIES
from fedjob_protocol.declaration import Link, NoParameters, StudyMethod
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.new_rows.reading import predict_table, read_inputs
from fedjob_workloads._studies.schemas.equation import stored_equation
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import studied, trial
from tests.unit.workloads.tables.test_families import Exponential

TABLE = trial()
FORMULA = "crp ~ arm + age"


@pytest.fixture
def declare(monkeypatch):
    """Return a function that registers the family ``waits``, as `make generate` would."""

    def register(**changes):
        traits = Exponential.traits.model_copy(update={"link": Link.LOG, **changes})
        monkeypatch.setitem(builtin.BUILT_IN, "waits", (NoParameters, f"{Exponential.__module__}:Exponential"))
        monkeypatch.setitem(builtin.MODELS._classes, "waits", NoParameters)
        monkeypatch.setitem(builtin.MODEL_TRAITS, "waits", traits)
        monkeypatch.setitem(FAMILIES, "waits", traits)

    return register


def predictions(equation):
    inputs = read_inputs(equation, TABLE.to_dict("records"), {}, None)
    return predict_table(equation, inputs, time=None).columns["prediction"]


def test_predictions_and_effects_follow_a_link_that_is_not_canonical(declare):
    declare(methods=(StudyMethod.EFFECTS,))
    pooled = smf.glm(FORMULA, TABLE, family=sm.families.Gamma(sm.families.links.Log())).fit(method="newton")
    result = studied(TABLE, FORMULA, model="waits", effect="arm")
    assert_allclose(predictions(result.equation), pooled.predict(TABLE), rtol=1e-6)
    (overall,) = result.effects.overall
    expected = [np.mean(pooled.predict(TABLE.assign(arm=arm))) for arm in ("drug", "placebo")]
    assert_allclose([mean.estimate for mean in overall.means], expected, rtol=1e-6)


@pytest.mark.parametrize(
    ("formula", "settings", "refusal"),
    [
        (FORMULA, {"validation": "Apparent"}, "not waits"),
        (FORMULA, {"propensity": "arm ~ age"}, "waits has no propensity weights"),
        ("crp ~ arm + strata(.site)", {}, "a waits model cannot have strata"),
        ("crp ~ arm + (1 | .site)", {}, "is for linear and logistic models"),
    ],
)
def test_an_undeclared_method_is_refused(declare, formula, settings, refusal):
    declare()
    with pytest.raises(ValueError, match=refusal):
        Study(formula=formula, model="waits", **settings)


def test_undeclared_means_are_left_out_with_a_reason(declare):
    declare()
    effects = studied(TABLE, FORMULA, model="waits", effect="arm").effects
    assert effects.reason == "the model waits does not support them"


def test_a_link_without_a_known_inverse_hides_crude_estimates_and_predicts_nothing(declare):
    declare(link=None)
    report = paper(TABLE, "ill ~ arm + age", model="waits")
    assert report.crude[0]["estimate"] is None
    with pytest.raises(DataError, match="the model waits has no known link"):
        predictions(stored_equation(report.to_dict()))
