import logging
from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._cuda import choice
from fedjob_client._gpu import SIMULATOR_VARIABLE
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import GpuFailedError, GpuUnavailableError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol.config import Device, Role
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_classification, a_context


@pytest.fixture(autouse=True)
def without_a_gpu(monkeypatch):
    def ask_driver():
        raise GpuUnavailableError("there is no NVIDIA driver (libcuda.so.1 cannot be loaded)")

    monkeypatch.delenv(SIMULATOR_VARIABLE, raising=False)
    monkeypatch.setattr(choice, "ask_driver", ask_driver)


def on(device, **changes):
    return replace(a_context(**changes), device=device)


@pytest.mark.parametrize("device", [Device.AUTO, Device.CPU])
def test_auto_falls_back_to_the_cpu_without_a_gpu(device, caplog):
    caplog.set_level(logging.INFO)
    trainer = BuiltinTrainer.from_context(on(device, model="softmax"))
    assert trainer.backend == "cpu"
    assert ("device: Auto: computing on the CPU: there is no NVIDIA driver" in caplog.text) == (device is Device.AUTO)


def test_cpu_never_probes_for_a_gpu(monkeypatch):
    monkeypatch.setattr(choice, "ask_driver", lambda: pytest.fail("it looked"))
    assert BuiltinTrainer.from_context(on(Device.CPU, model="softmax")).backend == "cpu"
    assert choice.simple_backend(Device.CPU) == "cpu"


@pytest.mark.parametrize("model", ["mlp", "cnn"])
def test_a_network_without_pytorch_gives_an_install_hint(monkeypatch, caplog, model):
    monkeypatch.setattr(choice, "ask_driver", lambda: None)
    monkeypatch.setattr(choice, "cuda_available", lambda: True)
    monkeypatch.setattr(choice, "NETWORKS_PACKAGE", "no_such_package")
    data = {"model": model, "data": "digits"}
    with pytest.raises(GpuUnavailableError, match=r"there is a GPU, but PyTorch, .* is not installed: install torch"):
        BuiltinTrainer.from_context(on(Device.GPU, **data))
    assert BuiltinTrainer.from_context(on(Device.AUTO, **data)).backend == "cpu"
    assert [record.levelname for record in caplog.records] == ["WARNING"]  # an idle GPU still costs money


def test_more_classes_than_the_kernels_take_are_refused(monkeypatch):
    monkeypatch.setattr(choice, "check_gpu", lambda: None)
    many = a_classification(classes=129)
    with pytest.raises(SettingsError, match="at most 128 classes, and the data have 129"):
        choice.choose_training(Device.GPU, SoftmaxRegression(), many.train, many.num_classes)


def test_an_evaluator_always_uses_the_cpu():
    trainer = BuiltinTrainer.from_context(on(Device.GPU, model="softmax", role=Role.EVALUATOR))
    assert trainer.backend == "cpu"


def test_kernels_that_do_not_run_are_named_before_the_job_starts(monkeypatch):
    monkeypatch.setattr(choice, "check_gpu", lambda: None)
    data = a_classification()

    def fails(*_args, **_kwargs):
        raise RuntimeError("nvvm: no such architecture")

    monkeypatch.setattr("fedjob_client._cuda.gradient.try_out", fails)
    with pytest.raises(GpuUnavailableError, match="the GPU does not work: nvvm: no such architecture"):
        choice.choose_training(Device.GPU, SoftmaxRegression(), data.train, data.num_classes)
    assert choice.choose_training(Device.AUTO, SoftmaxRegression(), data.train, data.num_classes)[0] is None


def test_a_missing_gpu_package_gives_an_install_hint(monkeypatch):
    monkeypatch.setattr(choice, "ask_driver", lambda: None)
    monkeypatch.setattr(choice, "PACKAGE", "no_such_package")
    with pytest.raises(GpuUnavailableError, match=r"add the extra \[cuda\] .*, or use the image client-cuda"):
        choice.check_gpu()


async def test_simple_training_reports_why_it_cannot_use_a_gpu():
    async with serving(Settings(device=Device.GPU)) as call:
        refused = await call("POST", "/train")
    assert (refused.status, refused.json["code"]) == (503, "unavailable")
    assert refused.json["detail"].startswith("GpuUnavailable: there is no NVIDIA driver")


def test_a_failed_gpu_ends_the_process_so_that_its_successor_gets_a_new_context(monkeypatch, tmp_path):
    ended = []
    monkeypatch.setenv("FEDJOB_TERMINATION_LOG", str(tmp_path / "termination"))
    monkeypatch.setattr("fedjob_client._tasks.trainer_thread.exit_now", ended.append)

    def train():
        raise GpuFailedError("training on the GPU: a kernel failed while it ran (CUDA error 719)")

    Worker().guarded(train, "round 3")
    assert ended == [1]
    assert '"reason":"GpuFailed"' in (tmp_path / "termination").read_text()


def test_predictions_and_evaluations_need_no_gpu():
    data = a_classification()
    trainer = BuiltinTrainer(SoftmaxRegression(), data, device=Device.GPU)
    assert trainer.predict(trainer.init(0), np.zeros((2, 5))).shape == (2, 3)
