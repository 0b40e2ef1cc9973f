from __future__ import annotations
from collections import deque
from fedjob_client.trainer import Update
import numpy as np
import random


class Drifting:
    def __init__(self, context):
        self.index = context.index
        self.velocity = np.zeros(4, np.float32)
        self.recent = deque(maxlen=2)
        self.dice = random.Random(context.index)

    def init(self, seed):
        return {"w": np.zeros(4, np.float32)}

    def train(self, params, config):
        self.recent.append(self.dice.getrandbits(4))
        self.velocity = self.velocity / 2 + np.float32([1, self.index, sum(self.recent), config.round])
        return Update(params={"w": params["w"] + self.velocity}, num_examples=1 + self.index)
