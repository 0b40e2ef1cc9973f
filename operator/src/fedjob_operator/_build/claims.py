"""Build the PersistentVolumeClaims of a job, which the operator creates before the pods that mount them.

An aggregator's claim holds checkpoints and the round log. A client's claims come from its group's
``volumeClaimTemplates``, with one more if its state, such as personal layers, has to outlast its pod.
"""

from math import ceil

from fedjob_operator._api.spec import ClientState
from fedjob_operator._api.stateless import STATE_VOLUME, has_state_claims
from fedjob_operator._api.types import Document, WhenDeleted, as_object, entries, named
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import CLIENT_CONTAINER, claim_name, client_claim_name, owned
from fedjob_operator._core.state.clients import client_group
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol._runtime.quantities import amount


def claim_spec(size: str, storage_class: str | None) -> Document:
    """Return the spec of a claim for one pod."""
    spec: Document = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    if storage_class is not None:
        spec["storageClassName"] = storage_class
    return spec


def aggregator_claim(job: FederatedJob, index: int = 0, *, has_rounds: bool = False) -> Document | None:
    """Return the claim of an aggregator's volume; ``None`` if the job names an existing one.

    With ``retentionPolicy: Retain`` the job owns the claim until round 1 is opened, so that a model outlives the job
    and an empty volume does not.
    """
    storage = job.spec.aggregator.storage
    if storage.claim_name is not None:
        return None
    spec = claim_spec(_with_room_for_bundle(job, storage.size), storage.storage_class_name)
    return _claim(job, claim_name(job, index), spec, has_rounds=has_rounds)


def _with_room_for_bundle(job: FederatedJob, size: str) -> str:
    """Return the size with room for the bundle. Clouds round up to a whole GiB, so a small bundle adds nothing."""
    bundle_bytes = (job.status.code.bytes if job.status.code else None) or 0
    total_bytes = amount(size) or 0
    if bundle_bytes <= total_bytes / 50:
        return size
    return f"{ceil((total_bytes + bundle_bytes) / 2**30)}Gi"


def _claim(job: FederatedJob, name: str, spec: Document, *, has_rounds: bool) -> Document:
    claim = owned(job, "v1", "PersistentVolumeClaim", name, spec=spec)
    if job.spec.aggregator.storage.retention_policy.when_deleted is WhenDeleted.RETAIN and has_rounds:
        del claim["metadata"]["ownerReferences"]
    return claim


def client_claims(job: FederatedJob, index: int, node: int = 0, *, has_rounds: bool = False) -> dict[str, Document]:
    """Return the claims of a client's pod, by the name of the volume in templates. They are retained like the model.

    They are defined by the ``volumeClaimTemplates`` of its group, which may replace the one for the state folder.
    """
    group = client_group(job, index)
    claims = {}
    state_templates = [_state_template(job)] if has_state_claims(job.spec, group) else []
    templates = [*state_templates, *group.volume_claim_templates]
    for position, template in enumerate(templates, start=-len(state_templates)):  # the group's first has position 0
        metadata = as_object(template.get("metadata"))
        volume = str(metadata.get("name") or f"volume-{position}")
        extra = {key: as_object(metadata.get(key)) for key in ("labels", "annotations") if metadata.get(key)}
        name = client_claim_name(job, volume, index, node)
        claim = _claim(job, name, dict(as_object(template.get("spec"))), has_rounds=has_rounds)
        claims[volume] = merged({"metadata": extra}, claim)
    return claims


def _state_template(job: FederatedJob) -> Document:
    state = job.spec.client_state or ClientState()
    storage = job.spec.aggregator.storage
    size = state.size
    storage_class = state.storage_class_name or storage.storage_class_name
    if job.spec.client_state is None:  # a client's state grows with the model, as the aggregator's data do
        size = max(size, storage.size, key=lambda quantity: amount(quantity) or 0)
    return {"metadata": {"name": STATE_VOLUME}, "spec": claim_spec(size, storage_class)}


def with_state_volume(spec: Document, claim: str | None) -> Document:
    """Put a client's state folder on its claim, unless a template has chosen a lasting place for it.

    ``spec`` has its templates, since they may move the folder. Without a ``claim``, the client is told that its folder
    is temporary.
    """
    container = named(spec.get("containers"), CLIENT_CONTAINER)
    variables = {str(item.get("name")): item.get("value") for item in entries(container.get("env"))}
    folder = str(variables.get("FEDJOB_STATE_DIR") or "").rstrip("/")
    mounts = {str(item.get("mountPath")).rstrip("/"): item for item in entries(container.get("volumeMounts"))}
    enclosing_paths = [path for path in mounts if f"{folder}/".startswith(f"{path}/")]
    innermost_path = max(enclosing_paths, key=len, default="")
    enclosing_volume = named(spec.get("volumes"), as_object(mounts.get(innermost_path)).get("name"))
    if _outlives_pod(enclosing_volume):
        return spec
    volume = named(spec.get("volumes"), STATE_VOLUME)
    if not volume and claim:
        volume = {"name": STATE_VOLUME, "persistentVolumeClaim": {"claimName": claim}}
    # A mount needs an absolute path that is still free. The kubelet expands $(NAME) in a variable, but not there.
    can_mount = folder.startswith("/") and "$" not in folder and folder not in mounts
    if not _outlives_pod(volume) or not can_mount:
        variable = {"name": TEMPORARY_STATE_VARIABLE, "value": "1"}
        return merged(spec, {"containers": [{"name": CLIENT_CONTAINER, "env": [variable]}]})
    mounted = {"name": CLIENT_CONTAINER, "volumeMounts": [{"name": STATE_VOLUME, "mountPath": folder}]}
    return merged(spec, {"containers": [mounted], "volumes": [volume]})


def _outlives_pod(volume: Document) -> bool:
    """Return whether a volume has a source, other than the two that are deleted with their pod."""
    return any(source is not None for kind, source in volume.items() if kind not in ("name", "emptyDir", "ephemeral"))
