"""The `TorchTrainer`s of a host train as they would in processes of their own."""

import os
import random
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client.torch import TorchTrainer
from tests.support.groups import digests, process, updates
from tests.support.hosted import a_host_config, initial_model

CLIENTS, ODD = 6, 4


@pytest.fixture(autouse=True)
def _own_environment():
    with mock.patch.dict(os.environ):
        yield


class Plain(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(64, 10), nn.LeakyReLU(0.5 if self.is_odd() else 0.1))

    def is_odd(self):
        return False

    def size(self):
        return 5 + self.context.index

    def make_loader(self, split, batch_size, generator=None):
        size = self.size()
        return DataLoader(TensorDataset(torch.linspace(-1, 1, 64 * size).view(size, 64), torch.arange(size) % 10), 4)


class OurData(TorchTrainer):
    def make_model(self):
        return nn.Linear(64, 10)


class ByContext(Plain):
    def is_odd(self):
        return self.context.index == ODD


class ByEnvironment(Plain):
    def is_odd(self):
        return dict(os.environ)["FEDJOB_CLIENT_INDEX"] == str(ODD)


class OwnConstructor(Plain):
    def __init__(self, context):
        self.is_large = random.random() > 0.5
        super().__init__(context)

    def size(self):
        return 5 + self.is_large


class Drawing(Plain):
    def size(self):
        return 5 + int(torch.randint(20, ()))


class Remembering(Plain):
    def size(self):
        if self.context.index >= ODD:
            self.calls = vars(self).get("calls", 0) + 1
        return 5 + vars(self).get("calls", 0)


@pytest.mark.parametrize("kind", [Plain, OurData, ByContext, ByEnvironment, OwnConstructor, Drawing, Remembering])
def test_updates_are_those_of_separate_processes(kind, tmp_path):
    partition = {"scheme": "QuantitySkew", "alpha": 5, "index": 0, "count": CLIENTS}
    config = a_host_config(kind, hosts=CLIENTS, data={"partition": partition})
    turns, base = process(config, tmp_path / "host"), initial_model(config)
    singles = {index: process(config.of_client(index), tmp_path / "alone") for index in (3, ODD)}
    for number in (1, 2):
        hosted = updates(turns, base, {}, number=number)
        for index, single in singles.items():
            assert digests(updates(single, base, {}, number=number)) == digests({index: hosted[index]})


def test_guests_give_the_same_updates(tmp_path):
    config = a_host_config(Plain, hosts=8, data={"partition": None})
    base, guests = initial_model(config), range(4, 8)
    expected = digests(updates(process(config, tmp_path), base, {}, clients=guests))
    turns = process(config.model_copy(update={"hosts": 4, "stateless": True}))
    assert digests(updates(turns, base, {}, clients=guests)) == expected
