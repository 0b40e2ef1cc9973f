"""A user's trainer and algorithms. Each cell gets a copy of this file."""

import numpy as np

from fedjob_client.trainer import Update
from fedjob_protocol.algorithms import Algorithm, Mean, Query, Sum, Table, Traits


class Momentum:
    """Keeps a velocity between rounds, and shortens its step by FedProx's mu."""

    def __init__(self, context):
        self.data = context.load_data()
        self.num_examples, self.num_test_examples = len(self.data.train), len(self.data.test)
        self.velocity = 0.0

    def init(self, seed):
        return {"w": np.zeros(self.data.train.x.shape[1], np.float32)}

    def train(self, params, config):
        rows = np.random.default_rng(config.seed).permutation(self.num_examples)[:40]
        x, y = self.data.train.x[rows], self.data.train.y[rows]
        self.velocity = 0.9 * self.velocity + (x @ params["w"] - y) @ x / len(y)
        rate = config.learning_rate / (1 + config.proximal_mu)
        return Update(delta={"w": -rate * self.velocity}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        return {"loss": float(np.mean((self.data.test.x @ params["w"] - self.data.test.y) ** 2))}


class Wide(Momentum):
    """Has a matrix that is large enough to be rounded, whose column means are the weights."""

    def init(self, seed):
        return {"w": np.zeros((300, self.data.train.x.shape[1]), np.float32)}

    def train(self, params, config):
        step = super().train({"w": params["w"].mean(axis=0)}, config).delta["w"]
        shares = np.random.default_rng(config.seed).uniform(0, 2, (300, 1))
        return Update(delta={"w": shares * step}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        return super().evaluate({"w": params["w"].mean(axis=0)}, config)


class Forgetful(Wide):
    """Starts each round without a velocity, and so keeps nothing."""

    def train(self, params, config):
        update = super().train(params, config)
        self.velocity = 0.0
        return update


class Cooling(Algorithm):
    """Asks for a mean and a sum at once, and sends the sites a state that grows."""

    def ask(self, state):
        return {"update": Mean(), "losses": Sum(state.round)}

    def contribute(self, state, site):
        training = site.train()
        return {"update": training.update, "losses": [*state.arrays.get("losses", ()), training.metrics["loss"]]}

    def update(self, state, totals):
        losses = totals["losses"] / len(totals.weights)
        rate = losses[-1] / losses[0]
        model = {name: tensor + rate * totals["update"][name] for name, tensor in state.model.items()}
        return state.replace(model=model).with_arrays(losses=losses)

    def report(self, state):
        return [Table(title="Losses", columns=["round", "loss"], rows=enumerate(state.arrays["losses"], 1))]


class Asking(Algorithm):
    """Trains, and shortens its step by the share of heavy patients, whom it finds with queries."""

    traits = Traits(has_queries=True)

    def queries(self, state):
        rows, limit = (yield Query((), {"limit": 0})), 128.0 * state.round
        while 2 * (heavy := (yield Query((), {"limit": limit}))) < rows:
            limit *= 0.75
        return state.with_arrays(share=heavy / rows)

    def answer(self, state, query, site):
        if "weights" not in site.cache:
            site.cache["weights"] = site.table.numbers("weight")
        return (site.cache["weights"] > query.arrays["limit"]).sum()

    def ask(self, state):
        return {"update": Mean()}

    def update(self, state, totals):
        share = state.arrays["share"]
        return state.replace(model={name: old + share * totals["update"][name] for name, old in state.model.items()})
