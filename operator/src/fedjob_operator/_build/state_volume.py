"""Put a client's state folder on its claim, unless a template has chosen a lasting place for it.

The folder has what a client keeps between rounds, such as personal layers. The builder of pods calls this after it has
merged the templates, since they may move the folder.
"""

from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._build.claims import STATE_VOLUME
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import CLIENT_CONTAINER
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE


def with_state_volume(spec: Document, claim: str | None) -> Document:
    """Complete a pod's spec after its templates. Without a ``claim``, tell the client that its folder is temporary."""
    container = next(item for item in entries(spec.get("containers")) if item.get("name") == CLIENT_CONTAINER)
    values = {str(item.get("name")): item.get("value") for item in entries(container.get("env"))}
    folder = str(values.get("FEDJOB_STATE_DIR") or "").rstrip("/")
    mounts = {str(item.get("mountPath")).rstrip("/"): item for item in entries(container.get("volumeMounts"))}
    above = max((path for path in mounts if f"{folder}/".startswith(f"{path}/")), key=len, default="")
    name = as_object(mounts.get(above)).get("name")
    volume = next((item for item in entries(spec.get("volumes")) if item.get("name") == name), {})
    if _lasts(volume):
        return spec
    default = {"name": STATE_VOLUME, "persistentVolumeClaim": {"claimName": claim}} if claim else {}
    volume = next((item for item in entries(spec.get("volumes")) if item.get("name") == STATE_VOLUME), default)
    if not _lasts(volume) or not folder.startswith("/") or "$" in folder or folder in mounts:
        variable = {"name": TEMPORARY_STATE_VARIABLE, "value": "1"}
        return merged(spec, {"containers": [{"name": CLIENT_CONTAINER, "env": [variable]}]})
    mounted = {"name": CLIENT_CONTAINER, "volumeMounts": [{"name": STATE_VOLUME, "mountPath": folder}]}
    return merged(spec, {"containers": [mounted], "volumes": [volume]})


def _lasts(volume: Document) -> bool:
    return any(source is not None for kind, source in volume.items() if kind not in ("name", "emptyDir", "ephemeral"))
