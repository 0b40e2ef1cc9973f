"""A trainer whose update of round 2 depends on the environment, so that only the stored one fits its seal."""

import os

import numpy as np

from fedjob_client.trainer import Update


class Fickle:
    def __init__(self, context):
        self.index = context.index

    def init(self, seed):
        return {"w": np.zeros(3, np.float32)}

    def train(self, params, config):
        drift = int(os.environ.get("DRIFT", "0")) if config.round == 2 else 0
        return Update(delta={"w": np.float32([self.index, config.round, drift])}, num_examples=1)
