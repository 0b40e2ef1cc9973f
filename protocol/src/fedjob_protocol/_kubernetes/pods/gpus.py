"""Give a pod its GPUs, as an extended resource or by dynamic resource allocation, and count those of any pod."""

import re
from collections import Counter
from collections.abc import Mapping
from typing import Final

from pydantic import Field, field_validator

from fedjob_protocol._kubernetes.objects import Document, as_object, entries, text
from fedjob_protocol.config import Device
from fedjob_protocol.wire import FreeForm, Message

GPU_RESOURCE: Final = "nvidia.com/gpu"
RESOURCES_PER_GPU: Final = {"requests": {"cpu": "2", "memory": "8Gi"}}
VISIBLE_GPUS: Final = "NVIDIA_VISIBLE_DEVICES"
NO_GPUS: Final = {VISIBLE_GPUS: "void"}
"""If NVIDIA's runtime is a node's default, a container without this variable sees all GPUs of the node."""
_VENDOR: Final = "nvidia.com"
"""All its extended resources belong to GPUs: ``gpu``, ``gpu.shared``, ``mig-1g.5gb``."""
_SHARE_OF_DEVICE: Final = re.compile(r"mem|core|priority|tiles")
"""Part of the names of resources that measure a share of a device, such as ``nvidia.com/gpumem``."""
_RESOURCE_NAME: Final = re.compile(r"[\w.-]+/[\w.-]*\w")
_CLAIM_PREFIX: Final = "fedjob-gpu-"


class GpuSupply(Message):
    """A cluster's settings for providing GPUs to a pod."""

    resource_name: str = GPU_RESOURCE
    """The extended resource of one GPU, such as ``nvidia.com/mig-1g.5gb`` or ``amd.com/gpu``."""
    claim_template: str | None = None
    """In its place: a ResourceClaimTemplate for one GPU, in the pod's namespace."""
    resources: FreeForm = Field(default=RESOURCES_PER_GPU)
    """``requests`` and ``limits`` for each GPU."""

    @field_validator("resource_name")
    @classmethod
    def _check_name(cls, name: str) -> str:
        if not is_gpu(name):
            raise ValueError(f"{name} is no resource of GPUs; use one such as nvidia.com/mig-1g.5gb or amd.com/gpu")
        return name


def with_gpus(spec: Document, count: int, supply: GpuSupply) -> Document:
    """Return the spec of a pod whose only container has so many GPUs."""
    if not count:
        return spec
    (container,) = spec["containers"]
    resources = dict(container.get("resources", {}))
    if supply.claim_template:
        names = [f"{_CLAIM_PREFIX}{number}" for number in range(count)]
        claims = [{"name": name, "resourceClaimTemplateName": supply.claim_template} for name in names]
        spec = {**spec, "resourceClaims": claims}
        resources["claims"] = [{"name": name} for name in names]
    else:
        for kind in ("limits", "requests"):  # a request of an extended resource has to equal its limit
            resources[kind] = {**resources.get(kind, {}), supply.resource_name: str(count)}
    return {**spec, "containers": [{**container, "resources": resources}]}


def device_in_pod(device: Device, gpus: int) -> Device:
    """Return the device of a pod that holds so many GPUs. It has to use them, unless its group says ``CPU``."""
    return Device.GPU if gpus and device is Device.AUTO else device


def claimed_gpus(pod: object) -> int:
    """Return the number of GPUs that `with_gpus` has claimed for a pod. Other claims may be of any device."""
    claims = entries(as_object(as_object(pod).get("spec")).get("resourceClaims"))
    return sum(text(claim.get("name")).startswith(_CLAIM_PREFIX) for claim in claims)


def is_gpu(resource: str) -> bool:
    """Return whether an extended resource, such as ``amd.com/gpu``, counts GPUs or slices, not memory or cores."""
    _, _, name = resource.partition("/")
    return _belongs_to_gpu(resource) and not _SHARE_OF_DEVICE.search(name)


def _belongs_to_gpu(resource: str) -> bool:
    domain, _, name = resource.partition("/")
    if not name:
        return False
    words = re.split(r"[.-]", domain) + re.split(r"[.-]", name)
    return domain == _VENDOR or "gpu" in words


def names_gpu(message: str) -> bool:
    """Return whether a message of a scheduler or a kubelet names a GPU."""
    return any(_belongs_to_gpu(resource) for resource in _RESOURCE_NAME.findall(message))


def gpus_of(pod: object) -> int:
    """Return the number of GPUs of a pod or PodTemplateSpec; malformed parts count as none.

    For each resource, that is the most that its containers need at one time. Init containers run one after the other,
    and only sidecars among them keep running.
    """
    spec = as_object(as_object(pod).get("spec"))
    running = Counter[str]()
    peak = Counter[str]()
    for container in entries(spec.get("initContainers")):
        peak |= running + _limits(container)  # the union of Counters takes the maximum
        is_sidecar = container.get("restartPolicy") == "Always"
        if is_sidecar:
            running += _limits(container)
    for container in entries(spec.get("containers")):
        running += _limits(container)
    return (running | peak).total() + claimed_gpus(pod)


def _limits(container: Document) -> Counter[str]:
    return Counter({name: _count(value) for name, value in _gpus(container, "limits")})


def gpu_limits(pod: object) -> Mapping[str, str]:
    """Return the GPUs among the limits and requests of a pod's containers, by resource name."""
    containers = entries(as_object(as_object(pod).get("spec")).get("containers"))
    return dict(gpu for kind in ("limits", "requests") for container in containers for gpu in _gpus(container, kind))


def _gpus(container: Document, kind: str) -> list[tuple[str, str]]:
    values = as_object(as_object(container.get("resources")).get(kind))
    return [(name, str(value)) for name, value in values.items() if is_gpu(name)]


def _count(text: str) -> int:
    is_plain_number = text.isascii() and text.isdigit() and len(text) < 10
    return int(text) if is_plain_number else 0
