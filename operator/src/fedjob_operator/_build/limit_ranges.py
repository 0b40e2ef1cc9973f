"""Let the chart's default resources give way to the LimitRanges of a namespace.

A LimitRange bounds the CPU and memory of containers, and the API server would refuse a pod whose defaults lie outside.
The operator applies `within` to its settings before it builds the pods of a namespace.
"""

from collections.abc import Mapping, Sequence
from fractions import Fraction
from typing import Any

from fedjob_operator._api.settings import JobSettings, ProgramSettings
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_protocol._runtime.quantities import amount


def ceiling(name: str, items: Sequence[Mapping[str, Any]], limit: object, *, uses_default: bool) -> Fraction | None:
    """Return the most of a resource that the items of LimitRanges and a container's own limit allow, if they bound it.

    ``uses_default`` means that a container without a limit gets the namespace's.
    """
    bounds = _bounds(items, "max", name)
    if (own := amount(limit)) is not None:
        bounds.append(own)
    elif uses_default:
        bounds += _bounds(items, "default", name)
    return min(bounds, default=None)


def within(settings: JobSettings, limit_ranges: Sequence[Document]) -> JobSettings:
    """Return the settings for a namespace with these LimitRanges, as the API server has stored them."""
    items = [item for limit_range in limit_ranges for item in entries(as_object(limit_range.get("spec")).get("limits"))]
    items = [item for item in items if item.get("type") in ("Container", "Pod")]
    if not items:
        return settings
    defaults = [name for item in items for name in as_object(item.get("default"))]
    update = {
        "has_default_devices": any("/" in name for name in defaults),  # such as nvidia.com/gpu
        "limit_ranges": tuple(items),
        "client": _allowed_defaults(settings.client, items),
        "aggregator": _allowed_defaults(settings.aggregator, items),
    }
    return settings.model_copy(update=update)


def _allowed_defaults(program: ProgramSettings, items: Sequence[Document]) -> ProgramSettings:
    """Return a program's settings without the requests and limits that the items of LimitRanges rule out."""
    # The chart has no limits unless an administrator has chosen them, so these stay where they are allowed.
    limits = {
        name: value for name, value in as_object(program.resources.get("limits")).items() if _fits(name, value, items)
    }
    requests = {
        name: value
        for name, value in as_object(program.resources.get("requests")).items()
        if _fits(name, value, items) and _may_request(name, value, limits, items)
    }
    resources = {**program.resources, "requests": requests, "limits": limits}
    return program.model_copy(update={"resources": {kind: values for kind, values in resources.items() if values}})


def _bounds(items: Sequence[Mapping[str, Any]], field: str, name: str) -> list[Fraction]:
    """Return the values that the items of LimitRanges have for a resource in a field, such as each ``max`` of cpu."""
    return [value for item in items if (value := amount(as_object(item.get(field)).get(name))) is not None]


def _fits(name: str, quantity: object, items: Sequence[Document]) -> bool:
    value = amount(quantity) or 0
    is_enough = all(value >= least for least in _bounds(items, "min", name))
    return is_enough and all(value <= most for most in _bounds(items, "max", name))


def _may_request(name: str, quantity: object, limits: Mapping[str, Any], items: Sequence[Document]) -> bool:
    """Return whether our default request of a resource may stay, instead of leaving it to the namespace."""
    if (limit := amount(limits.get(name))) is not None:
        return all(limit <= ratio * (amount(quantity) or 0) for ratio in _bounds(items, "maxLimitRequestRatio", name))
    # The API server derives `defaultRequest` from a container's `default`, `max` or `min`. A pod's maximum is
    # compared with the requests of all containers, which are not known here.
    return not any(_bounds(items, field, name) for field in ("defaultRequest", "max", "maxLimitRequestRatio"))
