"""Merge templates over pods.

Objects are merged key by key, lists of named entries entry by entry, and ``null`` removes a field, as in a strategic
merge patch. Unlike there, a volume, variable, mount, port or probe that would be valid in a plain pod replaces the one
below it. One that is incomplete, such as only the period of a probe, amends it.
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
"""The ways of a probe or hook, which exclude each other."""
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
        return _given({**below, **over})
    if key in _IS_COMPLETE and _IS_COMPLETE[key](below, _given(over)):
        return _given(over)
    if key == "resources" and "requests" in below:  # a limit without a request is the request
        limited = _given(as_object(over.get("limits")))
        below = {**below, "requests": _without(as_object(below["requests"]), *limited)}
    return merged(below, over)


def _merged_list(key: str, below: list[Any], above: list[Any]) -> list[Any]:
    """Return the entries of `below`, merged with those of the same identity, then the new ones of `above`."""
    result = [*below]
    moved = set[int]()
    positions = {identity: position for position, entry in enumerate(below) for identity in _identities(key, entry)}
    for number, entry in enumerate(above):
        position = next((positions[each] for each in _identities(key, entry)[:1] if each in positions), None)
        if position is None:
            result.append(entry)
        elif key == "env" and _refers_to(entry, above[:number]):
            moved.add(position)
            result.append(_given(entry))
        else:
            result[position] = _merged_object(key, result[position], entry)
    return [entry for position, entry in enumerate(result) if position not in moved]


def _identities(key: str, entry: Any) -> list[tuple[str, ...]]:
    """Return the identities of a list entry, the strongest first; none for an invalid one, which a cluster refuses."""
    if not isinstance(entry, Mapping):
        return []
    identities: list[tuple[str, ...]] = [(str(entry["name"]),)] if key == "ports" and entry.get("name") else []
    if entry.get(MERGE_KEYS[key][0]) is not None:
        fields = {"protocol": "TCP", **_given(entry)}
        identities.append(tuple(str(fields.get(name, "")).rstrip("/") for name in MERGE_KEYS[key]))
    return identities


def _refers_to(variable: Mapping[str, Any], others: list[Any]) -> bool:
    """Return whether a variable has to follow others, since the kubelet expands only earlier ones."""
    value = str(variable.get("value"))
    return "$(" in value and any(f"$({as_object(other).get('name')})" in value for other in others)


def _given(document: Mapping[str, Any]) -> Document:
    return {key: value for key, value in document.items() if value is not None}


def _without(document: Mapping[str, Any], *keys: str) -> Document:
    return {key: value for key, value in document.items() if key not in keys}


def _is_other_source(below: Mapping[str, Any], sources: Mapping[str, Any]) -> bool:
    """Return whether one of some alternatives is of another kind than the one below, or needs nothing from it."""
    return any(
        kind not in below or all(as_object(source).get(field) is not None for field in _REQUIRED.get(kind, ()))
        for kind, source in sources.items()
    )


def _is_volume(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    sources = _without(over, "name")
    # A larger /dev/shm stays in memory.
    is_resized = "emptyDir" in below and {*sources} == {"emptyDir"} and {*as_object(over["emptyDir"])} == {"sizeLimit"}
    return not is_resized and _is_other_source(below, sources)


def _is_variable(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    sources = _given(as_object(over.get("valueFrom")))
    return not sources or _is_other_source(as_object(below.get("valueFrom")), sources)


def _is_probe(below: Mapping[str, Any], over: Mapping[str, Any]) -> bool:
    # A template that repeats the request is tuning that probe, and relies on its patience.
    path = as_object(below.get("httpGet")).get("path")
    if path is not None and "httpGet" in over and as_object(over["httpGet"]).get("path", path) == path:
        return False
    return _is_other_source(below, {kind: over[kind] for kind in HANDLERS if kind in over})


_Test = Callable[[Mapping[str, Any], Mapping[str, Any]], bool]


def _has(*fields: str) -> _Test:
    return lambda _, over: all(field in over for field in fields)


_IS_COMPLETE: Final[Mapping[str, _Test]] = {
    "env": _is_variable,
    "volumes": _is_volume,
    "volumeMounts": _has("name"),
    "ports": _has("name", "containerPort"),
    "topologySpreadConstraints": _has("maxSkew", "labelSelector"),
    "resourceClaims": lambda _, over: len(over) > 1,
    "seccompProfile": _has("type"),
    "appArmorProfile": _has("type"),
    **dict.fromkeys((*PROBES, "postStart", "preStop"), _is_probe),
}
"""By field: whether an object of a template, without its nulls, replaces the one below it."""
