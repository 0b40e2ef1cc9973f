"""The built-in networks in PyTorch, on a GPU or, without one, equivalently on the CPU."""

import importlib
import logging
from dataclasses import replace

import numpy as np
import pytest
import torch

from fedjob_client._cuda import choice, networks
from fedjob_client._cuda.networks import GpuNetwork
from fedjob_client._models.cnn import Cnn, CnnParameters
from fedjob_client._models.mlp import Mlp, MlpParameters
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import GpuOutOfMemoryError, GpuUnavailableError, TrainerError
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.config import Device
from fedjob_protocol.training import Optimizer
from tests.unit.client.builders import a_context, some_images

DEVICE = "cuda" if torch.cuda.is_available() else "cpu"
CLOSE = 1e-4 if DEVICE == "cpu" else networks.CLOSE
"""Tolerance, relative to the largest value of an array."""
MODELS = {
    "mlp": Mlp(MlpParameters(hidden_sizes=(7, 5))),
    "cnn": Cnn(CnnParameters(channels=(3, 4), kernel_size=3, hidden_size=6)),
}
IMAGE = (9, 8, 2)
"""Odd, so that pooling leaves a row out."""


@pytest.fixture(params=MODELS)
def both(request):
    """Build the same model with the CPU code and with PyTorch."""
    model, data = MODELS[request.param], some_images(image=IMAGE, examples=23)
    reference = BuiltinTrainer(model, data)
    return reference, GpuNetwork(model, reference._BuiltinTrainer__train, device=DEVICE)


def assert_close(found, expected):
    assert found.keys() == expected.keys()
    for name, array in expected.items():
        assert found[name].shape == array.shape
        assert found[name].dtype == array.dtype
        assert np.abs(found[name] - array).max() <= CLOSE * np.abs(array).max(), name


@pytest.mark.parametrize("batch_size", [5, 100], ids=["batches, the last one smaller", "all at once"])
@pytest.mark.parametrize(
    ("optimizer", "mu"),
    [
        (Optimizer(name="SGD"), 0.0),
        (Optimizer(name="SGD", parameters={"momentum": 0.9, "weightDecay": 0.1}), 0.5),
        (Optimizer(name="Adam", parameters={"beta1": 0.8, "epsilon": 1e-3, "weightDecay": 0.1}), 0.0),
    ],
    ids=["SGD", "momentum, decay, FedProx", "Adam"],
)
def test_training_steps_match_the_cpu(both, batch_size, optimizer, mu):
    reference, network = both
    reported = {"cpu": [], "torch": []}

    def config(where):
        return TrainConfig(
            round=1, seed=9, epochs=2, batch_size=batch_size, learning_rate=0.05, optimizer=optimizer, proximal_mu=mu,
            on_epoch=lambda epoch, metrics: reported[where].append((epoch, metrics)),
        )  # fmt: skip

    params = reference.init(3)
    kept = {name: array.copy() for name, array in params.items()}
    found, metrics = network.train(params, config("torch"))
    expected = reference.train(params, config("cpu"))
    assert_close(found, expected.params)
    assert_close(params, kept)  # untouched
    assert metrics == pytest.approx(expected.metrics, rel=CLOSE)
    for (epoch, by_torch), (number, by_cpu) in zip(reported["torch"], reported["cpu"], strict=True):
        assert epoch == number
        assert by_torch == pytest.approx(by_cpu, rel=CLOSE)


def test_a_correction_moves_both_alike(both):
    reference, network = both
    params = reference.init(3)
    correction = {name: np.full_like(array, 0.2) for name, array in params.items()}
    config = TrainConfig(round=1, batch_size=5, correction=correction)
    assert_close(network.train(params, config)[0], reference.train(params, config).params)


def test_the_same_seed_gives_the_same_bits(both):
    reference, network = both
    config = TrainConfig(round=1, seed=9, epochs=2, batch_size=5, learning_rate=0.05)
    first, again = (network.train(reference.init(3), config)[0] for _ in range(2))
    assert {name: array.tobytes() for name, array in first.items()} == {
        name: array.tobytes() for name, array in again.items()
    }


def test_a_backend_that_fails_the_self_check_is_not_used(both, monkeypatch):
    _, network = both
    network.try_out()
    right = networks._forward
    monkeypatch.setattr(networks, "_forward", lambda tensors, x: right(tensors, x) * 1.1)
    with pytest.raises(GpuUnavailableError, match="differ between this GPU and the CPU"):
        network.try_out()


