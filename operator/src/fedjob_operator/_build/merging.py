"""Merge templates over pods.

Objects are merged key by key, lists of named entries entry by entry, and ``null`` removes a field, as in a strategic
merge patch. Unlike there, a volume, variable, mount, port or probe that would be valid in a plain pod replaces the one
below it. One that is incomplete, such as only the period of a probe, amends it.

Throughout, ``below`` is the earlier value, and ``over`` the template's.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from fedjob_operator._api.types import Document, as_object

MERGE_KEYS: Final = MappingProxyType(
    {
        "containers": ("name",),
        "initContainers": ("name",),
        "ephemeralContainers": ("name",),
        "env": ("name",),
        "volumes": ("name",),
        "volumeMounts": ("mountPath",),
        "volumeDevices": ("devicePath",),
        "ports": ("containerPort", "protocol"),
        "imagePullSecrets": ("name",),
        "hostAliases": ("ip",),
        "topologySpreadConstraints": ("topologyKey", "whenUnsatisfiable"),
        "resourceClaims": ("name",),
        "schedulingGates": ("name",),
    }
)
"""Lists of a PodTemplateSpec that are merged, with the fields that identify an entry, as in Kubernetes."""
PROBES: Final = ("startupProbe", "livenessProbe", "readinessProbe")
HANDLERS: Final = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
"""The actions that a probe or hook can have. They exclude each other."""
_REQUIRED: Final[Mapping[str, tuple[str, ...]]] = {
    "configMap": ("name",),
    "csi": ("driver",),
    "downwardAPI": ("items",),
    "ephemeral": ("volumeClaimTemplate",),
    "hostPath": ("path",),
    "image": ("reference",),
    "nfs": ("server", "path"),
    "persistentVolumeClaim": ("claimName",),
    "projected": ("sources",),
    "secret": ("secretName",),
    "configMapKeyRef": ("name", "key"),
    "fieldRef": ("fieldPath",),
    "resourceFieldRef": ("resource",),
    "secretKeyRef": ("name", "key"),
    "exec": ("command",),
    "grpc": ("port",),
    "httpGet": ("port",),
    "tcpSocket": ("port",),
}
"""The fields without which a source of a volume or variable, or a handler, is incomplete."""
_FREE_MAPS: Final = ("labels", "annotations", "nodeSelector", "matchLabels")
"""Their keys are the user's, and no fields of Kubernetes."""


def merged(base: Mapping[str, Any], over: Mapping[str, Any]) -> Document:
    """Return a JSON object with another one merged over it; neither is changed."""
    result = dict(base)
    for key, value in over.items():
        below = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(below, Mapping) and isinstance(value, Mapping):
            result[key] = _merged_object(key, below, value)
        elif key in MERGE_KEYS and isinstance(below, list) and isinstance(value, list):
            result[key] = _merged_list(key, below, value)
        else:
            result[key] = value
    return result


def _merged_object(key: str, below: Mapping[str, Any], over: Mapping[str, Any]) -> Document:
    if key in _FREE_MAPS:
        return _without_nulls({**below, **over})
    if key in _REPLACES and _REPLACES[key](below, _without_nulls(over)):
        return _without_nulls(over)
    if key == "resources" and "requests" in below:
        # In a plain pod, a limit without a request is also the request. Dropping the request below keeps it so.
        limited = _without_nulls(as_object(over.get("limits")))
        below = {**below, "requests": _without(as_object(below["requests"]), *limited)}
    return merged(below, over)


def _merged_list(key: str, below: list[Any], over: list[Any]) -> list[Any]:
    """Return the entries of `below`, merged with those of the same identity, then the new ones of `over`."""
    result = [*below]
    moved = set[int]()
    positions = {identity: position for position, entry in enumerate(below) for identity in _identities(key, entry)}
    for number, entry in enumerate(over):
        identities = _identities(key, entry)
        position = positions.get(identities[0]) if identities else None
        if position is None:
            result.append(entry)
        elif key == "env" and _refers_to(entry, over[:number]):
            moved.add(position)
            result.append(_without_nulls(entry))
        else:
            result[position] = _merged_object(key, result[position], entry)
    return [entry for position, entry in enumerate(result) if position not in moved]


def _identities(key: str, entry: Any) -> list[tuple[str, ...]]:
    """Return the values by which a list entry is matched; none for an invalid one, which a cluster refuses.

    Only a port can have two: its name, and then its number with the protocol. A template's entry uses the first.
    """
    if not isinstance(entry, Mapping):
        return []
    identities: list[tuple[str, ...]] = []
    if key == "ports" and entry.get("name"):
        identities.append((str(entry["name"]),))
    main_field, *_ = MERGE_KEYS[key]
    if entry.get(main_field) is not None:
        fields = {"protocol": "TCP", **_without_nulls(entry)}
        identities.append(tuple(str(fields.get(name, "")).rstrip("/") for name in MERGE_KEYS[key]))
    return identities


def _refers_to(variable: Mapping[str, Any], others: list[Any]) -> bool:
    """Return whether a variable has to follow others, since the kubelet expands only earlier ones."""
    value = str(variable.get("value"))
    return "$(" in value and any(f"$({as_object(other).get('name')})" in value for other in others)


def _without_nulls(document: Mapping[str, Any]) -> Document:
    return {key: value for key, value in document.items() if value is not None}


def _without(document: Mapping[str, Any], *keys: str) -> Document:
    return {key: value for key, value in document.items() if key not in keys}


def _replaces_source(below: Mapping[str, Any], sources: Mapping[str, Any]) -> bool:
    """Return whether a template's source, such as a volume's ``secret``, is of a new kind, or complete by itself."""
    for kind, source in sources.items():
        is_complete = all(as_object(source).get(field) is not None for field in _REQUIRED.get(kind, ()))
        if kind not in below or is_complete:
            return True
    return False


def _replaces_volume(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    sources = _without(over, "name")
    # A template that only sets a sizeLimit amends the emptyDir, so that a larger /dev/shm keeps `medium: Memory`.
    is_resized = "emptyDir" in below and {*sources} == {"emptyDir"} and {*as_object(over["emptyDir"])} == {"sizeLimit"}
    return not is_resized and _replaces_source(below, sources)


def _replaces_variable(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    sources = _without_nulls(as_object(over.get("valueFrom")))
    return not sources or _replaces_source(as_object(below.get("valueFrom")), sources)


def _replaces_probe(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    # A template with the same path, or none, only tunes our probe. It amends it, and so keeps its long timeouts.
    path = as_object(below.get("httpGet")).get("path")
    if path is not None and "httpGet" in over and as_object(over["httpGet"]).get("path", path) == path:
        return False
    return _replaces_source(below, {kind: over[kind] for kind in HANDLERS if kind in over})


_Test = Callable[[Mapping[str, Any], Mapping[str, Any]], bool]


def _has(*fields: str) -> _Test:
    return lambda _, over: all(field in over for field in fields)


_REPLACES: Final[Mapping[str, _Test]] = {
    "env": _replaces_variable,
    "volumes": _replaces_volume,
    "volumeMounts": _has("name"),
    "ports": _has("name", "containerPort"),
    "topologySpreadConstraints": _has("maxSkew", "labelSelector"),
    "resourceClaims": lambda _, over: len(over) > 1,  # it has more than its name
    "seccompProfile": _has("type"),
    "appArmorProfile": _has("type"),
    **dict.fromkeys((*PROBES, "postStart", "preStop"), _replaces_probe),
}
"""By field: whether an object of a template, without its nulls, replaces the one below it."""
