"""PyTorch trainers that keep one optimizer for the whole job."""

import torch

from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import Stateful


class Inferred(TorchTrainer):
    task = "regression"

    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.Adam(self.model.parameters(), lr=0.01)

    def make_model(self):
        return torch.nn.Linear(3, 1)

    def make_optimizer(self, parameters, config):
        self.last_config = config
        return self.optimizer


class Declared(Inferred, Stateful):
    def state_dict(self):
        return {"optimizer": self.optimizer.state_dict()}

    def load_state_dict(self, state):
        self.optimizer.load_state_dict(state["optimizer"])
