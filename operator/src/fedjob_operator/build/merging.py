"""Merge templates over pods.

Templates are merged over pods like a strategic merge patch: objects key by key, lists of named entries entry by entry,
and ``null`` removes a field.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from fedjob_operator.api.types import Document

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


def merged(base: Mapping[str, Any], over: Mapping[str, Any]) -> Document:
    """Return a JSON object with another one merged over it; neither is changed."""
    result = dict(base)
    for key, value in over.items():
        below = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(below, Mapping) and isinstance(value, Mapping):
            result[key] = merged(below, value)
        elif key in MERGE_KEYS and isinstance(below, list) and isinstance(value, list):
            result[key] = _merged_list(MERGE_KEYS[key], below, value)
        else:
            result[key] = value
    return result


def _merged_list(keys: tuple[str, ...], below: list[Any], above: list[Any]) -> list[Any]:
    """Return the entries of `below`, merged with those of the same identity, then the new ones of `above`."""
    result = list(below)
    positions = {identity: position for position, entry in enumerate(below) if (identity := _identity(keys, entry))}
    for entry in above:
        position = positions.get(_identity(keys, entry))
        if position is None:
            result.append(entry)
        else:
            result[position] = merged(result[position], entry)
    return result


def _identity(keys: tuple[str, ...], entry: Any) -> tuple[str, ...]:
    """Return the identity of a list entry; empty for an invalid one, which the API server will refuse."""
    if not isinstance(entry, Mapping) or entry.get(keys[0]) is None:
        return ()
    return tuple(str(entry.get(key, "")) for key in keys)
