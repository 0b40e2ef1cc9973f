"""The rules of a manifest that change a site's values, in words."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol.config import DataOverride

_LIMITS: Final = {
    "Limit": "the limit",
    "Half": "half the limit",
    "Sqrt2": "the limit divided by √2",
    "Zero": "zero",
    "Missing": "missing",
}
_RULES: Final = {
    "from": "read from the column {}",
    "missing": "{} taken as missing",
    "values": "recoded {}",
    "codes": "read as codes, not labels",
    "below": "values below a limit taken as {}",
    "above": "values above a limit taken as {}",
    "factor": "multiplied by {}",
    "shift": "{} added",
    "dates": "dates read as {}",
    "lastYear": "years of two digits read as {} or earlier",
}


def recoding(job: FederatedJob) -> Iterator[str]:
    """Yield a sentence for each rule, with the sites that have it."""
    groups, places = job.spec.client_groups, dict[str, list[str]]()
    for group in groups:
        for clause in _clauses(united_parameters(job.spec.data, group.data or DataOverride())):
            places.setdefault(clause, []).append(group.name)
    for clause, sites in places.items():
        yield f"At {'all sites' if len(sites) == len(groups) else ', '.join(sites)}, {clause}."
    if any(group.external is not None for group in groups):
        yield "Any recoding in a site's own policy is not listed here."


def _clauses(parameters: Mapping[str, Any]) -> Iterator[str]:
    if gaps := parameters.get("missingValues"):
        yield f"{_listed(gaps)} counted as missing in every column"
    for name, rule in (parameters.get("recode") or {}).items():
        given = {key: rule[key] for key in _RULES if rule.get(key) or (key == "missing" and rule.get(key) == 0)}
        given |= {key: _LIMITS.get(given[key], given[key]) for key in ("below", "above") if key in given}
        if given:
            yield f"{name} was harmonised ({'; '.join(_RULES[key].format(_listed(given[key])) for key in given)})"


def _listed(value: object) -> str:
    if isinstance(value, dict):
        return ", ".join(f"{old} to {new}" for old, new in value.items())
    return ", ".join(map(str, value)) if isinstance(value, list | tuple) else str(value)
