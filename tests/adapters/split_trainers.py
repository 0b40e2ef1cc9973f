"""Trainers that split their batches. Further ranks import this module, so it imports little."""

import os
import signal
import threading
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client.torch import TorchTrainer

RANDOM = torch.Generator().manual_seed(3)
X, Y = torch.randn(23, 5, generator=RANDOM), torch.randint(3, (23,), generator=RANDOM)


def rank():
    return torch.distributed.get_rank() if torch.distributed.is_initialized() else 0


class Net(TorchTrainer):
    splits_batches = True

    def make_model(self):
        return nn.Sequential(nn.Linear(5, 8), nn.Tanh(), nn.Linear(8, 3))

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(TensorDataset(X, Y, torch.arange(23)), batch_size, shuffle=True, generator=generator)

    def forward(self, batch):
        if folder := os.environ.get("SEEN_ROWS"):
            with (Path(folder) / str(rank())).open("a", encoding="ascii") as file:
                print(*batch[2].tolist(), file=file)
        return self.model(batch[0]), batch[1]


class Branches(Net):
    """One layer is never used, one only for a single example, and two share their weights."""

    def make_model(self):
        layers = nn.ModuleDict({name: nn.Linear(5, 3) for name in ("always", "rare", "never", "tied")})
        layers["tied"].weight = layers["always"].weight
        return layers

    def forward(self, batch):
        x, y, rows = batch
        outputs = self.model["always"](x) + self.model["tied"](x.flip(1))
        return outputs + self.model["rare"](x) * (rows == 4)[:, None] if 4 in rows else outputs, y


class Normed(Net):
    def make_model(self):
        return nn.Sequential(nn.Linear(5, 8), nn.BatchNorm1d(8), nn.Dropout(0.3), nn.Linear(8, 3))


class OwnLoss(Net):
    """Has the loss that ``model.parameters`` name."""

    def loss(self, outputs, targets):
        entropy, weights = nn.functional.cross_entropy, torch.tensor([1.0, 2.0, 4.0])
        match self.context.model.parameters["loss"]:
            case "sum":
                return entropy(outputs, targets, reduction="sum")
            case "divided by weights":
                return entropy(outputs, targets, weights)
            case "ignored class":
                return entropy(outputs, targets, ignore_index=0)
            case "pairs":
                return entropy(outputs, targets) + torch.cdist(outputs, outputs).mean()
            case "weighted":
                return entropy(outputs, targets, weights, reduction="none").mean()
            case "penalty":
                return entropy(outputs, targets) + 0.1 * self.model[0].weight.square().sum()


class Failing(Net):
    """Does what ``model.parameters`` say in one rank."""

    def __init__(self, context):
        super().__init__(context)
        self.lock = threading.Lock()

    def loss(self, outputs, targets):
        wish = self.context.model.parameters
        match wish["does"] if rank() == wish["rank"] else None:
            case "raise":
                raise ValueError("a bad batch")
            case "die":
                os.kill(os.getpid(), signal.SIGKILL)
            case "hang":
                Path(wish["file"]).touch()
                threading.Event().wait()
            case "lock":
                self.lock.acquire()
        return super().loss(outputs, targets)


class Digits(TorchTrainer):
    splits_batches = True

    def make_model(self):
        return nn.Sequential(nn.Linear(64, 32), nn.BatchNorm1d(32), nn.ReLU(), nn.Dropout(0.1), nn.Linear(32, 10))
