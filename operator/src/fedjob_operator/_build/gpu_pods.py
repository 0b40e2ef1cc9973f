"""Give a client's pod its GPUs, their image, and the room that they and the field ``resources`` need.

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
from fedjob_operator._api.types import Document, as_object, entries, named
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.limit_ranges import ceiling
from fedjob_operator._build.names import CLIENT_CONTAINER
from fedjob_protocol._kubernetes.pods.gpus import device_in_pod, gpu_limits, gpus_of, with_gpus
from fedjob_protocol._kubernetes.pods.resources import is_above, with_room
from fedjob_protocol.config import Device


def gpus_in(section: ClientGroup | Evaluation) -> int:
    """Return the GPUs of the client in each pod of a group or the evaluator. Those of a claim count as 1."""
    needs_gpu = isinstance(section, ClientGroup) and section.device is Device.GPU
    of_template = gpus_of({"spec": {"containers": [client_container(section.template)]}})  # sidecars do not count
    return section.gpus or of_template or int(needs_gpu and claims_devices(section.template))


def client_container(pod: object) -> Document:
    """Return the container of the client in a pod or template; an empty one if there is none."""
    return named(as_object(as_object(pod).get("spec")).get("containers"), CLIENT_CONTAINER)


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


def with_needs(spec: Document, section: ClientGroup | Evaluation, device: Device, settings: JobSettings) -> Document:
    """Return the generated spec of a client's pod with the GPUs and the room that its section of the job asks for.

    Raises:
        ValueError: The section's template sets other GPUs than its field ``gpus``.
    """
    supply = settings.gpu
    own = {} if supply.claim_template else {supply.resource_name: str(section.gpus)}
    for name, value in gpu_limits(section.template).items():
        if section.gpus and own.get(name) != value:
            raise ValueError(f"it sets {name}: {value}, but gpus is {section.gpus}; remove one of them")
    if section.gpus and supply.claim_template and claims_devices(section.template):
        raise ValueError(
            "it has resources.claims, which would replace those that this cluster makes for gpus; remove one"
        )
    per_gpu = {} if device is Device.CPU else supply.resources
    spec = with_room(spec, section.resources, gpus_in(section), per_gpu, partial(_ceiling, settings))
    return with_gpus(spec, section.gpus, supply)


def check_needs(pod: Document, section: ClientGroup | Evaluation) -> None:
    """Raise `ValueError` if the templates in a pod leave its client less than the field ``resources`` states."""
    if section.resources is None:
        return
    requested: Document = {}
    for owner in (pod["spec"], client_container(pod)):
        resources = as_object(owner.get("resources"))
        requested |= as_object(resources.get("limits")) | as_object(resources.get("requests"))
    for name, quantity in section.resources.requests().items():
        left = requested.get(name, 0)
        if is_above(quantity, left):
            raise ValueError(f"a template sets {name} to {left}, but resources asks for {quantity}; remove one of them")


def _ceiling(settings: JobSettings, kind: str, name: str, limit: object) -> Fraction | None:
    return ceiling(name, settings.limit_ranges, limit, uses_default=kind == "requests")
