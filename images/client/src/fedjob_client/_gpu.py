"""Detect GPUs through the CUDA driver, and convert its errors.

The driver is called through ctypes, so a client can tell why it has no GPU without Numba or PyTorch. Code that may use
a GPU runs within `named`, which turns the errors of those libraries into ours. ``python -m`` prints what is there.
"""

import ctypes
import os
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import MappingProxyType
from typing import Any, Final

from fedjob_client.errors import (
    GpuAssertError,
    GpuFailedError,
    GpuOutOfMemoryError,
    GpuUnavailableError,
    SettingsError,
    one_line,
)
from fedjob_protocol._runtime.gpu_driver import LIBRARY, visible_gpus
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE

_SUCCESS: Final = 0
OUT_OF_MEMORY: Final = 2
NO_DEVICE: Final = 100
ASSERT: Final = 710
UNKNOWN: Final = 999
UNAVAILABLE: Final = MappingProxyType(
    {
        3: "the driver is shutting down",
        34: "the CUDA library is a stub without a driver behind it: run on a node with NVIDIA's driver",
        35: "NVIDIA's driver is too old for these kernels: update it",
        46: "the GPU is busy or not available: another program uses it exclusively",
        NO_DEVICE: "there is a driver, but no GPU; NVIDIA_VISIBLE_DEVICES or CUDA_VISIBLE_DEVICES may hide it",
        101: "the code names a GPU that this client lacks: its GPUs are numbered from 0; for more, raise gpus",
        209: "these kernels do not run on this GPU: it is too old or too new for them",
        218: "the driver cannot read these kernels: update it",
        222: "NVIDIA's driver is too old for these kernels: update it",
        802: "the GPU is not ready: its fabric is still being set up",
        803: "driver and kernel module are of different versions: the node has to be restarted",
        804: "the driver does not support this GPU in compatibility mode: update it",
    }
)
"""``CUresult`` values of the driver API after which no GPU can be used."""
_CODE_BY_NAME: Final = MappingProxyType(
    {
        "CUDA_ERROR_OUT_OF_MEMORY": OUT_OF_MEMORY,
        "CUDA_ERROR_NO_DEVICE": NO_DEVICE,
        "CUDA_ERROR_NO_BINARY_FOR_GPU": 209,
        "CUDA_ERROR_INVALID_PTX": 218,
        "CUDA_ERROR_UNSUPPORTED_PTX_VERSION": 222,
    }
)
"""CUDA's error codes by name, since exceptions of ``cuda.core`` have only the name in their message."""
_CODE_ATTRIBUTES: Final = MappingProxyType(
    {"CudaAPIError": "code", "CudaRuntimeAPIError": "code", "AcceleratorError": "error_code"}
)
"""Attributes of Numba's and PyTorch's exceptions with a result. Codes of other exceptions mean something else."""
_GPU_FAILURE: Final = re.compile(
    r"CUDA_ERROR_[A-Z_]+|(CUDA|CUDA driver|HIP) error: "
    r"|(CU(BLAS|DNN|SOLVER|SPARSE)_STATUS|CUFFT)_(ALLOC_FAILED|EXEC|INTERNAL_ERROR|MAPPING_ERROR|NOT_INITIALIZED)"
)
"""Matches the messages of a failed GPU. Other results of cuBLAS and its kin are mistakes in a call, which a restart
would not cure, so they are left as they are."""


def code_of(error: BaseException) -> int | None:
    """Return the driver's result code in an exception of Numba, ``cuda.core`` or PyTorch, if there is one."""
    attribute = _CODE_ATTRIBUTES.get(type(error).__name__)
    code = getattr(error, attribute, None) if attribute else None
    if code is not None:
        return int(code)
    if type(error).__name__ == "OutOfMemoryError":  # of PyTorch; it has no code
        return OUT_OF_MEMORY
    if "CUDA error: device-side assert triggered" in str(error):  # a RuntimeError in older versions of PyTorch
        return ASSERT
    failure = _GPU_FAILURE.search(str(error))
    return None if failure is None else _CODE_BY_NAME.get(failure.group(), UNKNOWN)


@contextmanager
def named(doing: str) -> Iterator[None]:
    """Convert the driver's errors to ours: `GpuOutOfMemoryError`, `GpuUnavailableError` or a `GpuFailedError`.

    Args:
        doing: The operation, for the message, such as "copying the examples to the GPU".
    """
    try:
        yield
    except (GpuFailedError, GpuOutOfMemoryError, GpuUnavailableError):
        raise
    except Exception as error:
        code = code_of(error)
        if code is None:
            raise
        if code == OUT_OF_MEMORY:
            raise GpuOutOfMemoryError(f"{doing}: the GPU has too little memory left") from error
        if code in UNAVAILABLE:
            raise GpuUnavailableError(f"{doing}: {UNAVAILABLE[code]} (CUDA error {code})") from error
        if code == ASSERT or _lasting_code() == ASSERT:
            raise GpuAssertError(
                f"{doing}: device-side assert triggered (a TrainerError, no fault of the GPU), usually by a label or "
                "an index that is out of range; CUDA reports it late, so run with device: CPU to find its line"
            ) from error
        raise GpuFailedError(f"{doing}: {one_line(error)}; the client has to be restarted") from error


