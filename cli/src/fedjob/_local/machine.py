"""The cores, the memory and the GPUs that this process may use."""

import ctypes
import json
import os
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from fedjob_protocol._runtime import gpu_driver
from fedjob_protocol._runtime.cgroups import memory_limits, usable_cores
from fedjob_protocol._runtime.gpus import like_the_first

DRIVER_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """Size of this machine, within the limits of its container."""

    cores: int
    memory_bytes: int
    """All memory, not only the free part, so that the same job gets the same processes each time."""
    gpu_bytes: tuple[int, ...] = ()
    """Memory of each of NVIDIA's GPUs over which clients are spread."""


def this_machine(root: Path = Path("/")) -> Machine:
    """Return the size of this machine, by CPU affinity and the cgroups (version 1 or 2) below ``root``."""
    cores = usable_cores(root)
    memory = min([_physical_bytes(), *memory_limits(root)])
    return Machine(cores=cores, memory_bytes=memory, gpu_bytes=_gpu_bytes() if gpu_driver.may_have_gpus() else ())


def _gpu_bytes() -> tuple[int, ...]:
    """Return the memory of each GPU that has the type of the first one.

    A child process asks the driver. If this process started the driver, a user's forks of it could not use a GPU.
    """
    with suppress(OSError, ValueError, subprocess.SubprocessError):
        command = [sys.executable, "-P", "-m", gpu_driver.__name__]
        process = subprocess.run(command, capture_output=True, check=True, timeout=DRIVER_SECONDS)  # noqa: S603 - our own program
        gpus = json.loads(process.stdout)
        names = [name for name, _ in gpus]
        sizes = [size for _, size in gpus]
        return tuple(sizes[ordinal] for ordinal in like_the_first(names))
    return ()


def _physical_bytes() -> int:
    if sys.platform == "win32":
        status = (ctypes.c_uint64 * 8)(64)  # MEMORYSTATUSEX, which starts with its own size
        ctypes.windll.kernel32.GlobalMemoryStatusEx(status)
        return int(status[1])  # the field ullTotalPhys
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
