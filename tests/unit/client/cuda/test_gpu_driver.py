"""GPU driver queries, against a fake library that responds like a real one."""

import sys
from email.message import Message
from types import SimpleNamespace
from urllib.error import HTTPError

import pytest

from fedjob_client._gpu import LIBRARY, ask_driver, code_of, named
from fedjob_client._tasks import trainer_thread
from fedjob_client.errors import DataError, GpuFailedError, GpuOutOfMemoryError, GpuUnavailableError
from fedjob_protocol._codes.reasons import Reason


class Library:
    """A fake of the libcuda functions in use."""

    def __init__(self, *, version=12080, devices=1, start=0, count=0):
        self.version, self.devices, self.start, self.count = version, devices, start, count

    def cuInit(self, flags):  # noqa: N802 - the driver's name
        assert flags == 0
        return self.start

    def cuDriverGetVersion(self, out):  # noqa: N802 - the driver's name
        out._obj.value = self.version
        return 0

    def cuDeviceGetCount(self, out):  # noqa: N802 - the driver's name
        out._obj.value = self.devices
        return self.count


def test_a_driver_with_a_gpu_is_described():
    asked = []

    def load(name):
        asked.append(name)
        return Library(devices=2)

    assert ask_driver(load) == "2 GPUs, driver for CUDA 12.8"
    assert asked == [LIBRARY]


@pytest.mark.parametrize(
    ("library", "message"),
    [
        (Library(version=11040), r"driver supports CUDA 11\.4, these kernels need 12\.0: update it to version 525 or"),
        (Library(version=11040, start=35), r"driver supports CUDA 11\.4"),
        (Library(start=100), r"no GPU; NVIDIA_VISIBLE_DEVICES .* may hide it \(CUDA error 100\)"),
        (Library(devices=0), "there is a driver, but no GPU"),
        (Library(start=803), r"of different versions: the node has to be restarted \(CUDA error 803\)"),
        (Library(count=999), r"the driver cannot be started \(CUDA error 999\)"),
        (object(), f"there is no NVIDIA driver .{LIBRARY} cannot be loaded"),
        (None, "the machine has no GPU, or the container was started without one"),
    ],
)
def test_a_missing_component_is_reported_with_a_remedy(library, message):
    def load(name):
        if library is None:
            raise OSError(f"{name}: cannot open shared object file")
        return library

    with pytest.raises(GpuUnavailableError, match=message) as raised:
        ask_driver(load)
    assert raised.value.reason is Reason.GPU_UNAVAILABLE


class CudaAPIError(Exception):
    """A stand-in for Numba's exception."""

    def __init__(self, code, message="Call to cuLaunchKernel results in CUDA_ERROR"):
        super().__init__(f"[{code}] {message}")
        self.code = code


class OutOfMemoryError(RuntimeError):
    """A stand-in for PyTorch's exception, which has no error code."""


class AcceleratorError(RuntimeError):
    """A stand-in for PyTorch's exception."""

    error_code = 700


@pytest.mark.parametrize(
    ("error", "expected", "message"),
    [
        (OutOfMemoryError("CUDA out of memory. Tried to allocate 2 GiB"), GpuOutOfMemoryError, "adding: the GPU has"),
        (
            AcceleratorError("CUDA error: an illegal address"),
            GpuFailedError,
            "adding: AcceleratorError: CUDA error: an illegal",
        ),
        (
            RuntimeError("CUDA error: CUBLAS_STATUS_INTERNAL_ERROR when calling x"),
            GpuFailedError,
            "CUBLAS_STATUS_INTERNAL_ERROR",
        ),
        (CudaAPIError(2), GpuOutOfMemoryError, "adding: the GPU has too little memory left"),
        (RuntimeError("CUDA_ERROR_OUT_OF_MEMORY: The API call failed"), GpuOutOfMemoryError, "too little memory"),
        (CudaAPIError(222), GpuUnavailableError, r"driver is too old for these kernels: update it \(CUDA error 222\)"),
        (CudaAPIError(209), GpuUnavailableError, "do not run on this GPU"),
        (
            CudaAPIError(700),
            GpuFailedError,
            r"adding: CudaAPIError: \[700\] Call to .*; the client has to be restarted",
        ),
        (CudaAPIError(123, "unheard of"), GpuFailedError, r"\[123\] unheard of"),
        (RuntimeError("CUDA_ERROR_LAUNCH_FAILED: x"), GpuFailedError, "CUDA_ERROR_LAUNCH_FAILED"),
    ],
)
def test_driver_errors_are_classified(error, expected, message):
    with pytest.raises(expected, match=message) as raised, named("adding"):
        raise error
    assert raised.value.__cause__ is error


@pytest.mark.parametrize(
    "error",
    [
        ValueError("no code at all"),
        DataError("ours"),
        SystemExit(2),
        HTTPError("http://data", 404, "a code, but not the driver's", Message(), None),
    ],
)
def test_other_errors_pass_through(error):
    with pytest.raises(type(error)), named("adding"):
        raise error
    assert code_of(ValueError("x")) is None


ASSERTED = "CUDA error: device-side assert triggered"


@pytest.mark.parametrize(
    "first", [CudaAPIError(710), RuntimeError(ASSERTED), RuntimeError("CUDNN_STATUS_EXECUTION_FAILED")]
)
def test_an_assert_is_the_trainers_error_and_only_the_next_call_ends_the_process(monkeypatch, first):
    def synchronize():
        raise RuntimeError(ASSERTED)

    def train():
        with named("training"):
            raise first

    cuda = SimpleNamespace(is_initialized=lambda: "CUDNN" in str(first), synchronize=synchronize)
    monkeypatch.setitem(sys.modules, "torch", SimpleNamespace(cuda=cuda))
    monkeypatch.setattr(trainer_thread, "exit_now", sys.exit)
    reasons = []
    monkeypatch.setattr(trainer_thread, "leave_termination", lambda _, reason, _message: reasons.append(reason))
    worker = trainer_thread.Worker()
    failure = worker.guarded(train, "round 1")
    assert failure.reason is Reason.TRAINER_ERROR
    assert "a label or an index that is out of range" in failure.message
    with pytest.raises(SystemExit):
        worker.guarded(pytest.fail, "round 1")
    assert reasons == [Reason.TRAINER_ERROR]
