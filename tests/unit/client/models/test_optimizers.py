"""Optimizers and FedProx's term against the formulas of their papers, computed independently in float64."""

import numpy as np
import pytest

from fedjob_client._models.linear import LinearRegression
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.training import Optimizer
from tests.unit.client.builders import a_regression

BATCH = 8


def batches_of(dataset, batch_size, *, seed=5, epochs=3):
    """Yield batches in the client's order: reshuffled each epoch, based only on the seed."""
    generator = np.random.Generator(np.random.PCG64(np.random.SeedSequence(seed)))
    for _ in range(epochs):
        order = generator.permutation(len(dataset.train))
        for begin in range(0, len(order), batch_size):
            rows = order[begin : begin + batch_size]
            yield dataset.train.x[rows], dataset.train.y[rows]


def linear_gradient(w, x, y):
    """Return the gradient of the mean squared error; w has the intercept last."""
    error = x @ w[:-1] + w[-1] - y
    return np.append(2 * x.T @ error, 2 * error.sum()) / len(y)


def trained(optimizer, *, mu=0.0, learning_rate=0.003, batch_size=BATCH):
    dataset = a_regression()
    config = TrainConfig(
        round=1,
        epochs=3,
        batch_size=batch_size,
        learning_rate=learning_rate,
        seed=5,
        optimizer=optimizer,
        proximal_mu=mu,
    )
    start = {"w": np.array([0.5, -1.0, 2.0]), "b": np.array([0.25])}
    params = BuiltinTrainer(LinearRegression(), dataset).train(start, config).params
    assert params is not None
    return np.append(params["w"], params["b"]), np.append(start["w"], start["b"]), dataset


@pytest.mark.parametrize("batch_size", [BATCH, 1000])
def test_adam_is_algorithm_1_of_its_paper_with_a_proximal_term_too(batch_size):
    settings = Optimizer(name="Adam", parameters={"beta1": 0.8, "beta2": 0.95, "epsilon": 1e-6, "weightDecay": 0.01})
    found, start, dataset = trained(settings, mu=0.3, learning_rate=0.05, batch_size=batch_size)
    w, m, v = start, np.zeros(4), np.zeros(4)
    for t, (x, y) in enumerate(batches_of(dataset, batch_size), start=1):
        g = linear_gradient(w, x, y) + 0.01 * w + 0.3 * (w - start)
        m, v = 0.8 * m + 0.2 * g, 0.95 * v + 0.05 * g**2
        w = w - 0.05 * (m / (1 - 0.8**t)) / (np.sqrt(v / (1 - 0.95**t)) + 1e-6)
    assert found == pytest.approx(w, rel=1e-10)


@pytest.mark.parametrize("momentum", [0.0, 0.9])
def test_fedprox_adds_its_proximal_term_to_every_step(momentum):
    """Li et al., MLSys 2020, equation 2: F(w) + mu/2 · |w - w_start|²."""
    settings = Optimizer(parameters={"momentum": momentum, "weightDecay": 0.1})
    found, start, dataset = trained(settings, mu=0.7)
    w, v = start, np.zeros(4)
    for x, y in batches_of(dataset, BATCH):
        v = momentum * v + linear_gradient(w, x, y) + 0.1 * w + 0.7 * (w - start)
        w = w - 0.003 * v
    assert found == pytest.approx(w, rel=1e-10)
