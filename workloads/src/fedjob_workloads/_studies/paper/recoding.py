"""Describe a manifest's ``recode`` and ``missingValues`` in words, for the methods of a study's report.

These data parameters harmonise the sites' files before the analysis, so a paper has to state them. An example is
"At north, weight was harmonised (multiplied by 0.454)."
"""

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
"""The ways to replace a laboratory value such as "<5", which lies beyond a limit of detection."""
_RULES: Final = {
    "from": "read from the column {}",
    "missing": "{} taken as missing",
    "values": "recoded {}",
    "codes": "read as codes, not labels",
    "verbatim": "read as codes, as they are written",
    "valid": "{} kept as true values",
    "checked": "confirmed as right, although it stands out",
    "below": "values below a limit taken as {}",
    "above": "values above a limit taken as {}",
    "factor": "multiplied by {}",
    "shift": "{} added",
    "dates": "dates read as {}",
    "lastYear": "years of two digits read as {} or earlier",
}


def recoding(job: FederatedJob) -> Iterator[str]:
    """Yield a sentence for each rule, with the sites that have it."""
    groups = job.spec.client_groups
    sites_by_clause: dict[str, list[str]] = {}
    for group in groups:
        parameters = united_parameters(job.spec.data, group.data or DataOverride())  # the job's, and the group's own
        for clause in _clauses(parameters):
            sites_by_clause.setdefault(clause, []).append(group.name)
    for clause, sites in sites_by_clause.items():
        where = "all sites" if len(sites) == len(groups) else ", ".join(sites)
        yield f"At {where}, {clause}."
    has_sites_with_own_policy = any(group.external is not None for group in groups)
    if has_sites_with_own_policy:
        yield "Any recoding in a site's own policy is not listed here."


def _clauses(parameters: Mapping[str, Any]) -> Iterator[str]:
    if missing_codes := parameters.get("missingValues"):
        yield f"{_listed(missing_codes)} counted as missing in every column"
    rules = parameters.get("recode") or {}
    for column, rule in rules.items():
        if steps := list(_steps(rule)):
            yield f"{column} was harmonised ({'; '.join(steps)})"


def _steps(rule: Mapping[str, Any]) -> Iterator[str]:
    """Describe each setting in the rule of one column."""
    for key, phrase in _RULES.items():
        value = rule.get(key)
        is_zero_missing = key == "missing" and value == 0  # "missing: 0" is a setting, although it is falsy
        if not value and not is_zero_missing:
            continue
        if key in ("below", "above"):
            value = _LIMITS.get(rule[key], value)
        yield phrase.format(_listed(value))


def _listed(value: object) -> str:
    if isinstance(value, dict):
        return ", ".join(f"{old} to {new}" for old, new in value.items())
    return ", ".join(map(str, value)) if isinstance(value, list | tuple) else str(value)
