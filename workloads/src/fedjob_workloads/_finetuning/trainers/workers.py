"""Decode images in the worker processes of PyTorch's loader, so that a GPU does not wait for one core.

The batches are the same with any number of workers: the order is drawn in the client's process, and preparing an image
draws no random number. So the number can follow from the cores and the memory that the client has.
"""

import ctypes
import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

from torch.utils.data import DataLoader
from typing_extensions import override

from fedjob_protocol._runtime.cgroups import memory_limits, usable_cores
from fedjob_protocol._runtime.forkserver import PR_SET_PDEATHSIG
from fedjob_protocol._runtime.full_volumes import SHARED_MEMORY
from fedjob_protocol._runtime.system import HAS_FORK_SERVER

WORKERS_PER_GPU: Final = 8
BATCHES_PER_WORKER: Final = 4
"""With fewer, starting a worker costs more than it saves."""
WORKER_BYTES: Final = 200 * 10**6
"""Assumed for the pages of the client's process that a worker copies."""
BYTES_PER_PIXEL: Final = 12
"""A decoded image, and the copies that a processor makes of it."""
WAITING_BATCHES: Final = 3
"""For each worker, two batches are prefetched, and one may be in use."""
LONGEST_TEMPORARY_FOLDER: Final = 70
"""A worker hands over its batches through a socket below that folder, and a socket's path has at most 107 bytes."""


def affordable_workers(*, gpus: int, batches: int, batch_pixels: int, batch_bytes: int) -> int:
    """Return the number of workers for an epoch. They get a quarter of the memory, and half of the free shared memory.

    Args:
        gpus: The client's GPUs, whose processes each need a core.
        batches: The length of the epoch.
        batch_pixels: The pixels of a batch's images as they are stored.
        batch_bytes: The size of a prepared batch.
    """
    can_start = HAS_FORK_SERVER and os.access(SHARED_MEMORY, os.W_OK)
    if not can_start or len(os.fsencode(tempfile.gettempdir())) > LONGEST_TEMPORARY_FOLDER:
        return 0
    memory = min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *memory_limits()])
    waiting_bytes = WAITING_BATCHES * batch_bytes
    limits = (
        WORKERS_PER_GPU * gpus,
        usable_cores() - gpus,
        batches // BATCHES_PER_WORKER,
        memory // 4 // (WORKER_BYTES + BYTES_PER_PIXEL * batch_pixels + waiting_bytes),
        shutil.disk_usage(SHARED_MEMORY).free // 2 // waiting_bytes,
    )
    return max(min(limits), 0)


class WorkerLoader(DataLoader[int]):  # type: ignore[misc,unused-ignore]
    """Gives the batches of a loader over positions, whose ``collate_fn`` reads the examples, from some workers.

    If a worker cannot deliver a batch, this process prepares it. So an unreadable image raises its own error, not
    PyTorch's copy with a traceback in the message, and full shared memory only costs time.
    """

    def __init__(self, plain: Any, count_workers: Callable[[], int]) -> None:
        super().__init__(plain.dataset, plain.batch_size, sampler=plain.sampler, collate_fn=plain.collate_fn)
        self._plain = plain
        self._count_workers = count_workers

    @override
    def __iter__(self) -> Iterator[Any]:  # type: ignore[override,unused-ignore]
        workers = self._count_workers()
        if not workers:
            yield from self._plain
            return
        parallel = DataLoader(
            self.dataset,
            batch_sampler=self._plain.batch_sampler,
            generator=self._plain.generator,
            collate_fn=self._in_worker,
            num_workers=workers,
            worker_init_fn=_end_with_client,
            multiprocessing_context="fork",  # the readers of examples cannot be pickled
        )
        for rows, batch in parallel:
            yield self.collate_fn(rows) if batch is None else batch

    def _in_worker(self, rows: list[int]) -> tuple[list[int], dict[str, Any] | None]:
        with suppress(Exception):
            # Left to the queue, a failure to share a tensor would lose the batch, and the client would wait for ever.
            return rows, {name: tensor.share_memory_() for name, tensor in self.collate_fn(rows).items()}
        return rows, None


def _end_with_client(_worker: int) -> None:
    """Have the kernel end this worker with its client, whose locks and port it would keep from the next one."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
