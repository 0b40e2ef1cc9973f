"""The cores, the memory and the GPUs that this process may use."""

import ctypes
import os
import sys
from dataclasses import dataclass
from pathlib import Path

from fedjob_protocol._runtime.cgroups import memory_limits, usable_cores
from fedjob_protocol._runtime.gpu_driver import gpus_of_first_type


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
    return Machine(cores=cores, memory_bytes=memory, gpu_bytes=tuple(gpus_of_first_type(os.environ).values()))


def _physical_bytes() -> int:
    if sys.platform == "win32":
        status = (ctypes.c_uint64 * 8)(64)  # MEMORYSTATUSEX, which starts with its own size
        ctypes.windll.kernel32.GlobalMemoryStatusEx(status)
        return int(status[1])  # the field ullTotalPhys
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
