"""The GPU that a `TorchTrainer` gets on a machine with several, and what it says of idle ones. CUDA is a stand-in."""

import sys
from contextlib import nullcontext
from dataclasses import replace
from importlib import import_module

import pytest
import torch

from fedjob_client.errors import SettingsError
from fedjob_client.torch import TorchTrainer
from fedjob_client.torch import _device as device
from fedjob_client.torch._placement import _source_of
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE, SLOT_VARIABLE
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
    monkeypatch.setattr(torch.cuda, "get_device_name", lambda _: "T4")
    monkeypatch.setattr(torch.cuda, "set_device", found.append)
    monkeypatch.setattr(device, "check_torch_gpu", lambda _: None)
    monkeypatch.setattr(device, "_load_stored_tensors_to", lambda _: None)
    return found


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ("", "cuda:2"),
        (FIT, "cuda:2"),
        ("    def loss(self, x, y): return x.cuda()", "cuda:2"),
        ("    def loss(self, x, y): return x.to('cuda:0')", "cuda"),
        ("    def loss(self, x, y): return x.cuda(1)", "cuda"),
        ("    def fit(self, config): torch.nn.DataParallel(self.model)", "cuda"),
        ("    def fit(self, config): import lightning", "cuda"),
    ],
)
def test_a_trainer_gets_the_gpu_of_its_slot_unless_it_may_choose_itself(own, selected, monkeypatch, more, expected):
    monkeypatch.setenv(SLOT_VARIABLE, "6")
    assert str(own(more).device) == expected
    assert [*map(str, selected)] == ([] if expected == "cuda" else [expected])


def test_ranks_follow_the_slot_and_in_a_pod_take_the_visible_gpus(own, selected, monkeypatch):
    monkeypatch.setenv(GPUS_VARIABLE, "8")
    assert [each.index for each in device.rank_devices(own().device)] == [0, 1, 2, 3]
    assert not selected
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    monkeypatch.setenv(SLOT_VARIABLE, "3")
    assert [each.index for each in device.rank_devices(own().device)] == [3, 0]


def test_stored_tensors_of_another_slot_are_loaded_to_the_own_gpu(monkeypatch):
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
        ("    def forward(self, batch): return torch.nn.DataParallel(self.model)", Role.TRAINER, None),
    ],
)
def test_only_a_trainer_that_surely_uses_one_gpu_says_so_before_it_trains(own, monkeypatch, more, role, expected):
    trainer = own(more, role=role)
    assert trainer._fedjob_idle_gpus() is None
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    assert trainer._fedjob_idle_gpus() == expected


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
    assert (trainer._fedjob_idle_gpus(), selected) == (named if is_named else None, [])


def test_a_variable_that_is_no_number_is_refused(own, monkeypatch):
    monkeypatch.setenv(SLOT_VARIABLE, "-1")
    with pytest.raises(SettingsError, match="FEDJOB_GPU_SLOT is '-1'; set it to a whole number"):
        own()


def test_the_trainer_of_a_workload_leaves_the_choice_of_a_gpu_to_the_client():
    kind = type("BuiltIn", (TorchTrainer,), {"__module__": "fedjob_workloads._any.trainer"})
    assert _source_of(kind) == ""
