"""Features that are too large for a built-in model's steps, and those that only look so."""

import numpy as np
import pytest

from fedjob_client._tasks.training_checks import check_scales
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import UnscaledError
from fedjob_client.trainer import ClientContext
from fedjob_protocol.training import TrainingConfig
from tests.unit.client.builders import a_config

NORMAL = np.random.default_rng(1).normal(size=(600, 2))
PIXELS = np.random.default_rng(2).integers(0, 256, (40, 4, 4), np.uint8)
ADAM = {"optimizer": {"name": "Adam"}, "learningRate": 0.01}


@pytest.fixture
def check(tmp_path):
    def check(x, training=None, parameters=None, **job):
        y = np.arange(len(x)) % 2
        np.savez(tmp_path / "own.npz", x_train=x, y_train=y, x_test=x, y_test=y)
        config = a_config(
            data={"name": "npz", "path": str(tmp_path / "own.npz"), "parameters": parameters or {}}, **job
        )
        context = ClientContext(index=0, name="a", group="a", seed=0, model=config.model, data=config.data)
        check_scales(config, BuiltinTrainer.from_context(context), TrainingConfig.model_validate(training or {}))

    return check


@pytest.mark.parametrize(
    ("x", "training"),
    [(NORMAL * (1, 50), {}), (NORMAL + np.array([0, 2020]), {}), (PIXELS, {}), (NORMAL * 500, ADAM)],
    ids=["spread", "years", "pixels", "Adam"],
)
def test_large_values_are_refused_and_only_the_log_tells_their_size(check, x, training):
    with pytest.raises(UnscaledError, match="has values of about") as refusal:
        check(x, training)
    assert "data.parameters.scale" in refusal.value.public
    assert "values of about" not in refusal.value.public


@pytest.mark.parametrize(
    ("x", "settings"),
    [
        (NORMAL * (0.001, 8), {}),
        (NORMAL, {"training": {"learningRate": 100}}),
        (NORMAL * 50, {"training": {"learningRate": 0.0001}}),
        (NORMAL * 50, {"training": ADAM}),
        (PIXELS, {"parameters": {"scale": 255}}),
        (np.array([[30.0, 0]]), {}),
        (np.zeros((0, 2)), {}),
        (NORMAL * 50, {"privacy": {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 8}}}),
    ],
    ids=["small", "high rate", "low rate", "Adam", "scaled", "one outlier", "empty", "noise"],
)
def test_similar_features_pass(check, x, settings):
    check(x, **settings)
