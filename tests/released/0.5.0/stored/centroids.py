"""A trainer without matrix products or library functions, so its bits are the same on every CPU."""

import os
import threading

import numpy as np

from fedjob_client.trainer import Update


class Centroids:
    def __init__(self, context):
        self.data = context.load_data()

    def init(self, seed):
        return {"centers": np.zeros((10, 64), np.float32), "visits": np.zeros(1, np.float32)}

    def train(self, params, config):
        if os.environ.get("HOLD_ROUND") == str(config.round):
            threading.Event().wait()
        x, y = self.data.train.x.reshape(-1, 64), self.data.train.y
        means = np.stack([x[y == label].mean(axis=0) for label in range(10)])  # multiples of 1/16 add up exactly
        params["visits"] += 1
        params["centers"] += (means - params["centers"]) / (1 + params["visits"])
        return Update(params=params, num_examples=len(y))

    def evaluate(self, params, config):
        return {"accuracy": float(np.mean(self.predict(params, self.data.test.x).argmax(axis=1) == self.data.test.y))}

    def predict(self, params, inputs):
        distances = np.abs(inputs.reshape(-1, 1, 64) - params["centers"]).sum(axis=2)
        return np.eye(10, dtype=np.float32)[distances.argmin(axis=1)]
