"""Find the GPUs of this machine.

``python -m fedjob_protocol._runtime.gpu_driver`` prints them as JSON, for a process that must not start the
driver itself.
"""

import ctypes
import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

LIBRARY: Final = "nvcuda.dll" if sys.platform == "win32" else "libcuda.so.1"
DEVICE_FILES: Final = ("/dev/nvidiactl", "/dev/dxg", "/dev/kfd", "/dev/dri", "/dev/accel")
"""The device files of NVIDIA's driver, of WSL, of ROCm, and of other vendors."""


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


if __name__ == "__main__":
    json.dump(visible_gpus(), sys.stdout)
