"""The data of a client group, as the operator sends them and as a site checks them beforehand.

``spec.data`` describes the data of all clients. A group of clients may have an *override*, which these functions merge
into it.
"""

from typing import Any, Final

from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.config import DataOverride, DataSpec

_UNNAMED: Final = "own"
"""The name of the data if the manifest states none, as when a trainer reads its own."""


def effective_data(data: DataSpec | None, override: DataOverride | None) -> DataSpec:
    """Return the job's data with a group's override. An override that names a data set inherits nothing."""
    if override is None:
        return data or DataSpec(name=_UNNAMED)
    stated = {name: getattr(override, name) for name in override.model_fields_set}
    overridden = {name: value for name, value in stated.items() if value is not None}
    if override.name is not None or data is None:
        return DataSpec(**{"name": _UNNAMED, **overridden})
    return data.model_copy(update=overridden | {"parameters": united_parameters(data, override)})


def united_parameters(data: DataSpec | None, override: DataOverride) -> dict[str, Any]:
    """Return the parameters of a data set, of which an override names only those that differ."""
    shared = data.parameters if data and override.name is None else {}
    overridden = override.parameters or {}
    united = {**shared, **overridden}
    job_rules = shared.get("recode")
    group_rules = overridden.get("recode")
    if isinstance(job_rules, dict) and isinstance(group_rules, dict):
        united["recode"] = _united_rules(job_rules, group_rules)
    return united


def _united_rules(job_rules: dict[str, Any], group_rules: dict[str, Any]) -> dict[str, Any]:
    """Merge the rules of ``recode`` by column. Where both set the same field of a rule, the group's value holds."""
    united = dict(job_rules)
    job_spellings = {name_key(name): name for name in job_rules}  # the group may write "Age" for the job's "age"
    for group_spelling, group_rule in group_rules.items():
        name = job_spellings.get(name_key(group_spelling), group_spelling)
        job_rule = job_rules.get(name)
        if isinstance(job_rule, dict) and isinstance(group_rule, dict):
            united[name] = job_rule | group_rule
        else:
            united[name] = group_rule
    return united


def copied(first: str, second: str) -> str:
    """Describe two clients whose files are equal."""
    remedy = "give each client its own data, or name them only in spec.data, with partition: {scheme: IID}"
    return f"{first} and {second} have identical data, so the job would count those rows several times; {remedy}"
