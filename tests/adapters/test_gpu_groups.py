"""Groups of the built-in perceptron in PyTorch; on its CPU device unless the machine has a GPU."""

import numpy as np
import pytest
import torch

from fedjob_client._cuda import choice
from fedjob_client._vectorize.cuda.stacked_networks import StackedNetworks
from fedjob_client._vectorize.group import Group
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.config import Device
from tests.support.groups import assert_independent, assert_like_the_loop, dense_trainers, random_model

SIZES = (21, 1, 8, 40, 3)


@pytest.mark.parametrize(
    "settings",
    [
        {"epochs": 2, "proximal_mu": 0.5, "optimizer": {"parameters": {"momentum": 0.9, "weightDecay": 0.01}}},
        {"local_steps": 7, "optimizer": {"name": "Adam", "parameters": {"epsilon": 1e-3}}},
        {"correction": {"b1": np.full(7, 0.1, np.float32)}},
    ],
    ids=["momentum", "Adam", "corrected"],
)
def test_a_client_with_a_gpu_trains_there_with_the_result_of_the_loop(settings, monkeypatch):
    if not torch.cuda.is_available():
        monkeypatch.setattr(choice, "NETWORKS_DEVICE", "cpu")
        monkeypatch.setattr(choice, "check_gpu_for_networks", lambda: None)
    settings = settings | {"batch_size": 8, "learning_rate": 0.02}
    trainers, on_cpu = (dense_trainers("mlp", SIZES, device=at, hiddenSizes=[7, 6]) for at in (Device.GPU, Device.CPU))
    base = random_model(on_cpu[0])
    assert issubclass(Group(trainers[0], base, TrainConfig(round=1))._descent_class, StackedNetworks)
    assert_like_the_loop(trainers, base, on_cpu, **settings)
    assert_independent(trainers, base, **settings)
