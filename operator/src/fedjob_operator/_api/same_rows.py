"""Find the clients that would train on the same rows, which the job would then count several times.

A group's *source* is all that decides which rows its clients find. Clients with one source must divide it with one
partition. Members have their data at their own sites, and each client generates its own synthetic data.
"""

import json
from collections.abc import Iterator
from posixpath import normpath
from typing import Final

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import group_capacity
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._registry.builtin import DATA_SETS, DATA_SETS_WITH_PATH
from fedjob_protocol._storage.object_urls import is_object_url
from fedjob_protocol.config import DataSpec

_SHARED_VOLUMES: Final = frozenset({"persistentVolumeClaim", "configMap", "secret", "nfs", "image"})
"""The kinds of volumes that show the same files to every pod."""
_PARTITION: Final = "{scheme: IID}"


def same_rows_problems(spec: FederatedJobSpec, *, has_pods: bool) -> Iterator[Problem]:
    """Yield the problems of groups with built-in models. A user's trainer learns of its own when it loads the data."""
    groups = (group for group in spec.client_groups if group.trainer is None)
    yield from dict.fromkeys(filter(None, (same_rows(spec, group, has_pods=has_pods) for group in groups)))


def same_rows(spec: FederatedJobSpec, group: ClientGroup, *, has_pods: bool) -> Problem | None:
    """Return a problem if a group's clients would not have their rows of a built-in data set to themselves.

    Args:
        spec: The job.
        group: One of its groups.
        has_pods: Whether templates and images apply, as they do on a cluster.
    """
    data = effective_data(spec.data, group.data)
    if not _reads_stored_rows(group, data):
        return None
    source = _source(spec, group, has_pods=has_pods)
    readers = [
        other
        for other in spec.client_groups
        if other.external is None and group_capacity(other) and _source(spec, other, has_pods=has_pods) == source
    ]
    clients = sum(map(group_capacity, readers))
    if has_pods and _has_files_by_pod(group, data):
        clients = min(clients, group.clients_per_pod or 1)
    divisions = {_division(spec, reader) for reader in readers}
    if clients < 2 or (data.partition and len(divisions) == 1):
        return None
    names = ", ".join(reader.name for reader in readers)
    has_own_source = group.data is not None and (group.data.name or group.data.path or group.data.claim_name)
    what = data.path or data.claim_name or data.name
    problem = f"{clients} clients ({names}) would read the same rows of {what}, and count them several times"
    if not has_own_source and not data.partition:
        remedy = f"set it to {_PARTITION} to divide the rows, or give each client its own data"
        return Problem("spec.data.partition", f"missing; {problem}; {remedy}")
    field = f"spec.clientGroups[{spec.client_groups.index(group)}].data"
    if len(readers) == 1:
        remedy = f"set name: {data.name} and partition: {_PARTITION} here to divide the rows, or use one client"
        return Problem(field, f"{problem}; {remedy}")
    remedy = "give each group its own data, or name these data and their partition only in spec.data"
    return Problem(field, f"{problem}; {remedy}")


def _reads_stored_rows(group: ClientGroup, data: DataSpec) -> bool:
    if group.external or data.name not in DATA_SETS or data.name.startswith("synthetic-"):
        return False
    return data.name not in DATA_SETS_WITH_PATH or bool(data.path or data.claim_name)


def _source(spec: FederatedJobSpec, group: ClientGroup, *, has_pods: bool) -> list[object]:
    data = effective_data(spec.data, group.data)
    source: list[object] = [data.name, data.claim_name, normpath(data.path or "."), data.parameters.get("sheet")]
    if not has_pods or not _is_in_pod(data):
        return source
    if _has_files_by_pod(group, data):
        return [group.name]
    containers = entries(_pod(group).get("containers"))
    settings = [container.get(key) for container in containers for key in ("volumeMounts", "env", "envFrom", "image")]
    image = None if data.claim_name else group.image
    return [*source, image, _pod(group).get("volumes"), *filter(None, settings)]


def _division(spec: FederatedJobSpec, group: ClientGroup) -> tuple[object, ...]:
    """Return a value that is equal for groups whose parts do not overlap."""
    data = effective_data(spec.data, group.data)
    divides_alone = group.data is not None and group.data.name is not None
    return data.partition, data.max_train_samples, group.name if divides_alone else None


def _is_in_pod(data: DataSpec) -> bool:
    """Return whether a pod's template or image can decide which files are at the data's path."""
    return not is_object_url(data.path) if data.path else data.claim_name is not None


def _has_files_by_pod(group: ClientGroup, data: DataSpec) -> bool:
    """Return whether each pod of a group may find other files at the path of its data."""
    if not _is_in_pod(data):
        return False
    template = json.dumps(group.template)
    if "FEDJOB_CLIENT_" in template or "subPathExpr" in template:
        return True
    if data.claim_name:
        return False
    pod = _pod(group)
    has_files = bool(group.volume_claim_templates or pod.get("volumes") or pod.get("initContainers"))
    return has_files and not _is_on_shared_volume(pod, data.path or "")


def _is_on_shared_volume(pod: Document, path: str) -> bool:
    mounts = [mount for container in entries(pod.get("containers")) for mount in entries(container.get("volumeMounts"))]
    folders = ((mount.get("name"), normpath(str(mount.get("mountPath"))).rstrip("/")) for mount in mounts)
    above = [name for name, folder in folders if f"{normpath(path)}/".startswith(f"{folder}/")]
    shared = [volume.get("name") for volume in entries(pod.get("volumes")) if _SHARED_VOLUMES.intersection(volume)]
    return bool(above) and all(name in shared for name in above)


def _pod(group: ClientGroup) -> Document:
    return as_object(as_object(group.template).get("spec"))
