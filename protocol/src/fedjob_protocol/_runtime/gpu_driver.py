"""Find the GPUs of this machine.

``python -m fedjob_protocol._runtime.gpu_driver`` prints them as JSON, for a process that must not start the
driver itself.
"""

import ctypes
import json
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

LIBRARY: Final = "nvcuda.dll" if sys.platform == "win32" else "libcuda.so.1"
DEVICE_FILES: Final = ("/dev/nvidiactl", "/dev/dxg", "/dev/kfd", "/dev/dri", "/dev/accel")
"""The device files of NVIDIA's driver, of WSL, of ROCm, and of other vendors."""
VISIBLE_VARIABLE: Final = "CUDA_VISIBLE_DEVICES"
"""A list of the indices or UUIDs of the GPUs that a process sees."""
DRIVER_SECONDS: Final = 60.0


def may_have_gpus() -> bool:
    """Return ``False`` if this machine or container surely has no GPU. It starts no driver."""
    return sys.platform != "linux" or any(Path(name).exists() for name in DEVICE_FILES)


def visible_gpus(load: Callable[[str], Any] = ctypes.CDLL) -> list[tuple[str, int]]:
    """Return name and bytes of memory of each GPU that NVIDIA's driver shows; none if the driver does not work."""
    try:
        driver = load(LIBRARY)
        count = ctypes.c_int(0)
        gpus = []
        # Each call returns an error code, which is 0 for success.
        if driver.cuInit(0) or driver.cuDeviceGetCount(ctypes.byref(count)):
            return []
        for ordinal in range(count.value):
            device = ctypes.c_int(0)
            name = ctypes.create_string_buffer(256)
            size = ctypes.c_size_t(0)
            if (
                driver.cuDeviceGet(ctypes.byref(device), ordinal)
                or driver.cuDeviceGetName(name, len(name), device)
                or driver.cuDeviceTotalMem_v2(ctypes.byref(size), device)
            ):
                return []
            gpus.append((name.value.decode(errors="replace"), size.value))
    except (OSError, AttributeError):
        return []
    return gpus


def gpus_of_first_type(environment: Mapping[str, str]) -> dict[str, int]:
    """Return the bytes of memory of NVIDIA's GPUs in an environment, by their entry for `VISIBLE_VARIABLE`.

    Those of another type than the first are left out, since they round differently. A child process asks the driver:
    if this process started the driver, its forks could not use a GPU.
    """
    listed = _listed(environment)
    if not (listed or may_have_gpus()):
        return {}
    command = [sys.executable, "-P", "-m", __name__]
    try:
        process = subprocess.run(command, env=environment, capture_output=True, check=True, timeout=DRIVER_SECONDS)  # noqa: S603 - our own program
        gpus = json.loads(process.stdout)
    except (OSError, ValueError, subprocess.SubprocessError):
        return {}
    entries = listed or map(str, range(len(gpus)))
    # The driver stops at an entry that it does not know.
    return {entry: size for entry, (kind, size) in zip(entries, gpus, strict=False) if kind == gpus[0][0]}


def gpus_to_divide(environment: Mapping[str, str]) -> list[str]:
    """Return the GPUs that clients may use. Without NVIDIA's driver, those that are listed, which ROCm obeys too."""
    return [*gpus_of_first_type(environment)] or _listed(environment)


def _listed(environment: Mapping[str, str]) -> list[str]:
    text = environment.get(VISIBLE_VARIABLE, "")
    return [entry.strip() for entry in text.split(",")] if text else []


if __name__ == "__main__":
    json.dump(visible_gpus(), sys.stdout)
