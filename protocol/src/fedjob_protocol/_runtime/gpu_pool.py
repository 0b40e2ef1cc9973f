"""Divide a machine's GPUs among the client processes that a program starts.

Each process sees only its own GPUs, through ``CUDA_VISIBLE_DEVICES``, and CUDA numbers them from 0. So every library
computes on the right ones, as in a pod. The variable has to be set when the process starts, since CUDA reads it once.
"""

import asyncio
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence

from fedjob_protocol._runtime.gpu_driver import VISIBLE_VARIABLE, gpus_to_divide
from fedjob_protocol._runtime.gpus import SLOT_VARIABLE, gpus_variable


def showing_only(gpus: Sequence[str]) -> dict[str, str]:
    """Return the environment of a process with some GPUs. If none is known, the process sees what its parent sees."""
    visible = {VISIBLE_VARIABLE: ",".join(gpus)} if gpus else {}
    return {SLOT_VARIABLE: "0", **visible}


def gpus_needed(gpus: int, torchrun_processes: int | None, nodes: int | None) -> int:
    """Return the number of GPUs that a client gets for all its nodes, on a machine that has enough."""
    return max(gpus, torchrun_processes or 1) * (nodes or 1)


def trial_variables(
    environment: Mapping[str, str], gpus: int, torchrun_processes: int | None, nodes: int | None = None
) -> dict[str, str]:
    """Return the environment that gives a client on trial as many GPUs as it has in a run."""
    first = gpus_to_divide(environment)[: gpus_needed(gpus, torchrun_processes, nodes)]
    return showing_only(first) | gpus_variable(gpus)


class GpuPool:
    """The GPUs that an environment shows, and the processes that hold them. Several may share one."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._gpus: list[str] | None = None
        self._asking = asyncio.Lock()
        self._held: dict[Hashable, list[str]] = {}

    async def all(self) -> list[str]:
        """Return the GPUs as ``CUDA_VISIBLE_DEVICES`` names them. The first call asks the driver."""
        async with self._asking:
            if self._gpus is None:
                self._gpus = await asyncio.to_thread(gpus_to_divide, self._environment)
        return self._gpus

    async def take(self, holder: Hashable, count: int) -> list[str]:
        """Return the ``count`` GPUs with the fewest holders, or all if there are not so many."""
        gpus = await self.all()
        self.release(holder)
        holders = Counter(gpu for held in self._held.values() for gpu in held)
        self._held[holder] = sorted(gpus, key=holders.__getitem__)[:count]
        return self._held[holder]

    def release(self, holder: Hashable) -> None:
        """Free the GPUs of a process that has ended."""
        self._held.pop(holder, None)
