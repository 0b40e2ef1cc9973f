"""A client that has a GPU and trains on the CPU knows the cause, and stops if it has to use it."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from fedjob_client._cuda import choice
from fedjob_client._gpu import SIMULATOR_VARIABLE
from fedjob_client._program import backend
from fedjob_client._program.backend import gpu_use
from fedjob_client._program.lab import SimpleTrainRequest, train_simple
from fedjob_client._program.service import load_job
from fedjob_client._tasks import gpu_check
from fedjob_client._tasks.gpu_check import NO_DEVICE, UNTOLD, check_gpu_use
from fedjob_client._tasks.training import check_support
from fedjob_client.errors import GpuUnavailableError
from fedjob_client.settings import Settings
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE
from fedjob_protocol.config import Device
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_config


@pytest.fixture(autouse=True)
def a_gpu_without_libraries(monkeypatch):
    monkeypatch.delenv(SIMULATOR_VARIABLE, raising=False)
    monkeypatch.setattr(choice, "ask_driver", lambda: "1 GPUs")
    monkeypatch.setattr(choice, "PACKAGE", "no_such_package")
    monkeypatch.setattr(choice, "NETWORKS_PACKAGE", "no_such_package")


async def info_of(device="Auto", **values):
    async with serving(Settings(), load_job(a_config(device=device, **values), Settings())) as call:
        info = (await call("GET", "/v1/info")).json
        assert info["backend"] == (await call("GET", "/health")).json["backend"] == "cpu"
        return info


def refusal_of(**values):
    with pytest.raises(GpuUnavailableError) as caught:
        check_support(load_job(a_config(device="GPU", **values), Settings()))
    return str(caught.value)


@pytest.mark.parametrize(
    ("values", "cause"),
    [({}, "numba-cuda is not installed"), ({"model": {"name": "mlp"}}, "use the image client-torch")],
)
async def test_only_a_client_that_has_to_use_its_gpu_stops_with_the_cause(values, cause):
    assert cause in refusal_of(**values)
    assert (await info_of(**values))["backend"] == "cpu"


def test_a_table_without_a_device_is_stopped_before_its_survey(tmp_path, monkeypatch):
    monkeypatch.setattr(gpu_check, "may_have_gpus", lambda: False)
    monkeypatch.setattr(gpu_check, "cuda_available", lambda: False)
    path = tmp_path / "rows.csv"
    path.write_text("age,sick\n" + "".join(f"{row * 7 % 50}.5,{row % 2}\n" for row in range(100)))
    data = {"name": "table", "path": str(path), "parameters": {"label": "sick"}}
    assert NO_DEVICE in refusal_of(model={"name": "logistic"}, data=data)


def test_a_silent_trainer_may_use_its_gpu(monkeypatch):
    monkeypatch.setattr(gpu_check, "may_have_gpus", lambda: True)
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    config = a_config(device="Auto", trainer="own:Trainer")
    assert gpu_use(config, object()) == {"idle_gpus": None, "is_backend_unknown": True}
    assert not gpu_use(config, SimpleNamespace(backend="cpu"))["is_backend_unknown"]


def test_without_a_device_even_a_silent_trainer_is_known_to_use_none(monkeypatch):
    monkeypatch.setattr(gpu_check, "may_have_gpus", lambda: False)
    config = a_config(device="Auto", trainer="own:Trainer")
    assert not gpu_use(config, object())["is_backend_unknown"]


@pytest.mark.parametrize(
    ("attributes", "has_device", "cause"),
    [
        ({}, False, NO_DEVICE),
        ({"backend": "cpu"}, True, UNTOLD),
        ({"backend": "cpu", "device_problem": "fit moves the module"}, True, "fit moves the module"),
        ({}, True, None),
        ({"backend": None, "device_problem": None}, True, None),
        ({"backend": "gpu"}, False, None),
    ],
)
def test_only_a_trainer_that_is_known_to_use_the_cpu_is_stopped(monkeypatch, attributes, has_device, cause):
    monkeypatch.setattr(gpu_check, "may_have_gpus", lambda: has_device)
    monkeypatch.setattr(gpu_check, "cuda_available", lambda: has_device)
    trainer = SimpleNamespace(**attributes)
    check_gpu_use(Device.AUTO, trainer)
    with pytest.raises(GpuUnavailableError, match=cause) if cause else nullcontext():
        check_gpu_use(Device.GPU, trainer)


def test_no_epoch_is_no_work_for_the_gpu(monkeypatch):
    monkeypatch.setattr(choice, "_regression", lambda *_: pytest.fail)
    assert train_simple(SimpleTrainRequest(epochs=0), index=0, device=Device.AUTO).backend == "cpu"


def test_a_python_without_numba_cuda_is_named(monkeypatch):
    monkeypatch.setattr(choice, "NEWEST_PYTHON", (3, 10))
    assert "use Python 3.10 or older" in refusal_of()


def test_a_numpy_that_is_too_new_is_named(monkeypatch):
    monkeypatch.setattr(choice, "PACKAGE", "numba")
    monkeypatch.delattr("numpy.row_stack", raising=False)
    assert "numpy<2.5" in refusal_of()


async def test_a_built_in_model_says_that_it_uses_one_of_two_gpus(monkeypatch):
    assert "idleGpus" not in await info_of()
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    assert (await info_of())["idleGpus"].startswith("uses 1 of 2 GPUs, as the model")


@pytest.mark.parametrize(
    ("variables", "visible", "said", "is_in_status"),
    [
        ({"FEDJOB_POD_IPS": "10.0.0.1"}, 4, "sees 4 GPUs, but has not asked for them all", True),
        ({}, 4, "set the variable FEDJOB_GPUS=visible", False),
        ({"FEDJOB_POD_IPS": "10.0.0.1", GPUS_VARIABLE: "2"}, 1, "sees only 1 of 2 GPUs", True),
        ({"FEDJOB_POD_IPS": "10.0.0.1", GPUS_VARIABLE: "2"}, 2, "", False),
        ({"FEDJOB_POD_IPS": "10.0.0.1"}, 1, "", False),
    ],
)
def test_a_client_tells_of_gpus_that_it_did_not_expect(monkeypatch, caplog, variables, visible, said, is_in_status):
    monkeypatch.setattr(backend, "count_visible_gpus", lambda: visible)
    monkeypatch.setattr(backend, "_miscounted_gpus", backend._miscounted_gpus.__wrapped__)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    idle = gpu_use(a_config(device="Auto", trainer="own:Trainer"), SimpleNamespace(backend="gpu"))["idle_gpus"]
    assert (said in caplog.text) if said else not caplog.text
    assert (said in idle) if is_in_status else idle is None
