"""Put a client's state folder on its claim, unless a template has chosen a lasting place for it.

The folder has what a client keeps between rounds, such as personal layers. The builder of pods calls this after it has
merged the templates, since they may move the folder.
"""

from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import CLIENT_CONTAINER
from fedjob_operator._core.state.client_state import STATE_VOLUME
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE


def with_state_volume(spec: Document, claim: str | None) -> Document:
    """Complete a pod's spec after its templates. Without a ``claim``, tell the client that its folder is temporary."""
    container = next(item for item in entries(spec.get("containers")) if item.get("name") == CLIENT_CONTAINER)
    variables = {str(item.get("name")): item.get("value") for item in entries(container.get("env"))}
    folder = str(variables.get("FEDJOB_STATE_DIR") or "").rstrip("/")
    mounts = {str(item.get("mountPath")).rstrip("/"): item for item in entries(container.get("volumeMounts"))}
    enclosing_paths = [path for path in mounts if f"{folder}/".startswith(f"{path}/")]
    innermost_path = max(enclosing_paths, key=len, default="")
    enclosing_volume = _volume_named(spec, as_object(mounts.get(innermost_path)).get("name"))
    if _outlives_pod(enclosing_volume):
        return spec
    volume = _volume_named(spec, STATE_VOLUME)
    if not volume and claim:
        volume = {"name": STATE_VOLUME, "persistentVolumeClaim": {"claimName": claim}}
    # A mount needs an absolute path that is still free. The kubelet expands $(NAME) in a variable, but not there.
    can_mount = folder.startswith("/") and "$" not in folder and folder not in mounts
    if not _outlives_pod(volume) or not can_mount:
        variable = {"name": TEMPORARY_STATE_VARIABLE, "value": "1"}
        return merged(spec, {"containers": [{"name": CLIENT_CONTAINER, "env": [variable]}]})
    mounted = {"name": CLIENT_CONTAINER, "volumeMounts": [{"name": STATE_VOLUME, "mountPath": folder}]}
    return merged(spec, {"containers": [mounted], "volumes": [volume]})


def _volume_named(spec: Document, name: object) -> Document:
    return next((volume for volume in entries(spec.get("volumes")) if volume.get("name") == name), {})


def _outlives_pod(volume: Document) -> bool:
    """Return whether a volume has a source, other than the two that are deleted with their pod."""
    return any(source is not None for kind, source in volume.items() if kind not in ("name", "emptyDir", "ephemeral"))
