"""A trainer whose model counts its rounds, and whose metrics for each round and client stand in its data file."""

import json
from pathlib import Path

import numpy as np

from fedjob_client.trainer import Update
from fedjob_protocol.config import Role

EVALUATOR = "evaluator"


class Measuring:
    """Adds 1 to the model. The file has ``{who: [metrics of round 0, …]}``."""

    num_examples = 10
    num_test_examples = 5

    def __init__(self, context):
        self.who = EVALUATOR if context.role is Role.EVALUATOR else str(context.index)
        self.table = json.loads(Path(context.data.path).read_text())[self.who]

    def init(self, seed):
        return {"rounds": np.zeros(1, dtype=np.float32)}

    def train(self, params, config):
        config.model_copy()  # counts as reading every setting
        return Update(delta={"rounds": np.ones(1, dtype=np.float32)}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        return self.table[round(float(params["rounds"][0]))]
