"""Clients of a `TorchTrainer` that train together: against the real loop, and in any company."""

import numpy as np
import pytest

from tests.adapters.vectorized_zoo import SIZES, ZOO, Host

CLIENTS = range(len(SIZES))


def sgd(**parameters):
    return {"optimizer": {"name": "SGD", "parameters": parameters}}


SETTINGS = {
    "momentum": sgd(momentum=0.9, weightDecay=0.1),
    "dampening": sgd(momentum=0.5, dampening=0.3),
    "nesterov": sgd(momentum=0.5, nesterov=1),
    "adam": {"optimizer": {"name": "Adam", "parameters": {"weightDecay": 0.1, "beta1": 0.8, "epsilon": 1e-4}}},
    "adamw": {"optimizer": {"name": "AdamW", "parameters": {"epsilon": 1e-4}}},
    "fedprox": {"proximal_mu": 2.0},
    "steps": {"local_steps": 4},
    "accumulation": {"gradient_accumulation": 2, **sgd(momentum=0.9, weightDecay=0.1)},
    "accumulated steps": {"gradient_accumulation": 3, "local_steps": 3, "proximal_mu": 1.0},
    "correction": {"correction": {}, **sgd(momentum=0.5)},
}


def assert_like_the_loop(host, clients=CLIENTS):
    found = host.together(clients)
    for index, expected in host.in_turn(clients).items():
        assert found[index].num_examples == expected.num_examples
        if not expected.num_examples:
            continue
        assert found[index].metrics == pytest.approx(expected.metrics, rel=1e-4, abs=1e-5)
        assert found[index].step_sizes == expected.step_sizes
        assert found[index].delta.keys() == expected.delta.keys()
        assert any(array.any() for array in expected.delta.values())
        for name, array in expected.delta.items():
            assert found[index].delta[name].dtype == np.float32
            np.testing.assert_allclose(found[index].delta[name], array, rtol=1e-3, atol=2e-5, err_msg=f"{index} {name}")
    return found


def bits(update):
    return [array.tobytes() for array in update.delta.values()], update.metrics


def assert_independent(host, found):
    """Train the clients again in other places of a full group, and one of them alone."""
    crowd = host.together([*range(len(SIZES), 32), *reversed(CLIENTS)])
    for index, update in found.items():
        assert bits(crowd[index]) == bits(update)
    assert bits(host.together([3])[3]) == bits(found[3])


@pytest.mark.parametrize("model", ZOO)
def test_a_model_trains_as_in_the_loop_with_the_same_bits_in_any_company(model):
    host = Host(ZOO[model])
    assert_independent(host, assert_like_the_loop(host))


@pytest.mark.parametrize("model", ["tied", "batch norm"])
@pytest.mark.parametrize("settings", SETTINGS)
def test_a_setting_trains_as_in_the_loop_with_the_same_bits_in_any_company(settings, model):
    host = Host(ZOO[model], **SETTINGS[settings])
    assert_independent(host, assert_like_the_loop(host))
