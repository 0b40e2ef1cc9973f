"""Choose PyTorch's device, and observe where a training computes."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch.optim.optimizer import register_optimizer_step_pre_hook

from fedjob_client.errors import GpuUnavailableError, one_line
from fedjob_client.gpu import ask_driver, check_driver_for, cuda_available
from fedjob_protocol.config import Device

_log = logging.getLogger(__name__)


def check_torch_gpu() -> None:
    """Raise `GpuUnavailableError` unless PyTorch can compute on a GPU."""
    name = f"PyTorch {torch.__version__}"
    if not torch.cuda.is_available():
        ask_driver()  # only for the cause: builds for AMD work without NVIDIA's driver
        if torch.version.cuda:
            check_driver_for(name, torch.version.cuda)
        raise GpuUnavailableError(f"there is a GPU, but {name} finds none that it can use: install its CUDA build")
    try:
        torch.ones(2, device="cuda").sum().item()  # a card that the build has no code for is "available" too
    except Exception as error:
        raise GpuUnavailableError(
            f"{name} cannot compute on this GPU; check that its build supports the card: {one_line(error)}"
        ) from error


def choose_device(device: Device) -> tuple[Any, str | None]:
    """Return PyTorch's device, and the reason if ``Auto`` gives the CPU.

    Raises:
        GpuUnavailableError: A GPU is required and cannot be used.
    """
    if device is Device.CPU:
        return torch.device("cpu"), None
    try:
        check_torch_gpu()
    except GpuUnavailableError as error:
        if device is Device.GPU:
            raise GpuUnavailableError(f"device is GPU, but PyTorch finds none: {error}; or use Auto or CPU") from error
        _log.log(logging.WARNING if cuda_available() else logging.INFO, "device: Auto: computing on the CPU: %s", error)
        return torch.device("cpu"), str(error)
    return torch.device("cuda"), None


@contextmanager
def devices_of_steps(model: Any) -> Iterator[set[str]]:
    """Collect the types of the devices that hold parameters while optimizers step.

    The end of a training tells nothing: a loop may train on the GPU and then move the module back.
    """
    found: set[str] = set()
    seen: set[int] = set()

    def note(optimizer: Any, _args: Any, _kwargs: Any) -> None:
        if id(optimizer) not in seen:
            seen.add(id(optimizer))
            stepped = (item for group in optimizer.param_groups for item in group["params"])
            found.update(item.device.type for item in (*stepped, *model.parameters()))

    with register_optimizer_step_pre_hook(note):
        yield found


@contextmanager
def without_tf32() -> Iterator[None]:
    """Compute convolutions and matrix products with all bits of float32."""
    cudnn, matmul = torch.backends.cudnn, torch.backends.cuda.matmul
    # From 2.9 on, reading allow_tf32 fails once anyone has set fp32_precision.
    is_new = hasattr(cudnn, "conv")
    name, exact = ("fp32_precision", "ieee") if is_new else ("allow_tf32", False)
    before = [(owner, getattr(owner, name)) for owner in (cudnn.conv if is_new else cudnn, matmul)]
    try:
        for owner, _ in before:
            setattr(owner, name, exact)
        yield
    finally:
        for owner, value in before:
            setattr(owner, name, value)
