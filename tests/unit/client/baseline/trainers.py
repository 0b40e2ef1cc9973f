"""Users' trainers, for which training a second model must change nothing."""

import random

import numpy as np
from sklearn.linear_model import SGDClassifier

from fedjob_client.sklearn import SklearnTrainer
from fedjob_client.trainer import Stateful, Update


class Momentum:
    """Keeps a velocity and a counter, also in evaluations, and draws from the global generators."""

    def __init__(self, context):
        self.data = context.load_data()
        self.num_test_examples = len(self.data.test)
        self.velocity, self.calls = 0.0, 0

    def init(self, seed):
        self.calls += 1
        return {"w": np.random.default_rng(seed).normal(0, 0.01, 64).astype(np.float32), "b": np.ones(1, np.float32)}

    def errors(self, params, split):
        return split.x.reshape(-1, 64) @ params["w"] + params["b"] - split.y / 9

    def train(self, params, config):
        self.calls += 1
        errors = self.errors(params, self.data.train)
        noise = np.random.normal(0, 0.01) + random.random() / 100  # noqa: NPY002
        self.velocity = 0.5 * self.velocity + errors @ self.data.train.x.reshape(-1, 64) / len(errors) + noise
        rate = config.learning_rate * (1 + 1 / self.calls)
        return Update(delta={"w": -rate * self.velocity, "b": -rate * errors.mean(keepdims=True)}, num_examples=9)

    def evaluate(self, params, config):
        self.calls += 1 + int(10 * random.random())
        return {"loss": float(np.mean(self.errors(params, self.data.test) ** 2)), "skill": float(params["b"][0])}


class Declared(Momentum, Stateful):
    def state_dict(self):
        return {"velocity": self.velocity, "calls": self.calls}

    def load_state_dict(self, state):
        vars(self).update(state)


class ByExample(Momentum):
    def evaluate(self, params, config):
        losses = self.errors(params, self.data.test) ** 2
        self.example_metrics = {"loss": losses, "worst": losses}
        return {"loss": losses.mean(), "worst": losses.max()}


class FailsAlone(Momentum):
    def __init__(self, context):
        super().__init__(context)
        self.is_alone = context.state_folder.name == "alone"

    def train(self, params, config):
        if self.is_alone and config.round == 2:
            return Update(params={name: array * np.nan for name, array in params.items()}, num_examples=9)
        return super().train(params, config)


class SharesSteps(Momentum):
    steps = 0

    def train(self, params, config):
        SharesSteps.steps += 1
        return super().train(params, config)


class Estimator(SklearnTrainer):
    def make_estimator(self, config):
        return SGDClassifier(loss="log_loss", learning_rate="constant", eta0=config.learning_rate)
