"""Stop a client that has to use a GPU, once it is known to compute on the CPU.

Some trainers show that only when they train, so the check runs at the start and after each training.
"""

from typing import Final

from fedjob_client._gpu import cuda_available
from fedjob_client._training.wrappers import inner_if_prepared
from fedjob_client.errors import GpuUnavailableError
from fedjob_client.trainer import Trainer
from fedjob_protocol._runtime.gpu_driver import may_have_gpus
from fedjob_protocol.config import Device

UNTOLD: Final = 'the trainer does not say that it uses a GPU; if it does, give it the attribute backend = "gpu"'
NO_DEVICE: Final = "there is no device of a GPU; in a pod, check the runtimeClassName and the node's device plugin"


def check_gpu_use(device: Device, trainer: Trainer) -> None:
    """Raise `GpuUnavailableError` if the device is ``GPU``, and the trainer is known to compute on the CPU."""
    if device is Device.GPU and (cause := cpu_cause(trainer)):
        raise GpuUnavailableError(f"it would compute on the CPU: {cause}")


def cpu_cause(trainer: Trainer) -> str | None:
    """Return why a trainer computes on the CPU; ``None`` if it may use a GPU, such as one that does not tell."""
    inner = inner_if_prepared(trainer)
    backend = getattr(inner, "backend", None)
    if backend == "gpu":
        return None
    if problem := getattr(inner, "device_problem", None):
        return str(problem)
    if not may_have_gpus() and not cuda_available():
        return NO_DEVICE
    return None if backend is None else UNTOLD
