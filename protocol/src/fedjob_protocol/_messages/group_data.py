"""The data of a client group, as the operator sends them and as a site checks them beforehand.

``spec.data`` describes the data of all clients. A group of clients may have an *override*, which these functions merge
into it.
"""

from typing import Any

from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.config import DataOverride, DataSpec


def effective_data(data: DataSpec | None, override: DataOverride | None) -> DataSpec:
    """Return the job's data with an override; one with a name replaces all of them."""
    if override is None:
        return data or DataSpec(name="own")
    overridden = {
        name: getattr(override, name) for name in override.model_fields_set if getattr(override, name) is not None
    }
    if override.name is not None or data is None:
        return DataSpec(**{"name": "own", **overridden})
    return data.model_copy(update=overridden)


def united_parameters(data: DataSpec | None, override: DataOverride) -> dict[str, Any]:
    """Return the parameters of a table, for which an override names only those that differ."""
    shared = data.parameters if data and override.name is None else {}
    overridden = override.parameters or {}
    united = {**shared, **overridden}
    if isinstance(first := shared.get("recode"), dict) and isinstance(second := overridden.get("recode"), dict):
        united["recode"] = _united_rules(first, second)
    return united


def _united_rules(shared: dict[str, Any], own: dict[str, Any]) -> dict[str, Any]:
    """Add a group's rules to the job's. Where both set the same part for a column, the group's holds."""
    united = dict(shared)
    names = {name_key(name): name for name in shared}
    for spelt, rule in own.items():
        name = names.get(name_key(spelt), spelt)
        earlier = shared.get(name)
        united[name] = earlier | rule if isinstance(earlier, dict) and isinstance(rule, dict) else rule
    return united
