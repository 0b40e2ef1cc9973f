"""The data of a pod on a PersistentVolumeClaim: where ``data.claimName`` is mounted, and the paths that follow."""

from posixpath import normpath

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts
from fedjob_protocol.config import CLAIM_FOLDER, DataSpec


def data_of_programs(spec: FederatedJobSpec) -> dict[str, DataSpec]:
    """Return the data in effect for each group and for the evaluator, by the path of the field that can change them."""
    groups = enumerate(spec.client_groups)
    overrides = {f"spec.clientGroups[{position}].data": group.data for position, group in groups}
    overrides["spec.evaluation.data"] = spec.evaluation.data
    return {field: effective_data(spec.data, override) for field, override in overrides.items()}


def as_mounted(data: DataSpec) -> DataSpec:
    """Return data as their pod sees them: with paths in its file system, and without the name of a claim."""
    if data.claim_name is None:
        return data
    files = {name: data.parameters[name] for name in TEST_PATHS if isinstance(data.parameters.get(name), str)}
    parameters = {**data.parameters, **{name: _mounted_path(path) for name, path in files.items()}}
    return data.model_copy(update={"claim_name": None, "path": _mounted_path(data.path), "parameters": parameters})


def _mounted_path(path: str | None) -> str:
    if path and url_parts(path):
        return path
    return normpath(f"{CLAIM_FOLDER}/{path or ''}")
