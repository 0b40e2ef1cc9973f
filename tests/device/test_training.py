"""Single trainings on the device: forms of batches, precisions and private gradients."""

from collections import UserDict, deque
from dataclasses import dataclass, replace
from types import MappingProxyType, SimpleNamespace
from typing import NamedTuple

import numpy as np
import pytest
import torch
from torch.nn.utils.rnn import pack_sequence

from fedjob_client._differential import pytorch as private
from fedjob_client._differential.comparison import Method
from fedjob_client.errors import SettingsError
from fedjob_client.torch._batches import on_device
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol.config import Device
from tests.adapters.test_torch_steps import Net, flat
from tests.device.conftest import DEVICE
from tests.unit.client.builders import a_context


def on(device, kind=Net):
    return kind(replace(a_context(), device=device))


def update_of(trainer, **settings):
    return flat(trainer.train(trainer.init(1), TrainConfig(round=1, batch_size=8, **settings)))


class Pair(NamedTuple):
    x: object
    y: object


@dataclass(frozen=True, slots=True)
class Frozen:
    x: object
    y: object


class Graphs:
    """Only its method finds its tensors."""

    def __init__(self, x, y):
        self._read = lambda: (x, y)

    x = property(lambda self: self._read()[0])
    y = property(lambda self: self._read()[1])

    def to(self, device):
        return Graphs(self.x.to(device), self.y.to(device))


class InPlace(Graphs):
    def to(self, device):
        self._read = super().to(device)._read


class Encoding(UserDict):
    x = property(lambda self: self["x"])
    y = property(lambda self: self["y"])


@pytest.mark.parametrize("form", [Pair, Frozen, SimpleNamespace, Graphs, InPlace, Encoding])
def test_a_batch_arrives_as_what_it_is_and_the_loader_keeps_its_own(form, witness):
    batches = [form(x=x, y=y) for x, y in on(Device.CPU).make_loader("train", 8)]

    class Own(Net):
        def make_loader(self, split, batch_size, generator=None):
            return batches

        def count(self, batch):
            return len(batch.y)

        def forward(self, batch):
            assert type(batch) is form
            return self.model(batch.x), batch.y

    trainer = on(Device.GPU, Own)
    update = update_of(trainer)
    assert witness.types() == {DEVICE}
    assert trainer.evaluate(trainer.init(1), EvalConfig(round=1))["loss"] > 0
    assert all(batch.x.is_cpu for batch in batches)
    np.testing.assert_allclose(update, update_of(on(Device.CPU, Own)), atol=1e-5)


def test_nested_parts_move_and_the_rest_stays():
    ones = torch.ones(2)
    names = np.array(["a", "b"])
    inner = SimpleNamespace(pairs=deque([Frozen(ones, names)]))
    inner.itself = inner
    moved = on_device(DEVICE, MappingProxyType({"words": pack_sequence([ones]), "more": (inner, None)}))
    assert (moved["words"].data.device.type, moved["words"].batch_sizes.device.type) == (DEVICE, "cpu")
    pair = moved["more"][0].pairs.popleft()
    assert pair.x.device.type == DEVICE
    assert pair.y is names


@pytest.mark.parametrize("precision", [None, "Float16", "BFloat16"])
def test_the_settings_of_a_step_act_as_on_the_cpu(precision):
    if precision == "BFloat16" and not torch.get_device_module(DEVICE).is_bf16_supported(including_emulation=False):
        pytest.skip("this card has no BFloat16")
    settings = {"gradient_accumulation": 2, "max_grad_norm": 0.1, "proximal_mu": 1, "correction": {}}
    update = update_of(on(Device.GPU), mixed_precision=precision, **settings)
    np.testing.assert_allclose(update, update_of(on(Device.CPU), **settings), atol=2e-4 if precision else 1e-6)


def test_a_card_that_only_emulates_bfloat16_refuses_it(monkeypatch):
    module = torch.get_device_module(DEVICE)
    monkeypatch.setattr(module, "is_bf16_supported", lambda including_emulation=True: including_emulation)
    with pytest.raises(SettingsError, match="this GPU has no BFloat16; use Float16"):
        update_of(on(Device.GPU), mixed_precision="BFloat16")


@pytest.mark.parametrize("is_vectorized", [True, False])
def test_private_gradients_are_clipped_and_added_on_the_device_and_copied_once(monkeypatch, is_vectorized):
    monkeypatch.setattr(private, "MAX_ROWS", 4)
    method = Method(is_vectorized=is_vectorized)
    expected = private.Examples(on(Device.CPU), method).clipped_sum(np.arange(20), 0.1)
    examples = private.Examples(on(Device.GPU), method)
    copied = []
    to_cpu = torch.Tensor.cpu
    monkeypatch.setattr(torch.Tensor, "cpu", lambda tensor: copied.append(tensor.numel()) or to_cpu(tensor))
    total = examples.clipped_sum(np.arange(20), 0.1)
    assert sum(copied) == examples.size + 20  # the sum, and each example's norm
    np.testing.assert_allclose(total, expected, atol=1e-6)
    for row in range(3):
        assert np.linalg.norm(examples.clipped_sum(np.array([row]), 0.1)) == pytest.approx(0.1, rel=1e-14)
    assert not examples.clipped_sum(np.arange(0), 0.1).any()


@pytest.mark.parametrize(("free_bytes", "rows"), [(16 << 30, 14), (1 << 20, 1)])
def test_a_card_computes_more_private_gradients_at_once_if_it_has_room(monkeypatch, free_bytes, rows):
    monkeypatch.setattr(torch.get_device_module(DEVICE), "mem_get_info", lambda _: (free_bytes, 16 << 30))
    assert private._rows_at_once(torch.device(DEVICE), 9_000_000) == rows
    assert private._rows_at_once(torch.device("cpu"), 9_000_000) == 1
