"""A host prepares the lanes of the next round only where that changes no update."""

import asyncio
import os
from collections import Counter
from contextlib import suppress
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client.tasks import _ahead
from fedjob_client.tasks._ahead import Ahead
from fedjob_client.torch import TorchTrainer
from fedjob_protocol.seeds import training_seed
from tests.support.groups import digests, process, updates
from tests.support.hosted import a_host_config, initial_model

CLIENTS, TRAINING = tuple(range(6)), {"vectorize": True, "batchSize": 4}
TURNS = Counter()


@pytest.fixture(autouse=True)
def _own_environment(monkeypatch):
    monkeypatch.setattr(_ahead, "MAX_AGE_SECONDS", 3600)
    with mock.patch.dict(os.environ):
        yield


class Plain(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(64, 10), nn.Dropout(0.2))

    def shift(self):
        return 0.0

    def make_loader(self, split, batch_size, generator=None):
        TURNS[self.context.index] += batch_size > 1
        size = 9 + self.context.index
        examples = TensorDataset(torch.rand(size, 64) + self.shift(), torch.arange(size) % 10)
        return DataLoader(examples, batch_size, shuffle=True, generator=generator)


class OurData(Plain):
    def make_loader(self, split, batch_size, generator=None):
        TURNS[self.context.index] += batch_size > 1
        return TorchTrainer.make_loader(self, split, batch_size, generator)


class Looking(Plain):
    def shift(self):
        with suppress(Exception):
            return self.model[0].bias.detach().sum()
        return 0.0


class Holding(Plain):
    def __init__(self, context):
        super().__init__(context)
        self.bias = self.model[0].bias

    def shift(self):
        return self.bias.detach().sum()


class Lazy(Plain):
    def make_loader(self, split, batch_size, generator=None):
        def collate(rows):
            x, y = torch.utils.data.default_collate(rows)
            return x + self.model[0].bias.detach().sum(), y

        return DataLoader(super().make_loader(split, batch_size).dataset, batch_size, collate_fn=collate)


class Remembering(Plain):
    def make_loader(self, split, batch_size, generator=None):
        if batch_size > 1 and self.context.index >= 3:
            self.turns = vars(self).get("turns", 0) + 1
        return super().make_loader(split, batch_size, generator)

    def shift(self):
        return vars(self).get("turns", 0)


class Failing(Plain):
    def make_loader(self, split, batch_size, generator=None):
        loader = super().make_loader(split, batch_size, generator)
        if self.context.index == 2 and batch_size > 1:
            raise OSError("no file")
        return loader


def second_round(kind, folder, *, is_early, changes=None, between=lambda _: None):
    """Return the outcomes of round 2, and the clients that had their turn in it."""
    partition = {"scheme": "IID", "index": 0, "count": len(CLIENTS)}
    config = a_host_config(kind, hosts=len(CLIENTS), training=TRAINING, data={"partition": partition})
    turns, base = process(config, folder), initial_model(config)
    ahead = Ahead(config, turns, turns.clients.is_resident)

    def begin(task, work):
        seeds = {at: training_seed(seed=config.seed, round_number=task.round, index=at) for at in task.clients}
        task = task.model_copy(update={"seeds": seeds, "upcoming": CLIENTS if is_early else None})
        ahead.begin(task, work)
        return task

    updates(turns, base, TRAINING, clients=[0, 1, 3], begin=begin)
    stored = {*folder.rglob("*.state")}
    asyncio.run(ahead.run())
    assert {*folder.rglob("*.state")} == stored
    between(ahead)
    TURNS.clear()
    moved = {name: array + 0.1 for name, array in base.items()}
    found = updates(turns, moved, TRAINING | (changes or {}), number=2, begin=begin)
    failed = {client: found.pop(client).message for client in CLIENTS if not hasattr(found[client], "digest")}
    return (digests(found), failed), set(+TURNS)


@pytest.mark.parametrize(
    ("kind", "usual"),
    [(Plain, 2), (OurData, 2), (Looking, 6), (Holding, 6), (Lazy, 6), (Remembering, 5), (Failing, 3)],
)
def test_updates_are_those_of_usual_turns(kind, usual, tmp_path):
    expected, everyone = second_round(kind, tmp_path / "usual", is_early=False)
    found, late = second_round(kind, tmp_path / "early", is_early=True)
    assert found == expected
    assert len(found[0]) == len(CLIENTS) - (kind is Failing)
    assert everyone == set(CLIENTS)
    assert late == everyone if usual == len(CLIENTS) else len(late) <= usual


@pytest.mark.parametrize(("changes", "is_used"), [({"learningRate": 0.3}, True), ({"epochs": 2}, False)])
def test_lanes_outlast_only_a_change_of_the_learning_rate(changes, is_used, tmp_path):
    found, late = second_round(Plain, tmp_path / "early", is_early=True, changes=changes)
    assert found == second_round(Plain, tmp_path / "usual", is_early=False, changes=changes)[0]
    assert (late != set(CLIENTS)) == is_used


def test_lanes_are_dropped_after_another_step_or_some_time(tmp_path, monkeypatch):
    assert {2, 3, 4} <= second_round(Plain, tmp_path / "a", is_early=True, between=lambda it: it.spoil([2, 3, 4]))[1]
    monkeypatch.setattr(_ahead, "MAX_AGE_SECONDS", -1)
    assert second_round(Plain, tmp_path / "b", is_early=True)[1] == set(CLIENTS)
