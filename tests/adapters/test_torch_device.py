"""PyTorch's choice of a device. The CPU imitates what GPUs do: rounding to TF32, and lacking code."""

from dataclasses import replace

import pytest
import torch
from torch.nn import functional

from fedjob_client._cuda.networks import GpuNetwork
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.data.dataset import Split
from fedjob_client.errors import GpuUnavailableError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.config import Device
from tests.unit.client.builders import a_context


def as_tf32(tensor):
    rounded = ((tensor.detach().contiguous().view(torch.int32) + 0x1000) & ~0x1FFF).view(torch.float32)
    return tensor + (rounded - tensor.detach())


def test_the_self_check_passes_on_a_card_with_tf32(monkeypatch):
    exact = functional.conv2d

    def conv2d(x, kernel, **options):
        rounds = torch.backends.cudnn.conv.fp32_precision == "tf32"
        return exact(as_tf32(x), as_tf32(kernel), **options) if rounds else exact(x, kernel, **options)

    monkeypatch.setattr(functional, "conv2d", conv2d)
    trainer = BuiltinTrainer.from_context(a_context(model="cnn"))
    for first in range(0, 120, 4):
        examples = Split(x=trainer._BuiltinTrainer__train.x[first:], y=trainer._BuiltinTrainer__train.y[first:])
        GpuNetwork(trainer._BuiltinTrainer__model, examples, device="cpu").try_out()
    assert torch.backends.cudnn.allow_tf32  # for the training


class OnTheCpu(TorchTrainer):
    def make_model(self):
        return torch.nn.Linear(2, 1)

    def fit(self, config):
        self.model.cpu()(torch.ones(2)).backward()
        torch.optim.SGD(self.model.parameters()).step()
        return 1, {}


def test_a_card_that_pytorch_has_no_code_for_is_not_announced(monkeypatch):
    def fails(*_args, **_options):
        raise RuntimeError("CUDA error: no kernel image is available for execution on the device")

    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch, "ones", fails)
    trainer = OnTheCpu(replace(a_context(), device=Device.AUTO))
    assert trainer.backend == "cpu"
    assert "no kernel image" in trainer.device_problem
    with pytest.raises(GpuUnavailableError, match="check that its build supports the card"):
        OnTheCpu(replace(a_context(), device=Device.GPU))


def test_a_loop_that_leaves_the_gpu_idle_is_reported():
    trainer = OnTheCpu(replace(a_context(), device=Device.CPU))
    params = trainer.init(0)
    trainer.device = torch.device("cuda")
    assert trainer.backend == "gpu"
    trainer.train(params, TrainConfig(round=1))
    assert trainer.backend == "cpu"
    assert "keep it on self.device" in trainer.device_problem
