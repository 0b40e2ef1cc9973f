"""The networks and generated data that fedjob and pfl-research both train on."""

from itertools import pairwise
from typing import Any, Final

import numpy as np
import torch

SMALL: Final = (64, 64, 10)
MCMAHAN: Final = (784, 200, 200, 10)
EXAMPLES: Final = 60
"""Generated examples per client."""
HELD_OUT: Final = range(1_000_000, 1_000_020)
"""Indices of the clients whose examples are the test set."""
TEST_BATCH: Final = 1000
_TEACHER: Final = np.random.default_rng(0).normal(size=(SMALL[0], SMALL[-1]))


def perceptron(widths: tuple[int, ...]) -> Any:
    """Create dense layers with ReLUs between them, and PyTorch's default initialisation."""
    layers = [layer for pair in pairwise(widths) for layer in (torch.nn.Linear(*pair), torch.nn.ReLU())]
    return torch.nn.Sequential(*layers[:-1])


def generate(client: int) -> tuple[Any, Any]:
    """Return a client's inputs, and the labels that a fixed linear model gives them."""
    inputs = np.random.default_rng(client).normal(size=(EXAMPLES, SMALL[0])).astype(np.float32)
    return torch.from_numpy(inputs), torch.from_numpy(np.argmax(inputs @ _TEACHER, axis=1))


def held_out() -> tuple[Any, Any]:
    """Return the inputs and labels of the generated test set."""
    parts = [generate(client) for client in HELD_OUT]
    return torch.cat([inputs for inputs, _ in parts]), torch.cat([labels for _, labels in parts])


def in_test_batches(inputs: Any, labels: Any) -> list[tuple[Any, Any]]:
    """Cut a test set into batches."""
    return list(zip(inputs.split(TEST_BATCH), labels.split(TEST_BATCH), strict=True))
