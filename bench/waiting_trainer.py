"""A trainer that sleeps for 5 to 15 s per round, depending on the client and the round.

It replaces GPU training on machines without a GPU, since only the time that a pod holds one is measured.
"""

import time
from typing import Final

import numpy as np

from fedjob_client.trainer import EvalConfig, Metrics, Params, TrainConfig, Update

SHORTEST: Final = 5.0
LONGEST: Final = 15.0
LOOK_SECONDS: Final = 0.05


class WaitingTrainer:
    """Implements `fedjob_client.trainer.Trainer`."""

    num_examples = 10

    def init(self, seed: int) -> Params:
        """Return sixteen zeros."""
        return {"w": np.zeros(16, dtype=np.float32) + np.float32(seed % 2)}

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Sleep for a duration derived from the client's seed for this round."""
        share = np.random.default_rng(config.seed).random()
        end = time.monotonic() + SHORTEST + (LONGEST - SHORTEST) * share
        while time.monotonic() < end:
            config.check_cancelled()
            time.sleep(LOOK_SECONDS)
        params["w"] += np.float32(0.5)
        return Update(params=params, num_examples=self.num_examples)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to choose
        """Return the first weight."""
        return {"first": float(params["w"][0])}
