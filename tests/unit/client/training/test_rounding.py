"""The warning about rounding tells real losses from harmless ones."""

import numpy as np
import pytest

from fedjob_client._training.rounding import lost_entries, rounded_away


@pytest.mark.parametrize(
    ("value", "step", "other_step", "round_number", "is_lost"),
    [
        pytest.param(np.float64(1), 1e-8, 0, 1, True, id="off by 2.4 %"),
        pytest.param(np.float64(1), 1e-6, 0, 1, False, id="off by 0.02 %"),
        pytest.param(np.float32(1e6), 1e-3, 0, 1, True, id="below the model's type"),
        pytest.param(np.float64(1e-9), 1e-10, 0.1, 9, True, id="a small quantity beside large ones"),
        pytest.param(np.float32(0), 1e-10, 0.1, 1, False, id="a bias before BatchNorm"),
        pytest.param(np.float64(1), 1e-10, 0, 9, False, id="converged"),
        pytest.param(np.float32(1), 0, 0.1, 1, False, id="frozen"),
    ],
)
def test_a_loss_is_found(value, step, other_step, round_number, is_lost):
    base = {"w": np.full(1000, value), "other": np.ones(()), "empty": np.ones(0)}
    delta = {"w": np.full(1000, step, np.float32), "other": np.full((), other_step, np.float32), "empty": np.ones(0)}
    assert rounded_away(delta, base, round_number) == ["w"] * is_lost


@pytest.mark.parametrize(
    ("values", "steps", "weights", "expected"),
    [
        pytest.param([0, 0, 0], [0.5, 3e-11, 0], 0, ["k[1]"], id="the whole step"),
        pytest.param([2, 4e-9], [0.01, -7e-10], 0, ["k[1]"], id="a third of the step"),
        pytest.param([0, 0], [0.5, 3e-11], 1000, ["k[1]"], id="beside a network"),
        pytest.param([0] * 40, [3e-11] + [0.5] * 39, 0, ["k[0]"], id="many constants"),
        pytest.param([0] * 40, [3e-11] + [0.5] * 39, 1000, [], id="a layer's biases"),
        pytest.param([0, 0], [0.5, 3e-7], 0, [], id="the step arrives"),
        pytest.param([0, 0.3], [0.5, 3e-11], 0, [], id="the value is far larger"),
        pytest.param([900, 0], [0.5, 1e-13], 0, [], id="noise"),
        pytest.param([0, 0], [1e-6, 3e-10], 0, [], id="small by chance"),
    ],
)
def test_a_constant_that_loses_its_step_is_found(values, steps, weights, expected):
    base = {"k": np.array(values, np.float64), "w": np.ones(weights)}
    delta = {"k": np.array(steps, np.float32), "w": np.full(weights, 0.1, np.float32)}
    assert lost_entries(delta, base) == expected


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_a_classifier_with_rare_features_has_no_lost_constant(dtype):
    random = np.random.default_rng(3)
    inputs = random.random((600, 50)) ** np.arange(1, 501, 10) * (random.random((600, 50)) < 0.02)
    weights, bias = np.zeros((50, 4), dtype), np.zeros(4, dtype)
    for row, label in zip(inputs, random.integers(4, size=600), strict=True):
        scores = np.exp(row @ weights + bias)
        error = scores / scores.sum() - np.eye(4)[label]
        weights -= 0.1 * np.outer(row, error)
        bias -= 0.1 * error
    assert ((np.abs(weights) > 1e-13) & (np.abs(weights) < 4e-10)).any()
    delta = {"weights": weights.astype(np.float32), "bias": bias.astype(np.float32)}
    assert lost_entries(delta, {"weights": np.zeros_like(weights), "bias": np.zeros_like(bias)}) == []
