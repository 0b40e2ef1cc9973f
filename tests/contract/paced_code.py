"""Trainers whose evaluator returns only once a client has trained the model that it evaluates."""

import time
from pathlib import Path

import numpy as np
from own_code import Momentum

from fedjob_client.trainer import Update


class Paced(Momentum):
    """Counts its progress in the model. ``meeting`` is the folder in which the clients leave a file for each count."""

    def __init__(self, context):
        super().__init__(context)
        self.meeting = context.model.parameters["meeting"]
        self.awaited = context.model.parameters["awaited"]

    def init(self, seed):
        return super().init(seed) | {"count": np.zeros(1, np.float32)}

    def train(self, params, config):
        delta = super().train(params, config).delta
        Path(self.meeting, f"trained-{params['count'][0]:g}").mkdir(exist_ok=True)
        progress = 1.0 if config.learning_rate == 0.1 else 0.25
        return Update(delta=delta | {"count": np.full(1, progress, np.float32)}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        count = float(params["count"][0])
        while count in self.awaited and not Path(self.meeting, f"trained-{count:g}").exists():
            time.sleep(0.05)
        return {"progress": count, "loss": 1.0}


class Diverging(Paced):
    def evaluate(self, params, config):
        metrics = super().evaluate(params, config)
        return metrics if metrics["progress"] != 2 else {"loss": float("nan")}
