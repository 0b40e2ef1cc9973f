import subprocess
import sys
from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._cuda import gradient
from fedjob_client._cuda.gradient import try_out
from fedjob_client._cuda.kernels import shape_of
from fedjob_client._models.model import Sums
from fedjob_client.builtin import BuiltinTrainer, make_model
from fedjob_client.errors import GpuFailedError, GpuOutOfMemoryError, GpuUnavailableError
from fedjob_client.settings import Settings
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.config import Device
from fedjob_protocol.training import Optimizer
from tests.gpu.cases import a_case, assert_within_the_bound
from tests.gpu.conftest import SIMULATED
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_classification, a_context, a_regression

MOMENTUM = Optimizer(parameters={"momentum": 0.9})
CASES = {
    "linear": (a_regression(examples=24), 0.01),
    "logistic": (a_classification(examples=24, classes=2), 0.1),
    "softmax": (a_classification(examples=24), 0.1),
}
each_model = pytest.mark.parametrize("name", CASES)


class CudaAPIError(Exception):
    """As Numba's exception of this name; the one of its simulator has no code."""

    def __init__(self, code):
        super().__init__(f"[{code}]")
        self.code = code


OUT_OF_MEMORY = CudaAPIError(2)
LAUNCH_FAILED = CudaAPIError(719)


@each_model
@pytest.mark.parametrize("batch_size", [9, pytest.param(1000, marks=pytest.mark.slow)])
def test_gpu_training_matches_cpu_training(name, batch_size):
    dataset, learning_rate = CASES[name]
    seen: dict[str, list] = {"cpu": [], "gpu": []}
    trained = {}
    for device in (Device.CPU, Device.GPU):
        trainer = BuiltinTrainer(make_model(name), dataset, device=device, validates=True)
        assert trainer.backend == device.lower()
        config = TrainConfig(
            round=1, epochs=3, batch_size=batch_size, learning_rate=learning_rate, optimizer=MOMENTUM, seed=4,
            on_epoch=lambda epoch, metrics, to=seen[trainer.backend]: to.append((epoch, dict(metrics))),
        )  # fmt: skip
        update = trainer.train(trainer.init(1), config)
        assert update.num_examples == 24
        trained[trainer.backend] = update.params
    for key, array in trained["cpu"].items():
        assert trained["gpu"][key].dtype == array.dtype
        assert trained["gpu"][key] == pytest.approx(array, rel=1e-4, abs=1e-5)
    assert [epoch for epoch, _ in seen["gpu"]] == [1, 2, 3]
    for (_, on_gpu), (_, on_cpu) in zip(seen["gpu"], seen["cpu"], strict=True):
        assert on_gpu == pytest.approx(on_cpu, rel=1e-4, abs=1e-6)
        assert "validation_loss" in on_gpu


@pytest.mark.slow
@each_model
def test_the_same_training_gives_the_same_bits_in_another_trainer(name):
    dataset, learning_rate = CASES[name]
    config = TrainConfig(round=1, epochs=2, batch_size=10, learning_rate=learning_rate, seed=5)
    results = []
    for _ in range(2):
        trainer = BuiltinTrainer(make_model(name), dataset, device=Device.GPU)
        results.append(trainer.train(trainer.init(0), config).params)
    assert all(np.array_equal(results[0][key], results[1][key]) for key in results[0])


@pytest.mark.parametrize("device", [Device.GPU, Device.AUTO])
def test_a_manifests_device_is_used(device):
    context = replace(a_context(model="softmax", clients=200), device=device)
    assert BuiltinTrainer.from_context(context).backend == "gpu"


async def test_simple_training_and_health_report_the_gpu():
    body = '{"epochs": 3, "num_samples": 20, "learning_rate": 0.01}'
    async with serving(Settings()) as call:
        health = (await call("GET", "/health")).json
        on_gpu = (await call("POST", "/train", body)).json
    assert (health["cuda_available"], health["backend"]) == (True, "gpu")
    async with serving(Settings(device=Device.CPU)) as call:
        assert (await call("GET", "/health")).json["backend"] == "cpu"
        on_cpu = (await call("POST", "/train", body)).json
    assert (on_gpu["backend"], on_cpu["backend"]) == ("gpu", "cpu")
    assert on_gpu["w"] == pytest.approx(on_cpu["w"], rel=1e-5)
    assert on_gpu["b"] == pytest.approx(on_cpu["b"], rel=1e-4)


