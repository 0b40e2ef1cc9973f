"""The warning about rounding tells real losses from harmless ones."""

import numpy as np
import pytest

from fedjob_client._training.rounding import rounded_away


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
