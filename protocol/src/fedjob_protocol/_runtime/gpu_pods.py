"""The rules for a pod with GPUs, whether the operator starts it or a site."""

from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import Any, Final, TypeAlias

from fedjob_protocol._runtime.quantities import amount, quantity_of
from fedjob_protocol.config import Device

GPU_RESOURCE: Final = "nvidia.com/gpu"
"""The extended resource that ``gpus`` is short for."""
RESOURCES_PER_GPU: Final = {"requests": {"cpu": "2", "memory": "8Gi"}}
SHARED_GIB_PER_GPU: Final = 16
"""Limit of /dev/shm, through which the workers of a data loader pass their batches."""
GPU_SCRATCH_SIZE: Final = "200Gi"
"""Limit of /tmp and of HOME, which takes downloaded models. These limits reserve nothing."""

Ceiling: TypeAlias = Callable[[str, str, object], Fraction | None]
"""A function that returns a resource's maximum, given ``limits`` or ``requests``, its name, and any own limit."""


def device_in_pod(device: Device, gpus: int) -> Device:
    """Return the device of a pod that holds so many GPUs. It has to use them, unless its group says ``CPU``."""
    return Device.GPU if gpus and device is Device.AUTO else device


def resources_for(
    gpus: int, per_gpu: Mapping[str, Any], usual: Mapping[str, Any], ceiling: Ceiling = lambda _, __, own: amount(own)
) -> dict[str, Any]:
    """Raise the usual resources of a container to those of its GPUs, as far as its limits allow."""
    resources = dict(usual)
    for kind in ("limits", "requests"):  # the limits bound the requests
        values = dict(usual.get(kind) or {})
        for name, each in (per_gpu.get(kind) or {}).items():
            limit = (resources.get("limits") or {}).get(name) if kind == "requests" else None
            most = ceiling(kind, name, limit)
            wanted = max((amount(each) or Fraction(0)) * gpus, amount(values.get(name)) or Fraction(0))
            values[name] = quantity_of(wanted if most is None else min(wanted, most))
        if values:
            resources[kind] = values
    return resources
