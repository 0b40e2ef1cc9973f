"""Choose PyTorch's device, and observe where a training computes.

A `TorchTrainer` calls `choose_device` with the manifest's ``device: GPU | Auto | CPU`` when it is created.
It sees only its client's GPUs. `devices_of_steps` and `gpus_with_memory` let the client report idle GPUs.
"""

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Any, Final

import torch
from torch.optim.optimizer import register_optimizer_step_pre_hook

from fedjob_client._gpu import ask_driver, check_driver_for, cuda_available, requested_gpus
from fedjob_client.errors import GpuUnavailableError, one_line
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE
from fedjob_protocol.config import Device

ELSEWHERE: Final = "other processes"
"""`devices_of_steps` reports this as a device if a step is part of a distributed training."""

_log = logging.getLogger(__name__)


def check_torch_gpu(device: Any = "cuda") -> None:
    """Raise `GpuUnavailableError` unless PyTorch can compute on a GPU."""
    name = f"PyTorch {torch.__version__}"
    if not torch.cuda.is_available():
        ask_driver()  # raises a more precise error; not called earlier, since builds for AMD need no NVIDIA driver
        if torch.version.cuda:
            check_driver_for(name, torch.version.cuda)
        raise GpuUnavailableError(f"there is a GPU, but {name} finds none that it can use: install its CUDA build")
    try:
        torch.ones(2, device=device).sum().item()  # a card that the build has no code for is "available" too
    except Exception as error:
        raise GpuUnavailableError(
            f"{name} cannot compute on this GPU; check that its build supports the card: {one_line(error)}"
        ) from error


def choose_device(device: Device, slot: Callable[[], int | None] = lambda: None) -> tuple[Any, str | None]:
    """Return PyTorch's device, and the reason if ``Auto`` gives the CPU.

    Args:
        device: The manifest's setting.
        slot: Returns the index of this process among those of its client. Called only with several GPUs.

    Raises:
        GpuUnavailableError: A GPU is required and cannot be used.
    """
    if device is Device.CPU:
        return torch.device("cpu"), None
    chosen = torch.device("cuda")
    count = torch.cuda.device_count() if torch.cuda.is_available() else 0
    if count > 1 and (place := slot()) is not None:
        chosen = torch.device("cuda", place % count)
    try:
        check_torch_gpu(chosen)
    except GpuUnavailableError as error:
        if device is Device.GPU:
            raise GpuUnavailableError(f"device is GPU, but PyTorch finds none: {error}") from error
        _log.log(logging.WARNING if cuda_available() else logging.INFO, "device: Auto: computing on the CPU: %s", error)
        return torch.device("cpu"), str(error)
    if count == 1 or chosen.index is not None:
        _load_stored_tensors_to(chosen.index or 0)
    return chosen, None


def rank_devices(first: Any) -> list[Any]:
    """Return the devices of a client that trains on several ``gpus``, where ``first`` is the trainer's own.

    There are fewer if the machine lacks some. On the CPU, that device is repeated for each requested GPU.
    """
    count = usable_gpus(first)
    if first.type != "cuda" or count == 1:
        return [first] * count
    return [torch.device("cuda", ordinal) for ordinal in range(count)]


def usable_gpus(device: Any) -> int:
    """Return how many of the requested GPUs a trainer could use; on the CPU, how many it would have."""
    if device.type == "cuda":
        return min(requested_gpus(), int(torch.cuda.device_count()))
    return 1 if os.environ.get(GPUS_VARIABLE) == ALL_VISIBLE else requested_gpus()


def gpus_with_memory() -> int:
    """Return the number of GPUs on which this process has ever had a tensor."""
    return sum(torch.cuda.max_memory_allocated(ordinal) > 0 for ordinal in range(torch.cuda.device_count()))


def is_on_one_device(model: Any) -> bool:
    """Return whether a module neither has its parameters on several devices nor copies itself to them."""
    has_copies = any(isinstance(layer, torch.nn.DataParallel) for layer in model.modules())
    return not has_copies and len({item.device for item in model.parameters()}) < 2


@cache
def _load_stored_tensors_to(ordinal: int) -> None:
    """Make ``torch.load`` put GPU tensors on this GPU. They may have been stored on one that it does not see."""

    def restore(storage: Any, location: str) -> Any:
        return storage.cuda(ordinal) if location.startswith("cuda") else None

    priority = 19  # PyTorch tries lower numbers first, and its own handler for CUDA has 20
    torch.serialization.register_package(priority, lambda _: None, restore)


@contextmanager
def devices_of_steps(model: Any) -> Iterator[set[str]]:
    """Collect the types of the devices that hold parameters while optimizers step.

    The end of a training tells nothing: a loop may train on the GPU and then move the module back.
    """
    device_types: set[str] = set()
    seen: set[int] = set()

    def note(optimizer: Any, _args: Any, _kwargs: Any) -> None:
        if id(optimizer) not in seen:
            seen.add(id(optimizer))
            stepped = (item for group in optimizer.param_groups for item in group["params"])
            device_types.update(item.device.type for item in (*stepped, *model.parameters()))
            if torch.distributed.is_available() and torch.distributed.is_initialized():
                device_types.add(ELSEWHERE)

    with register_optimizer_step_pre_hook(note):
        yield device_types


@contextmanager
def without_tf32() -> Iterator[None]:
    """Compute convolutions and matrix products with all bits of float32."""
    cudnn = torch.backends.cudnn
    matmul = torch.backends.cuda.matmul
    # From 2.9 on, reading allow_tf32 fails once anyone has set fp32_precision.
    exact: str | bool
    if hasattr(cudnn, "conv"):
        owners = (cudnn.conv, matmul)
        name = "fp32_precision"
        exact = "ieee"
    else:
        owners = (cudnn, matmul)
        name = "allow_tf32"
        exact = False
    with ExitStack() as undo:
        for owner in owners:
            undo.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, exact)
        yield
