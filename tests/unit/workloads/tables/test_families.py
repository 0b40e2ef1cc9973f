"""A regression is one class with its traits and its likelihood."""

import numpy as np
import pytest
import statsmodels.api as sm
from numpy.testing import assert_allclose

from fedjob_client._models.family import Glm
from fedjob_client.errors import DataError
from fedjob_client.testing import simulate
from fedjob_protocol._registry import builtin
from fedjob_protocol.declaration import ModelTraits, NoParameters
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_workloads._tables.newton.strategy import Newton


class Exponential(Glm):
    traits = ModelTraits(outcome="Values", minimum=0, is_regression=True)

    def mean(self, predictors):
        return np.exp(predictors)

    def likelihood(self, predictors, y):
        ratios = y / self.mean(predictors)
        return ratios + predictors, ratios - 1, ratios


@pytest.fixture
def sites(monkeypatch):
    """Register the family as `make generate` would."""
    monkeypatch.setitem(builtin.BUILT_IN, "waits", (NoParameters, f"{__name__}:Exponential"))
    monkeypatch.setitem(builtin.MODELS._classes, "waits", NoParameters)
    monkeypatch.setitem(builtin.MODEL_TRAITS, "waits", Exponential.traits)
    random = np.random.default_rng(4)
    return [{"age": age, "wait": random.exponential(np.exp(age / 40))} for age in random.normal(50, 15, (2, 90))]


def test_a_new_family_is_fitted_and_trained_to_the_estimates_of_statsmodels(sites):
    age, wait = (np.concatenate([site[name] for site in sites]) for name in ("age", "wait"))
    family = sm.families.Gamma(sm.families.links.Log())
    pooled = sm.GLM(wait, sm.add_constant(age, prepend=False), family).fit(method="newton", scale=1.0, cov_type="HC0")
    job = {"model": "waits", "parameters": {"heldOut": 0}}
    fitted = simulate(Newton(), sites, **job).state
    assert fitted.fit.degrees_of_freedom is None
    assert_allclose([each.estimate for each in fitted.fit.estimates], pooled.params, rtol=1e-6)
    assert_allclose([each.standard_error for each in fitted.fit.estimates], pooled.bse, rtol=1e-6)
    trained = simulate(FedAvg(), sites, rounds=25, training={"batchSize": 90, "learningRate": 0.5}, **job).state
    assert_allclose([trained.model[name] for name in "wb"], [fitted.model[name] for name in "wb"], rtol=1e-3)


def test_an_outcome_beyond_the_range_of_its_family_is_named(sites):
    sites[1]["wait"][3] = -2
    with pytest.raises(DataError, match="line 5, column 'wait': '-2' is below 0, which the model waits does not"):
        simulate(Newton(), sites, model="waits")
