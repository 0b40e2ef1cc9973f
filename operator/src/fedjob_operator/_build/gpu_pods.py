"""Give a pod with GPUs the image, the requests and the scratch space that they need.

This applies to jobs that were accepted with the chart's ``jobs.gpu.enabled``; their status has ``images.clientGpu``.
Templates are merged over these defaults.
"""

from collections.abc import Mapping
from fractions import Fraction
from typing import Any, Final

from fedjob_operator._api.code import group_code
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import ClientGroup, Evaluation
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.limit_ranges import amount, ceiling, quantity_of
from fedjob_operator._core.state.gpus import gpus_of
from fedjob_protocol.config import Device

SHARED_GIB_PER_GPU: Final = 16
"""Limit of /dev/shm, through which the workers of a data loader pass their batches."""
GPU_SCRATCH_SIZE: Final = "200Gi"
"""Limit of /tmp and of HOME, which takes downloaded models. These limits reserve nothing."""


def gpus_in(section: ClientGroup | Evaluation) -> int:
    """Return the GPUs of each pod of a group or the evaluator. Those of a claim are not known here, and count as 1."""
    needs_gpu = isinstance(section, ClientGroup) and section.device is Device.GPU
    return section.gpus or gpus_of(section.template) or int(needs_gpu and claims_devices(section.template))


def claims_devices(template: Mapping[str, Any] | None) -> bool:
    """Return whether a template gives a container devices through dynamic resource allocation."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(as_object(container.get("resources")).get("claims") for container in containers)


def has_gpus(job: FederatedJob) -> bool:
    """Return whether any pod of a job has GPUs. Those of a federation's sites are in other clusters."""
    groups = (group for group in job.spec.client_groups if group.external is None)
    return any(map(gpus_in, groups)) or gpus_in(job.spec.evaluation) > 0


def gpu_image(job: FederatedJob, group: ClientGroup, gpus: int) -> str | None:
    """Return the default image of a pod with so many GPUs and a group's trainer; ``None`` if it needs no other."""
    code = group_code(job.spec, group)
    if group.trainer and (code is None or code.fallback):  # the trainer may be in the chart's image
        return None
    shares_lock = code is not None and code.requirements is not None and has_gpus(job)  # which fits one image
    return job.status.images.client_gpu if job.status.images and (gpus or shares_lock) else None


def with_room_for_gpus(spec: Document, job: FederatedJob, gpus: int, settings: JobSettings) -> Document:
    """Return the spec of a client's pod with the requests and the volumes for so many GPUs."""
    if not gpus or job.status.images is None or job.status.images.client_gpu is None:
        return spec
    sizes = {"shm": f"{SHARED_GIB_PER_GPU * gpus}Gi", "tmp": GPU_SCRATCH_SIZE, "home": GPU_SCRATCH_SIZE}
    volumes = [_resized(volume, sizes) for volume in spec["volumes"]]
    (container,) = spec["containers"]
    resources = _resources(container["resources"], gpus, settings)
    return {**spec, "volumes": volumes, "containers": [{**container, "resources": resources}]}


def _resized(volume: Document, sizes: Mapping[str, str]) -> Document:
    if volume["name"] not in sizes or "emptyDir" not in volume:
        return volume
    return {**volume, "emptyDir": {**volume["emptyDir"], "sizeLimit": sizes[volume["name"]]}}


def _resources(usual: Mapping[str, Any], gpus: int, settings: JobSettings) -> Document:
    """Raise the usual resources to those of the GPUs, as far as limits and the namespace's LimitRanges allow."""
    per_gpu = settings.gpu.resources if settings.gpu else {}
    resources = dict(usual)
    for kind in ("limits", "requests"):  # the limits bound the requests
        values = dict(as_object(usual.get(kind)))
        for name, each in as_object(per_gpu.get(kind)).items():
            limit = as_object(resources.get("limits")).get(name) if kind == "requests" else None
            most = ceiling(name, settings.limit_ranges, limit, uses_default=kind == "requests")
            wanted = max((amount(each) or Fraction(0)) * gpus, amount(values.get(name)) or Fraction(0))
            values[name] = quantity_of(wanted if most is None else min(wanted, most))
        if values:
            resources[kind] = values
    return resources
