"""A client's state moves between the CPU and GPUs."""

import copy
import pickle
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from unittest import mock

import numpy as np
import pytest
import torch
import xxhash
from torch import nn

from fedjob_client._program.service import load_job
from fedjob_client.data import dataset
from fedjob_client.settings import Settings
from fedjob_client.torch import TorchTrainer, _trainer
from fedjob_client.trainer import Stateful, Update
from tests.device.conftest import DEVICE
from tests.support.hosted import a_host_config, state_files, trained

FIRST = f"{DEVICE}:0"
SECOND = f"{DEVICE}:1"
NO_CARD = "no card"
BASE = {"weight": np.zeros((10, 64), np.float32), "bias": np.zeros(10, np.float32)}
WAYS = [(NO_CARD, FIRST), (FIRST, NO_CARD), (FIRST, "cpu"), (FIRST, SECOND), (SECOND, FIRST)]


class Inferred(TorchTrainer):
    """Has tensors on the device and on the CPU, from its constructor and from its trainings."""

    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.Adam(self.model.parameters(), 0.01, eps=0.01)
        self.helper = SimpleNamespace(total=torch.zeros(10, device=self.device), device=self.device)
        self.counts = torch.zeros(10)
        self.order = torch.Generator().manual_seed(1).get_state()
        self.previous = None

    def make_model(self):
        return nn.Linear(64, 10)

    def make_optimizer(self, parameters, config):
        return self.optimizer

    def fit(self, config):
        result = super().fit(config)
        generator = torch.Generator().set_state(self.order)
        self.counts += torch.rand(10, generator=generator)
        self.order = generator.get_state()
        bias = self.model.bias.data
        self.helper.total += bias + self.counts.to(self.helper.device)
        if self.previous:
            teacher, anchor = self.previous
            bias += teacher.bias.data + anchor + self.helper.total
        self.previous = (copy.deepcopy(self.model), bias.clone())
        return result


class Declared(Inferred, Stateful):
    def state_dict(self):
        values = {name: getattr(self, name) for name in ("helper", "counts", "order", "previous")}
        return values | {"optimizer": self.optimizer.state_dict()}

    def load_state_dict(self, state):
        self.optimizer.load_state_dict(state.pop("optimizer"))
        vars(self).update(state)


class LazyAdam(TorchTrainer):
    make_model = Inferred.make_model
    optimizer = None

    def make_optimizer(self, parameters, config):
        self.optimizer = self.optimizer or torch.optim.Adam(parameters, 0.01, eps=0.01)
        return self.optimizer


class Plain:
    def __init__(self):
        self.device, _ = _trainer.choose_device("Auto")
        self.net = self.placed(nn.Linear(64, 10))
        self.optimizer = torch.optim.Adam(self.net.parameters(), 0.01)

    def placed(self, net):
        return net.to(self.device)

    def init(self, seed):
        return BASE

    def train(self, params, config):
        self.net.to(self.device)(torch.ones(64, device=self.device)).square().sum().backward()
        self.optimizer.step()
        arrays = {name: value.cpu().numpy().copy() for name, value in self.net.state_dict().items()}
        return Update(params=arrays, num_examples=1)


class PlacedLate(Plain):
    def placed(self, net):
        return net


class Offloading(TorchTrainer):
    make_model = Inferred.make_model
    total = 0

    def fit(self, config):
        result = super().fit(config)
        self.total = self.total + self.model.bias.detach().cpu()
        return result


class Drawing(TorchTrainer):
    make_model = Inferred.make_model

    def __init__(self, context):
        super().__init__(context)
        self.generator = torch.Generator(self.device).manual_seed(1)

    def train(self, params, config):
        noise = torch.rand(10, device=self.device, generator=self.generator) + torch.rand(10, device=self.device)
        return Update(delta=BASE | {"bias": noise.cpu().numpy()}, num_examples=1)


@contextmanager
def machine(name):
    cards = getattr(torch, DEVICE)
    if name == SECOND and cards.device_count() < 2:
        pytest.skip("needs two cards")
    device = torch.device("cpu" if name == NO_CARD else name)
    count = 0 if name == NO_CARD else cards.device_count()
    with (
        mock.patch.object(_trainer, "choose_device", return_value=(device, None)),
        mock.patch.object(dataset, "_has_accelerator", return_value=count > 0),  # it would cache one answer
        mock.patch.multiple(cards, device_count=lambda: count, is_available=lambda: count > 0),
    ):
        yield


def as_released(folder):
    """Take the device out of the state files, which releases up to 0.3 did not write."""
    for file in state_files(folder):
        content = pickle.loads(file.read_bytes()[16:])
        content.pop("device", None)
        payload = pickle.dumps(content)
        file.write_bytes(xxhash.xxh3_128_digest(payload) + payload)


def biases(kind, machines, folder, *, is_released=False):
    """Run each round in a new client."""
    found = []
    for number, name in enumerate(machines, 1):
        with machine(name):
            client = load_job(a_host_config(kind).of_client(1), Settings(state_dir=folder))
            update = client.call(1, partial(trained, BASE, number), step=(number, 0))
        found.append(np.frombuffer(update["bias"], np.float32))
        if is_released:
            as_released(folder)
    return np.array(found)


@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("way", WAYS, ids=" to ".join)
@pytest.mark.parametrize("kind", [Inferred, Declared, LazyAdam, Plain])
def test_a_client_continues_on_another_device(tmp_path, kind, way, is_released):
    source, target = way
    found = biases(kind, [source, target, target], tmp_path / "moved", is_released=is_released)
    np.testing.assert_allclose(found, biases(kind, ["cpu"] * 3, tmp_path / "stayed"), rtol=1e-4, atol=1e-5)


def test_an_optimizer_follows_a_module_that_each_training_moves(tmp_path):
    found = biases(PlacedLate, ["cpu", FIRST, FIRST, "cpu"], tmp_path / "moved")
    np.testing.assert_allclose(found, biases(PlacedLate, ["cpu"] * 4, tmp_path / "stayed"), rtol=1e-4, atol=1e-5)


@pytest.mark.parametrize("is_released", [False, True])
def test_tensors_that_a_trainer_takes_off_its_gpu_stay_on_the_cpu(tmp_path, is_released):
    biases(Offloading, [FIRST, FIRST, SECOND], tmp_path, is_released=is_released)


def test_the_log_names_the_tensors_that_move_without_a_counterpart(tmp_path, caplog):
    biases(Inferred, ["cpu", FIRST], tmp_path)
    assert "moving previous of the trainer's state" in caplog.text


def test_random_numbers_continue_on_another_gpu(tmp_path):
    moved = biases(Drawing, [FIRST, SECOND, FIRST], tmp_path / "moved")
    np.testing.assert_array_equal(moved, biases(Drawing, [FIRST] * 3, tmp_path / "stayed"))


def test_a_generator_gives_new_numbers_on_another_kind_of_device(tmp_path):
    machines = [FIRST, NO_CARD, NO_CARD, FIRST]
    found = biases(Drawing, machines, tmp_path / "first")
    assert len(set(found[:, 0])) == len(machines)
    np.testing.assert_array_equal(found, biases(Drawing, machines, tmp_path / "second"))
