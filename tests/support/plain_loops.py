"""SCAFFOLD and FedNova as their papers state them, for least squares at three unequal clients."""

import numpy as np
import pytest

from fedjob_client.testing import simulate
from fedjob_protocol.strategies._fednova import FedNova
from fedjob_protocol.strategies._scaffold import Scaffold

SIZES, RATE, EPOCHS, BATCH, SERVER_RATE = (9, 22, 41), 0.01, 2, 8, 0.8
CASES = pytest.mark.parametrize(
    ("name", "weighting", "rounds", "momentum"),
    [
        (name, weighting, rounds, momentum)
        for name in ("Scaffold", "FedNova")
        for weighting, rounds in [
            ("Uniform", [[0, 1], [1, 2], [0], [0, 2]]),
            ("Examples", [[0, 1, 2], [1], [0, 2], [1, 2]]),
        ]
        for momentum in (0.0, 0.6)
    ],
)


def rows_of(client):
    random = np.random.default_rng(client)
    x = random.normal(client - 1, 1 + client / 2, (SIZES[client], 2))
    return x, x @ [1 + client, -client] + client + random.normal(size=len(x))


def local_sgd(start, client, orders, momentum, correction):
    """Return the trained weights and bias, and |a| of FedNova's paper."""
    x, y = rows_of(client)
    x, model, velocity = np.c_[x, np.ones(len(y))], start, 0
    batches = [order[at : at + BATCH] for order in orders for at in range(0, len(y), BATCH)]
    for rows in batches:
        velocity = momentum * velocity + 2 * (x[rows] @ model - y[rows]) @ x[rows] / len(rows) + correction
        model = model - RATE * velocity
    steps = len(batches)
    return model, (steps - momentum * (1 - momentum**steps) / (1 - momentum)) / (1 - momentum)


def scaffold(rounds, weights, momentum, orders):
    model, controls = np.zeros(3), np.zeros((3, 3))
    for number, clients in enumerate(rounds, 1):
        control, changes = np.average(controls, 0, weights), []
        for at in clients:
            trained, steps = local_sgd(model, at, orders(number, at), momentum, control - controls[at])
            controls[at] += (model - trained) / (steps * RATE) - control
            changes.append(trained - model)
        model = model + SERVER_RATE * np.average(changes, 0, weights[clients])
    return model


def fednova(rounds, weights, momentum, orders):
    model = np.zeros(3)
    for number, clients in enumerate(rounds, 1):
        results = [local_sgd(model, at, orders(number, at), momentum, 0) for at in clients]
        direction = np.average([(model - trained) / (RATE * steps) for trained, steps in results], 0, weights[clients])
        model = model - np.average([steps for _, steps in results], 0, weights[clients]) * RATE * direction
    return model


def as_vector(model):
    """Return the weights, and then the bias."""
    return np.concatenate([model[name].ravel() for name in sorted(model, reverse=True)])


def assert_as_in_the_paper(trainers, orders, name, weighting, rounds, momentum):
    """``orders`` returns the order of the rows in each epoch, for a round and a client."""
    algorithm, loop = (
        (Scaffold(server_learning_rate=SERVER_RATE), scaffold) if name == "Scaffold" else (FedNova(), fednova)
    )
    optimizer = {"parameters": {"momentum": momentum} if momentum else {}}
    training = {"epochs": EPOCHS, "batchSize": BATCH, "learningRate": RATE, "optimizer": optimizer}
    end = simulate(
        algorithm,
        trainers,
        rounds=len(rounds),
        training=training,
        weighting=weighting,
        participants=lambda number: rounds[number - 1],
    )
    weights = np.ones(3) if weighting == "Uniform" else np.array(SIZES)
    np.testing.assert_allclose(as_vector(end.state.model), loop(rounds, weights, momentum, orders), atol=2e-6)