def _lasting_code() -> int | None:
    """Return the error that PyTorch's GPU is left with. After an assert, cuBLAS or cuDNN may be the first to fail."""
    torch = sys.modules.get("torch")
    try:
        if torch is not None and torch.cuda.is_initialized():
            torch.cuda.synchronize()
    except RuntimeError as error:
        return code_of(error)
    return None


SIMULATOR_VARIABLE: Final = "NUMBA_ENABLE_CUDASIM"
MIN_VERSION: Final = 12_000
"""Required CUDA version, 1000 · major + 10 · minor."""
MIN_DRIVER: Final = "525"
"""The first version of NVIDIA's driver that supports it."""


def ask_driver(load: Callable[[str], Any] = ctypes.CDLL) -> str:
    """Describe what this process can use, such as ``2 GPUs, driver for CUDA 12.8``.

    Args:
        load: Loads a shared library by its name.

    Raises:
        GpuUnavailableError: There is no usable driver, or no GPU.
    """
    try:
        library = load(LIBRARY)
        initialize = library.cuInit
        version_of = library.cuDriverGetVersion
        count_of = library.cuDeviceGetCount
    except (OSError, AttributeError) as error:
        raise GpuUnavailableError(
            f"there is no NVIDIA driver ({LIBRARY} cannot be loaded): the machine has no GPU, or the container was "
            "started without one, or LD_LIBRARY_PATH lacks the driver's folder"
        ) from error
    version = ctypes.c_int(0)
    count = ctypes.c_int(0)
    if version_of(ctypes.byref(version)) == _SUCCESS and version.value < MIN_VERSION:  # works before cuInit
        raise GpuUnavailableError(
            f"NVIDIA's driver supports CUDA {_dotted(version.value)}, these kernels need {_dotted(MIN_VERSION)}: "
            f"update it to version {MIN_DRIVER} or later"
        )
    code = initialize(0)
    if code == _SUCCESS:
        code = count_of(ctypes.byref(count))
    if code != _SUCCESS:
        meaning = UNAVAILABLE.get(code, "the driver cannot be started")
        raise GpuUnavailableError(f"{meaning} (CUDA error {code})")
    if count.value < 1:
        raise GpuUnavailableError(UNAVAILABLE[NO_DEVICE])
    return f"{count.value} GPUs, driver for CUDA {_dotted(version.value)}"


def check_driver_for(library: str, release: str) -> None:
    """Raise `GpuUnavailableError` if the driver is too old for a library built for a CUDA release such as ``13.2``."""
    major = int(release.partition(".")[0])
    version = ctypes.c_int(0)
    code = ctypes.CDLL(LIBRARY).cuDriverGetVersion(ctypes.byref(version))
    driver_major = version.value // 1000
    if code == _SUCCESS and driver_major < major:
        raise GpuUnavailableError(
            f"NVIDIA's driver supports CUDA {_dotted(version.value)}, but {library} is installed for CUDA {major}: "
            f"update the driver, or install the build for CUDA {driver_major}"
        )


def is_simulated() -> bool:
    """Return whether Numba uses its CUDA simulator."""
    return os.environ.get(SIMULATOR_VARIABLE, "0") not in {"", "0"}


@cache
def cuda_available() -> bool:
    """Return whether this machine has a usable GPU and driver."""
    try:
        return is_simulated() or bool(ask_driver())
    except GpuUnavailableError:
        return False


def requested_gpus() -> int:
    """Return the number of GPUs that the job requests for this process, at least 1."""
    text = os.environ.get(GPUS_VARIABLE) or "1"
    if text == ALL_VISIBLE:
        return max(count_visible_gpus(), 1)
    is_number = text.isascii() and text.isdigit() and len(text) < 10
    if not is_number:
        raise SettingsError(f"{GPUS_VARIABLE} is {text[:20]!r}; set it to a whole number or {ALL_VISIBLE}, or unset it")
    return int(text) or 1


def count_visible_gpus() -> int:
    """Return the number of GPUs that this process sees. PyTorch also counts those of AMD."""
    torch = sys.modules.get("torch")
    return len(visible_gpus()) if torch is None else int(torch.cuda.device_count())


def _dotted(version: int) -> str:
    """Write a CUDA version such as 12080 as ``12.8``."""
    return f"{version // 1000}.{version % 1000 // 10}"


if __name__ == "__main__":
    try:
        sys.stdout.write(f"{ask_driver()}\n")
    except GpuUnavailableError as error:
        sys.exit(f"no GPU: {error}")
