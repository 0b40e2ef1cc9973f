"""Tiny trainers for the data set ``digits``. Jobs get a copy of this file."""

import os
import signal
from pathlib import Path

import torch
from torch import nn

from fedjob_client.torch import TorchTrainer
from fedjob_protocol._user_code.workspace import with_users_paths


class Dense(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Flatten(), nn.Linear(64, 16), nn.Tanh(), nn.Linear(16, 10))


class Split(Dense):
    splits_batches = True


class Attention(nn.Module):
    """Reads the rows of a digit as a sequence."""

    def __init__(self):
        super().__init__()
        self.layer = nn.MultiheadAttention(8, 1, batch_first=True)

    def forward(self, pixels):
        rows = pixels.reshape(-1, 8, 8)
        attended, _ = self.layer(rows, rows, rows, need_weights=False)
        return (rows + attended).flatten(1)


class Transformer(TorchTrainer):
    def make_model(self):
        return nn.Sequential(Attention(), nn.BatchNorm1d(64), nn.Dropout(0.2), nn.Linear(64, 10))


class Mortal(Transformer):
    """Keeps its optimizer. If the file ``kill`` is beside this one, client 1 dies after its training of round 2."""

    optimizer = None

    def make_optimizer(self, parameters, config):
        self.optimizer = self.optimizer or torch.optim.Adam(parameters, lr=0.01)
        return self.optimizer

    def fit(self, config):
        result = super().fit(config)
        order = Path(with_users_paths(__file__)).with_name("kill")
        if (self.context.index, config.round) == (1, 2) and order.exists():
            order.unlink()
            os.kill(os.getpid(), signal.SIGKILL)
        return result


class Pooling(TorchTrainer):
    """CUDA has no deterministic kernel for the gradient of its pooling."""

    def make_model(self):
        picture = nn.Flatten(), nn.Unflatten(1, (1, 8, 8))
        return nn.Sequential(*picture, nn.Conv2d(1, 4, 1), nn.AdaptiveAvgPool2d(3), nn.Flatten(), nn.Linear(36, 10))