def failing(monkeypatch, where, error, *, passing=0, times=None):
    """Make a buffer function raise after some calls, a given number of times or forever."""
    original, calls = getattr(gradient, where), []

    def wrapped(*args, **kwargs):
        calls.append(1)
        number = len(calls) - passing
        if number > 0 and (times is None or number <= times):
            raise error
        return original(*args, **kwargs)

    monkeypatch.setattr(gradient, where, wrapped)
    return calls


@pytest.mark.parametrize("examples", [3, 64])
def test_data_that_do_not_fit_are_streamed(examples, monkeypatch):
    case = a_case("softmax", examples, 3, 3)
    failing(monkeypatch, "Buffers", OUT_OF_MEMORY, times=1)
    gradient, out = case.gradient(), case.empty()
    assert_within_the_bound(case, out, gradient(case.params, out))
    assert gradient._is_streamed


def test_running_out_of_memory_mid_epoch_retries_with_the_same_result(monkeypatch):
    case = a_case("logistic", 64, 3)
    gradient = case.gradient()
    baseline, out = case.empty(), case.empty()
    expected = gradient(case.params, baseline)
    failing(monkeypatch, "gradient_kernel", OUT_OF_MEMORY, times=1)
    assert gradient(case.params, out) == expected
    assert all(np.array_equal(out[name], baseline[name]) for name in out)
    assert gradient._is_streamed


def test_a_gpu_without_room_for_anything_is_reported(monkeypatch):
    case = a_case("linear", 64, 3)
    calls = failing(monkeypatch, "Buffers", OUT_OF_MEMORY)
    with pytest.raises(GpuOutOfMemoryError, match=r"no memory for .* examples at a time .* no other program uses"):
        case.gradient()(case.params, case.empty())
    assert len(calls) == 2


def test_a_kernel_that_cannot_be_launched_is_reported(monkeypatch):
    case = a_case("linear", 9, 3)

    def kernel(*_args, **_kwargs):
        raise LAUNCH_FAILED

    monkeypatch.setattr("fedjob_client._cuda.gradient.gradient_kernel", kernel)
    with pytest.raises(GpuFailedError, match=r"training linear regression on the GPU: CudaAPIError: \[719\]"):
        case.gradient()(case.params, case.empty())


def test_a_gpu_that_disagrees_with_the_cpu_is_not_used(monkeypatch):
    tried = "softmax", make_model("softmax"), shape_of(5, 3)
    try_out(*tried)

    def wrong(self, params, out, rows=None):
        for array in out.values():
            array[...] = 0
        return Sums(0.0, 0)

    monkeypatch.setattr("fedjob_client._cuda.gradient.GpuGradient.__call__", wrong)
    with pytest.raises(GpuUnavailableError, match="differ between this GPU and the CPU"):
        try_out(*tried)


MEMORY = """
import os, sys
import numpy as np
from tests.gpu.cases import a_case
from numba import cuda

case = a_case("softmax", int(sys.argv[1]), 3, 3)
gradient, out = case.gradient(), case.empty()
rows = np.arange(5)

def used():
    if os.environ.get("NUMBA_ENABLE_CUDASIM") == "1":
        import gc, tracemalloc
        gc.collect()
        return tracemalloc.get_traced_memory()[0]
    free, total = cuda.current_context().get_memory_info()
    return total - free

if os.environ.get("NUMBA_ENABLE_CUDASIM") == "1":
    import tracemalloc
    tracemalloc.start()
for number in range(int(sys.argv[2])):
    gradient(case.params, out)
    gradient(case.params, out, rows)
    if number == 8:
        before = used()
print(used() - before)
"""


@pytest.mark.slow
def test_memory_does_not_grow_over_the_rounds():
    examples, rounds = (6, 25) if SIMULATED else (100_000, 1000)
    done = subprocess.run(
        [sys.executable, "-c", MEMORY, str(examples), str(rounds)],
        capture_output=True, text=True, check=True, timeout=100,
    )  # fmt: skip
    assert int(done.stdout) < 64 * 1024