def limited_to(rows, monkeypatch):
    """Simulate memory for a limited number of examples, and return the attempted sizes."""
    tried, right = [], networks._forward

    def forward(tensors, x):
        tried.append(len(x))
        if len(x) > rows:
            raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 20.00 GiB")
        return right(tensors, x)

    monkeypatch.setattr(networks, "_forward", forward)
    return tried


def test_running_out_of_memory_mid_epoch_splits_the_batches(both, monkeypatch):
    reference, network = both
    config = TrainConfig(round=1, seed=9, batch_size=10, learning_rate=0.05)
    expected = reference.train(reference.init(3), config)
    tried = limited_to(3, monkeypatch)
    found, metrics = network.train(reference.init(3), config)
    assert tried == [10, 5, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 1]  # 23 examples in batches of 10, 10 and 3
    assert_close(found, expected.params)
    assert metrics == pytest.approx(expected.metrics, rel=CLOSE)


def test_insufficient_memory_for_one_example_is_reported(both, monkeypatch):
    reference, network = both
    limited_to(0, monkeypatch)
    for _ in range(2):  # state from the first failure does not affect the second
        with pytest.raises(GpuOutOfMemoryError, match="training on the GPU: the GPU has too little memory left"):
            network.train(reference.init(3), TrainConfig(round=1, seed=9))


def test_examples_that_do_not_fit_stay_in_host_memory(monkeypatch):
    model, data = MODELS["mlp"], some_images(image=IMAGE, examples=23)
    reference, right = BuiltinTrainer(model, data), torch.Tensor.to

    def to(tensor, *arguments, **options):
        if tensor.shape[:1] == (23,) and tensor.dim() > 1:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return right(tensor, *arguments, **options)

    monkeypatch.setattr(torch.Tensor, "to", to)
    network = GpuNetwork(model, reference._BuiltinTrainer__train, device=DEVICE)
    network.try_out()
    config = TrainConfig(round=1, seed=9, batch_size=10, learning_rate=0.05)
    assert_close(network.train(reference.init(3), config)[0], reference.train(reference.init(3), config).params)


def test_an_unknown_optimizer_is_named_as_on_the_cpu(both):
    reference, network = both
    config = TrainConfig(round=1, seed=9, optimizer=Optimizer(name="Lion"))
    with pytest.raises(TrainerError, match="'Lion' is not known; known: Adam, SGD"):
        network.train(reference.init(3), config)


def on_a_gpu(**parameters):
    return replace(a_context(**parameters), device=Device.GPU)


@pytest.mark.parametrize("model", ["mlp", "cnn"])
def test_a_built_in_network_uses_pytorch_if_a_gpu_is_found(monkeypatch, caplog, model):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(choice, "check_gpu_for_networks", lambda: None)
    monkeypatch.setattr(choice, "NETWORKS_DEVICE", DEVICE)
    trainer = BuiltinTrainer.from_context(on_a_gpu(model=model))
    assert trainer.backend == "gpu"
    assert "training on a GPU" in caplog.text
    params = trainer.init(1)
    config = TrainConfig(round=1, seed=1, epochs=2, learning_rate=0.1)
    update = trainer.train(params, config)
    assert update.metrics["accuracy"] > 0.8
    plain = BuiltinTrainer.from_context(a_context(model=model)).train(params, config)
    assert update.metrics == pytest.approx(plain.metrics, rel=0.02)


def test_a_pytorch_that_finds_no_gpu_is_reported(monkeypatch):
    monkeypatch.setattr(choice, "ask_driver", lambda: None)
    monkeypatch.setattr("fedjob_client.torch._device.ask_driver", lambda: None)
    monkeypatch.setattr(torch.version, "cuda", None)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    with pytest.raises(GpuUnavailableError, match=f"PyTorch {torch.__version__.split('+')[0]}.* finds none"):
        BuiltinTrainer.from_context(on_a_gpu())


def test_the_benchmarked_implementations_agree():
    gpu = importlib.import_module("bench.training.gpu")
    compared = importlib.import_module("bench.training.gpu_networks")
    ways = {"fedjob": compared.ours(120, 50, DEVICE), "plain": compared.plain(120, 50, DEVICE)}
    rates, losses = gpu.alternate(ways, 120)
    gpu.compare_losses(losses)
    assert [len(values) for values in rates.values()] == [gpu.REPEATS, gpu.REPEATS]
    assert ways["fedjob"]() == pytest.approx(ways["plain"](), rel=gpu.LARGEST_LOSS_DIFFERENCE)
    assert ways["fedjob"]() < losses[0]
    with pytest.raises(SystemExit, match=r"0\.5000 and 0\.6000 differ"):
        gpu.compare_losses([0.5, 0.6])
