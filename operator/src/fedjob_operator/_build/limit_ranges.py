"""Let the chart's default resources give way to the LimitRanges of a namespace.

A LimitRange bounds the CPU and memory of containers, and the API server would refuse a pod whose defaults lie outside.
The operator applies `within` to its settings before it builds the pods of a namespace.
"""

import re
from collections.abc import Mapping, Sequence
from fractions import Fraction
from typing import Any, Final

from fedjob_operator._api.settings import JobSettings, ProgramSettings
from fedjob_operator._api.types import Document, as_object, entries

_QUANTITY: Final = re.compile(r"\+?(\d{1,30}\.?\d{0,30}|\.\d{1,30})(?:([KMGTPE]i)|([numkMGTPE])|([eE][+-]?\d{1,2}))?")


def amount(quantity: object) -> Fraction | None:
    """Return the value of a quantity of any resource, such as ``50m`` or ``1Gi``; ``None`` if it is none."""
    if (parts := _QUANTITY.fullmatch(str(quantity))) is None:
        return None
    number, binary, decimal, exponent = parts.groups()
    if binary:
        return Fraction(number) * Fraction(1024) ** ("KMGTPE".index(binary[0]) + 1)
    return Fraction(number + (exponent or "")) * Fraction(1000) ** ("num kMGTPE".index(decimal or " ") - 3)


def within(settings: JobSettings, limit_ranges: Sequence[Document]) -> JobSettings:
    """Return the settings for a namespace with these LimitRanges, as the API server has stored them."""
    items = [item for limit_range in limit_ranges for item in entries(as_object(limit_range.get("spec")).get("limits"))]
    items = [item for item in items if item.get("type") in ("Container", "Pod")]
    if not items:
        return settings
    programs = {"client": _program(settings.client, items), "aggregator": _program(settings.aggregator, items)}
    return settings.model_copy(update=programs)


def _program(program: ProgramSettings, items: Sequence[Document]) -> ProgramSettings:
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


def _rules(items: Sequence[Document], field: str, name: str) -> list[Fraction]:
    return [value for item in items if (value := amount(as_object(item.get(field)).get(name))) is not None]


def _fits(name: str, quantity: object, items: Sequence[Document]) -> bool:
    value = amount(quantity) or 0
    is_enough = all(value >= least for least in _rules(items, "min", name))
    return is_enough and all(value <= most for most in _rules(items, "max", name))


def _may_request(name: str, quantity: object, limits: Mapping[str, Any], items: Sequence[Document]) -> bool:
    if (limit := amount(limits.get(name))) is not None:
        return all(limit <= ratio * (amount(quantity) or 0) for ratio in _rules(items, "maxLimitRequestRatio", name))
    # The API server derives `defaultRequest` from a container's `default`, `max` or `min`. A pod's maximum is
    # compared with the requests of all containers, which are not known here.
    return not any(_rules(items, field, name) for field in ("defaultRequest", "max", "maxLimitRequestRatio"))
