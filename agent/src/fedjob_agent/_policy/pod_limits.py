"""Refuse a job that asks for more than a site gives one job's training pods. The coordinator reads these refusals."""

import math
from fractions import Fraction
from typing import Final

from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client.errors import RefusedError
from fedjob_protocol._kubernetes.objects import as_object, entries
from fedjob_protocol._kubernetes.pods.needs import Needs
from fedjob_protocol._kubernetes.pods.resources import ON_DISK, is_above
from fedjob_protocol._runtime.quantities import amount, quantity_of

_REMEDY: Final = "or ask the site to allow more"


def check_limits(settings: PodSettings, gpus: int, needs: Needs | None, nodes: int = 1) -> None:
    """Raise `RefusedError` if a job's pods, each with these GPUs and needs, together exceed the site's limits."""
    if nodes > settings.max_nodes:
        problem = f"the job asks for {nodes}, and the site allows at most {settings.max_nodes}"
        raise RefusedError(f"nodes: {problem}; ask for fewer, {_REMEDY}")
    times = f" on each of {nodes} nodes" if nodes > 1 else ""
    most_gpus = _most_gpus(settings)
    if nodes * gpus > most_gpus:
        problem = f"the job asks for {gpus}{times}, and the site allows at most {most_gpus}"
        raise RefusedError(f"gpus: {problem}; ask for fewer, {_REMEDY}")
    for name, quantity in (needs or Needs()).requests().items():
        limit = settings.limits.get(name)
        if limit is not None and is_above(quantity, limit_share(name, limit, nodes)):
            problem = f"the job asks for {name} {quantity}{times}, and the site allows at most {limit}"
            raise RefusedError(f"resources: {problem}; ask for less, {_REMEDY}")
    if needs and needs.ephemeral_storage:
        _check_volumes(settings, needs.ephemeral_storage)


def limit_share(name: str, limit: object, nodes: int) -> object:
    """Return one pod's part of the site's limit on a resource, rounded down to whole bytes or thousandths of a core."""
    whole = amount(limit)
    if whole is None or nodes == 1:
        return limit
    unit = Fraction(1, 1000) if name == "cpu" else Fraction(1)
    return quantity_of(math.floor(whole / nodes / unit) * unit)


def _most_gpus(settings: PodSettings) -> int:
    for_one_job = amount(settings.limits.get(settings.gpu_supply.resource_name))
    return settings.max_gpus if for_one_job is None else min(settings.max_gpus, int(for_one_job))


def _check_volumes(settings: PodSettings, size: str) -> None:
    """Refuse more disk space than a scratch volume has, which a site may have replaced by a smaller one."""
    for volume in entries(as_object(settings.template.get("spec")).get("volumes")):
        limit = as_object(volume.get("emptyDir")).get("sizeLimit")
        if volume.get("name") in ON_DISK and is_above(size, limit):
            problem = f"the job asks for ephemeral-storage {size}, and the site allows at most {limit}"
            raise RefusedError(f"resources: {problem}; ask for less, {_REMEDY}")
