"""A host counts examples with one `TorchTrainer` only if each client's own would give the same, and train the same."""

import os
import random
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._program.data_info import data_info
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.torch import TorchTrainer
from tests.support.groups import digests, process, updates
from tests.support.hosted import a_host_config, initial_model

CLIENTS, ODD = 6, 4
MADE = []


@pytest.fixture(autouse=True)
def _own_environment():
    with mock.patch.dict(os.environ):
        yield


class Plain(TorchTrainer):
    def make_model(self):
        MADE.append(None)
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


class Failing(Plain):
    def size(self):
        return 1 // (self.context.index != 2) + 5


@pytest.mark.parametrize(
    ("kind", "known"),
    [
        (Plain, [1, 2, 3, 4, 5]),
        (OurData, [1, 2, 3, 4, 5]),
        (ByContext, []),
        (ByEnvironment, []),
        (OwnConstructor, []),
        (Drawing, []),
        (Remembering, [1, 2, 3]),
        (Failing, [1, 3, 4, 5]),
    ],
)
def test_counts_and_updates_are_those_of_separate_processes(kind, known, tmp_path):
    partition = {"scheme": "QuantitySkew", "alpha": 5, "index": 0, "count": CLIENTS}
    training = {"vectorize": kind in (Plain, ByContext, Remembering) or None}
    config = a_host_config(kind, hosts=CLIENTS, data={"partition": partition}, training=training)
    clients = [index for index in range(CLIENTS) if (kind, index) != (Failing, 2)]
    turns, base = process(config, tmp_path / "host"), initial_model(config)
    turns.clients.call(0, data_info)
    counts = {index: turns.clients.known_examples(index) for index in range(1, CLIENTS)}
    assert [index for index, count in counts.items() if count is not None] == known
    for index in known:
        assert counts[index] == data_info(load_job(config.of_client(index), Settings()))["examples"]
    singles = {index: process(config.of_client(index), tmp_path / "alone") for index in (3, ODD)}
    for number in (1, 2):
        hosted = updates(turns, base, training, clients=clients, number=number)
        for index, single in singles.items():
            assert digests(updates(single, base, training, number=number)) == digests({index: hosted[index]})


def test_the_number_of_modules_does_not_grow_with_the_clients(tmp_path):
    config = a_host_config(Plain, hosts=40, data={"partition": None})
    base, turns = initial_model(config), process(config, tmp_path)
    turns.clients.call(0, data_info)
    updates(turns, base, {"vectorize": True}, clients=[0])
    MADE.clear()
    assert [*map(turns.clients.known_examples, range(1, 40))] == [*range(6, 45)]
    assert len(digests(updates(turns, base, {"vectorize": True}, number=2))) == 40
    assert len(MADE) == 1


def test_guests_need_no_modules_of_their_own_and_give_the_same_updates(tmp_path):
    config = a_host_config(Plain, hosts=40, data={"partition": None})
    base, training, guests = initial_model(config), {"vectorize": True}, range(20, 40)
    expected = digests(updates(process(config, tmp_path), base, training, clients=guests))
    turns = process(config.model_copy(update={"hosts": 20, "stateless": True}))
    updates(turns, base, training, clients=[0])
    MADE.clear()
    assert digests(updates(turns, base, training, clients=guests)) == expected
    assert len(MADE) == 1
