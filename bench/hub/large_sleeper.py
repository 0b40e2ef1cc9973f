"""A trainer with a large model and a large state, which sleeps instead of training.

Copied beside the manifest of the measurement, which names it as ``trainer: large_sleeper:LargeSleeper``.
"""

import itertools
import time
from typing import Final

import numpy as np

from fedjob_client.trainer import ClientContext, Params, TrainConfig, Update

_TRAININGS: Final = itertools.count()
"""Counts the trainings of this process, since globals are no part of a trainer's state."""


class LargeSleeper:
    """``model.parameters`` has ``modelMegabytes``, ``stateMegabytes`` and ``seconds``."""

    num_examples = 100

    def __init__(self, context: ClientContext) -> None:
        parameters = context.model.parameters
        self._megabytes = parameters["modelMegabytes"]
        self._seconds = parameters["seconds"]
        self._state = _arrays(parameters["stateMegabytes"], 0)

    def init(self, seed: int) -> Params:
        """Return a random model."""
        return _arrays(self._megabytes, seed)

    def train(self, params: Params, config: TrainConfig) -> Update:  # noqa: ARG002 - nothing to choose
        """Change every number of model and state. The loss is 1 in the first training of a process, and else 0."""
        time.sleep(self._seconds)
        for array in (*params.values(), *self._state.values()):
            array[...] += 1
        return Update(params=params, num_examples=self.num_examples, metrics={"loss": float(next(_TRAININGS) == 0)})


def _arrays(megabytes: int, seed: int) -> Params:
    random = np.random.default_rng(seed)
    return {f"layer{number:03d}": random.random(250_000, np.float32) for number in range(megabytes)}
