"""Trainers for differential privacy for records. It makes a process ignore seeds, so they run in other ones."""

import os
from pathlib import Path

import torch
from torch import nn
from torch.utils.data import DataLoader, SubsetRandomSampler, TensorDataset

from fedjob_client.torch import TorchTrainer


class Plain(TorchTrainer):
    def make_model(self):
        return nn.Sequential(*self.first_layers(), nn.Linear(self.data.train.x.shape[1], 10))

    def first_layers(self):
        return []


class OwnRate(Plain):
    def make_optimizer(self, parameters, config):
        return torch.optim.SGD(parameters, lr=0.01)


class Varied(TorchTrainer):
    """Has a convolution, a normalisation, dropout, a frozen and an unused layer, a buffer and class weights."""

    def make_model(self):
        layers = [nn.Unflatten(1, (1, 8, 8)), nn.Conv2d(1, 4, 3), nn.GroupNorm(2, 4), nn.Tanh(), nn.Flatten()]
        net = nn.Sequential(*layers, nn.Dropout(0.1), nn.Linear(144, 16).requires_grad_(False), nn.Linear(16, 10))
        model = nn.ModuleDict({"net": net, "unused": nn.Linear(2, 2)})
        model.register_buffer("weights", torch.linspace(1, 2, 10))
        return model

    def forward(self, batch):
        return self.model["net"](batch[0]), batch[1]

    def loss(self, outputs, targets):
        return nn.functional.cross_entropy(outputs, targets, self.model.weights)


class WithBadRows(Plain):
    """Row 10 is huge, row 11 is not a number, and the label of row 12 raises an error."""

    def make_loader(self, split, batch_size, generator=None):
        x, y = (each.clone() for each in super().make_loader(split, batch_size, generator).dataset.tensors)
        x[10], x[11], y[12] = 1e15, torch.nan, 99
        return DataLoader(TensorDataset(x, y), batch_size)


class WithBatchNorm(Plain):
    def first_layers(self):
        return [nn.BatchNorm1d(64)]


class WithMaxNorm(Plain):
    def first_layers(self):
        return [nn.Embedding(3, 3, max_norm=1)]


class WithLoop(Plain):
    def fit(self, _config):
        return 1, {}


class CentresTheBatch(Plain):
    def forward(self, batch):
        return self.model(batch[0] - batch[0].mean(0)), batch[1]


class Remembers(Plain):
    def make_model(self):
        model = super().make_model()
        model.register_buffer("seen", torch.zeros(64))
        return model

    def forward(self, batch):
        self.model.seen += batch[0].sum(0)
        return super().forward(batch)


class StartsFromTheData(Plain):
    def make_model(self):
        model = super().make_model()
        nn.init.constant_(model[0].bias, float(self.data.train.x.mean()))
        return model


class Standardises(Plain):
    def make_loader(self, split, batch_size, generator=None):
        x, y = super().make_loader(split, batch_size, generator).dataset.tensors
        return DataLoader(TensorDataset(x - x.mean(0), y), batch_size)


class Samples(Plain):
    def make_loader(self, split, batch_size, generator=None):
        dataset = super().make_loader(split, batch_size, generator).dataset
        return DataLoader(dataset, batch_size, sampler=SubsetRandomSampler(range(10)))


class WeighsByTheData(Plain):
    def loss(self, outputs, targets):
        return nn.functional.cross_entropy(outputs, targets, 1 / torch.from_numpy(self.data.train.y).bincount())


class SubtractsTheLastBatch(Plain):
    last = 0

    def forward(self, batch):
        x, self.last = batch[0] - self.last, batch[0].mean(0)
        return self.model(x), batch[1]


class FailsOnce(Plain):
    """Its GPU fails in the first training of a run."""

    is_broken = False

    def make_optimizer(self, parameters, config):
        note = Path(os.environ["FAILURE_NOTE"])
        self.is_broken = not note.exists()
        with note.open("a", encoding="utf-8") as lines:
            print(os.getpid(), file=lines)
        return super().make_optimizer(parameters, config)

    def forward(self, batch):
        if self.is_broken:
            raise RuntimeError("cuDNN error: CUDNN_STATUS_EXECUTION_FAILED")
        return super().forward(batch)
