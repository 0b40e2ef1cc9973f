"""Choose PyTorch's device, and observe where a training computes.

A `TorchTrainer` calls `choose_device` with the manifest's ``device: GPU | Auto | CPU`` when it is created. If several
client processes share a machine, each has a number, its *slot*, which spreads them over the GPUs. `devices_of_steps`
lets the client report a user's loop that leaves its GPU idle.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final

import torch
from torch.optim.optimizer import register_optimizer_step_pre_hook

from fedjob_client._gpu import ask_driver, check_driver_for, cuda_available, gpu_slot, requested_gpus
from fedjob_client.errors import GpuUnavailableError, one_line
from fedjob_protocol._runtime.gpus import gpus_of_slot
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
        slot: Returns the index of this process among those that share the GPUs. Called only with several GPUs.

    Raises:
        GpuUnavailableError: A GPU is required and cannot be used.
    """
    if device is Device.CPU:
        return torch.device("cpu"), None
    chosen = torch.device("cuda")
    has_several_gpus = torch.cuda.is_available() and torch.cuda.device_count() > 1
    if has_several_gpus and (place := slot()) is not None:
        ordinals = gpus_of_slot(_gpu_names(), place, 1)
        chosen = torch.device("cuda", ordinals[0])
    try:
        check_torch_gpu(chosen)
    except GpuUnavailableError as error:
        if device is Device.GPU:
            raise GpuUnavailableError(f"device is GPU, but PyTorch finds none: {error}; or use Auto or CPU") from error
        _log.log(logging.WARNING if cuda_available() else logging.INFO, "device: Auto: computing on the CPU: %s", error)
        return torch.device("cpu"), str(error)
    if chosen.index is not None:
        _load_stored_tensors_to(chosen.index)
    return chosen, None


def rank_devices(first: Any) -> list[Any]:
    """Return the devices of a client that trains on several ``gpus``, where ``first`` is the trainer's own.

    There are fewer if the machine lacks some. On the CPU, that device is repeated for each requested GPU.
    """
    if first.type != "cuda" or requested_gpus() == 1:
        return [first] * requested_gpus()
    if (slot := gpu_slot()) is not None and first.index is not None:
        ordinals = gpus_of_slot(_gpu_names(), slot, requested_gpus())
    else:
        ordinals = [*range(min(requested_gpus(), torch.cuda.device_count()))]
    return [torch.device("cuda", ordinal) for ordinal in ordinals]


def _gpu_names() -> list[str]:
    return [torch.cuda.get_device_name(ordinal) for ordinal in range(torch.cuda.device_count())]


@cache
def _load_stored_tensors_to(ordinal: int) -> None:
    """Make ``torch.load`` put GPU tensors on this GPU. Before a restart, the client may have stored them on another."""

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
    before = [(owner, getattr(owner, name)) for owner in owners]
    try:
        for owner, _ in before:
            setattr(owner, name, exact)
        yield
    finally:
        for owner, value in before:
            setattr(owner, name, value)
