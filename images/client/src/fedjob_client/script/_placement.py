"""Choose the device of a script's process, and connect the ranks of ``torchrunProcesses``."""

import gc
import os
from functools import cache
from typing import Any

import torch

from fedjob_client.errors import GpuUnavailableError
from fedjob_client.torch._device import choose_device
from fedjob_protocol.config import Device


@cache
def _choice(wanted: Device) -> tuple[Any, str | None]:
    rank = os.environ.get("LOCAL_RANK")
    return choose_device(wanted, lambda: None if rank is None else int(rank))


def gpu_problem(wanted: Device) -> str | None:
    """Return why this process cannot use a GPU, if that is known. It tries none that the script has left alone."""
    has_asked = _choice.cache_info().currsize > 0
    if wanted is not Device.AUTO or (torch.cuda.is_available() and not has_asked):
        return None
    _, problem = _choice(wanted)
    return problem


@cache
def own_device(wanted: Device) -> Any:
    """Return this process's device, and let ``"cuda"`` mean it; raise `GpuUnavailableError`."""
    rank = os.environ.get("LOCAL_RANK")
    device, _ = _choice(wanted)
    if device.type != "cuda":
        return device
    if rank is not None:  # scripts and frameworks take this number for their GPU's
        count = torch.cuda.device_count()
        if int(rank) >= count:
            raise GpuUnavailableError(f"process {rank} finds only {count} GPUs; lower torchrunProcesses, or raise gpus")
        device = torch.device("cuda", int(rank))
    if device.index is not None:
        torch.cuda.set_device(device)
    return device


def fix_order_of_sums() -> None:
    """Make DistributedDataParallel add the ranks' gradients in the same order after a restart.

    It rearranges its buckets after a process's first step, and a value's place in a bucket decides the order of its
    sum. That changes the last bits from three ranks on. A script's own communication hook is left as it is.
    """
    for item in gc.get_objects():  # a framework does not hand over its wrapper
        is_wrapper = issubclass(type(item), torch.nn.parallel.DistributedDataParallel)
        if is_wrapper and not getattr(item, "_comm_hooks", None):
            item.register_comm_hook(item.process_group, _mean_by_tensor)


def _mean_by_tensor(group, bucket):  # type: ignore[no-untyped-def]  # noqa: ANN001, ANN202 - PyTorch checks them
    values = bucket.buffer().div_(group.size())
    for gradient in [values] if values.is_sparse else bucket.gradients():
        torch.distributed.all_reduce(gradient, group=group)
    result: Any = torch.futures.Future()
    result.set_result(values)
    return result
