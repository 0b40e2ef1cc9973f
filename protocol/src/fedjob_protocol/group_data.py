"""The data of a client group, as the operator sends them and as a site checks them beforehand."""

from typing import Any

from fedjob_protocol.config import DataOverride, DataSpec


def effective_data(data: DataSpec | None, override: DataOverride | None) -> DataSpec:
    """Return the job's data with an override; one with a name replaces all of them."""
    if override is None:
        return data or DataSpec(name="own")
    given = {name: getattr(override, name) for name in override.model_fields_set if getattr(override, name) is not None}
    if override.name is not None or data is None:
        return DataSpec(**{"name": "own", **given})
    return data.model_copy(update=given)


def united_parameters(data: DataSpec | None, override: DataOverride) -> dict[str, Any]:
    """Return the parameters of a table, for which an override names only those that differ."""
    return {**(data.parameters if data and override.name is None else {}), **(override.parameters or {})}
