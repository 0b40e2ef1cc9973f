"""Give a pod with GPUs the image, the requests and the scratch space that they need.

Templates are merged over these defaults. GPUs are *fake* if their group has ``device: CPU``; such a pod holds them, but
has the requests of one without.
"""

from collections.abc import Mapping
from fractions import Fraction
from functools import partial
from typing import Any

from fedjob_operator._api.code import group_code
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import ClientGroup, Evaluation
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.limit_ranges import ceiling
from fedjob_operator._build.names import CLIENT_CONTAINER
from fedjob_operator._core.state.gpus import gpus_of
from fedjob_protocol._runtime.gpu_pods import GPU_SCRATCH_SIZE, SHARED_GIB_PER_GPU, device_in_pod, resources_for
from fedjob_protocol.config import Device


def gpus_in(section: ClientGroup | Evaluation) -> int:
    """Return the GPUs of the client in each pod of a group or the evaluator. Those of a claim count as 1."""
    needs_gpu = isinstance(section, ClientGroup) and section.device is Device.GPU
    of_template = gpus_of({"spec": {"containers": [client_container(section.template)]}})  # sidecars do not count
    return section.gpus or of_template or int(needs_gpu and claims_devices(section.template))


def client_container(pod: object) -> Document:
    """Return the container of the client in a pod or template; an empty one if there is none."""
    containers = entries(as_object(as_object(pod).get("spec")).get("containers"))
    return next((container for container in containers if container.get("name") == CLIENT_CONTAINER), {})


def claims_devices(template: Mapping[str, Any] | None) -> bool:
    """Return whether a template gives a container devices through dynamic resource allocation."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(as_object(container.get("resources")).get("claims") for container in containers)


def gpu_devices(job: FederatedJob) -> set[Device]:
    """Return the devices of a job's pods with GPUs. Those of a federation's sites are in other clusters."""
    groups = job.spec.client_groups
    sections = [(group, group) for group in groups if group.external is None] + [(groups[0], job.spec.evaluation)]
    return {device_in_pod(group.device, 1) for group, section in sections if gpus_in(section)}


def gpu_image(job: FederatedJob, group: ClientGroup, gpus: int) -> str | None:
    """Return the default image of a pod with so many GPUs and a group's trainer; ``None`` if it needs no other."""
    code = group_code(job.spec, group)
    if group.trainer and (code is None or code.fallback):  # the trainer may be in the chart's image
        return None
    shares_lock = code is not None and code.requirements is not None and Device.GPU in gpu_devices(job)
    needs_image = (gpus and group.device is not Device.CPU) or shares_lock  # a lock fits one image
    return job.status.images.client_gpu if job.status.images and needs_image else None


def with_room_for_gpus(spec: Document, group: ClientGroup, gpus: int, settings: JobSettings) -> Document:
    """Return the spec of a client's pod with the requests and the volumes for so many GPUs."""
    if not gpus:
        return spec
    sizes = {"shm": f"{SHARED_GIB_PER_GPU * gpus}Gi", "tmp": GPU_SCRATCH_SIZE, "home": GPU_SCRATCH_SIZE}
    volumes = [_resized(volume, sizes) for volume in spec["volumes"]]
    (container,) = spec["containers"]
    per_gpu = {} if group.device is Device.CPU else settings.gpu.resources
    resources = resources_for(gpus, per_gpu, container["resources"], partial(_ceiling, settings))
    return {**spec, "volumes": volumes, "containers": [{**container, "resources": resources}]}


def _resized(volume: Document, sizes: Mapping[str, str]) -> Document:
    if volume["name"] not in sizes or "emptyDir" not in volume:
        return volume
    return {**volume, "emptyDir": {**volume["emptyDir"], "sizeLimit": sizes[volume["name"]]}}


def _ceiling(settings: JobSettings, kind: str, name: str, limit: object) -> Fraction | None:
    return ceiling(name, settings.limit_ranges, limit, uses_default=kind == "requests")
