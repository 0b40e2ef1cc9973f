"""The GPU that a `TorchTrainer` gets on a machine with several, and what it says of idle ones. CUDA is a stand-in."""

import sys
from contextlib import nullcontext
from dataclasses import replace
from importlib import import_module

import pytest
import torch

from fedjob_client._adapter import adapter_of
from fedjob_client.errors import SettingsError
from fedjob_client.torch import _device as device
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE
from fedjob_protocol.config import Device, Role
from tests.unit.client.builders import a_context

SOURCE = """
import torch
from fedjob_client.torch import TorchTrainer

class Staying(torch.nn.Linear):
    def to(self, *_):
        return self

class Own(TorchTrainer):
    def make_model(self):
        return Staying(2, 1)
"""
FIT = "    def fit(self, config): return 1, {}"


@pytest.fixture
def own(tmp_path, monkeypatch):
    def create(more="", **context):
        (tmp_path / "placed.py").write_text(SOURCE + more)
        return import_module("placed").Own(replace(a_context(), **{"device": Device.AUTO} | context))

    monkeypatch.syspath_prepend(tmp_path)
    yield create
    sys.modules.pop("placed", None)


@pytest.fixture
def selected(monkeypatch):
    found = []
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 4)
    monkeypatch.setattr(torch.cuda, "set_device", found.append)
    monkeypatch.setattr(device, "check_torch_gpu", lambda _: None)
    monkeypatch.setattr(device, "_load_stored_tensors_to", lambda _: None)
    return found


@pytest.mark.parametrize(("told", "ranks"), [("", 1), ("2", 2), ("8", 4), ("visible", 4)])
def test_ranks_take_only_the_gpus_that_the_client_has_asked_for(own, selected, monkeypatch, told, ranks):
    monkeypatch.setenv(GPUS_VARIABLE, told)
    assert [each.index or 0 for each in device.rank_devices(own().device)] == [*range(ranks)]
    assert not selected


def test_a_claim_starts_no_ranks_on_the_cpu(own, selected, monkeypatch):
    monkeypatch.setenv(GPUS_VARIABLE, "visible")
    assert len(device.rank_devices(own(device=Device.CPU).device)) == 1


def test_stored_tensors_of_another_gpu_are_loaded_to_the_own_gpu(monkeypatch):
    class Storage:
        def cuda(self, ordinal):
            return f"on {ordinal}"

    monkeypatch.setattr(torch.serialization, "_package_registry", [*torch.serialization._package_registry])
    device._load_stored_tensors_to.__wrapped__(2)
    assert torch.serialization.default_restore_location(Storage(), "cuda:0") == "on 2"
    assert isinstance(torch.serialization.default_restore_location(Storage(), "cpu"), Storage)


@pytest.mark.parametrize(
    ("more", "role", "expected"),
    [
        ("", Role.TRAINER, "uses 1 of 2 GPUs; set splits_batches = True in Own, or set gpus: 1"),
        ("", Role.EVALUATOR, "uses 1 of 2 GPUs; set evaluation.gpus: 1"),
        ("    splits_batches = True", Role.TRAINER, None),
        (FIT, Role.TRAINER, None),
        ("    def make_model(self): return torch.nn.DataParallel(torch.nn.Linear(2, 1))", Role.TRAINER, None),
    ],
)
def test_only_a_trainer_that_surely_uses_one_gpu_says_so_before_it_trains(own, monkeypatch, more, role, expected):
    trainer = own(more, role=role)
    assert adapter_of(trainer).idle_gpus() is None
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    assert adapter_of(trainer).idle_gpus() == expected


@pytest.mark.parametrize(
    ("steps", "used", "is_named"),
    [({"cuda"}, 1, True), ({"cuda"}, 2, False), (set(), 1, False), ({"cuda", device.ELSEWHERE}, 1, False)],
)
def test_an_own_loop_is_measured_if_it_steps_here(own, selected, monkeypatch, steps, used, is_named):
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    monkeypatch.setattr(torch.cuda, "max_memory_allocated", lambda ordinal: 512 * (ordinal < used))
    monkeypatch.setattr("fedjob_client.torch._trainer.devices_of_steps", lambda _: nullcontext(steps))
    trainer = own(FIT)
    trainer.train(trainer.init(0), TrainConfig(round=1))
    named = "uses 1 of 2 GPUs; use the default fit with splits_batches = True in Own, or set gpus: 1"
    assert (adapter_of(trainer).idle_gpus(), selected) == (named if is_named else None, [])


def test_a_variable_that_is_no_number_is_refused(own, monkeypatch):
    monkeypatch.setenv(GPUS_VARIABLE, "-1")
    with pytest.raises(SettingsError, match="FEDJOB_GPUS is '-1'; set it to a whole number or visible"):
        adapter_of(own()).idle_gpus()
