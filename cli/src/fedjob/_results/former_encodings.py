"""Write into the spec of a run of a release up to 0.5 the encodings that were guessed for its tables."""

from pathlib import Path

from fedjob._results.models import manifest_folder
from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.migration import with_replaced_parameters
from fedjob_operator._api.resolve import is_surveyed
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._storage.former_encoding import former_encoding
from fedjob_protocol._tables.csv_columns import CSV
from fedjob_protocol._tables.summary import SURVEYED
from fedjob_protocol.config import DataOverride, DataSpec


def job_with_encodings(stored: FederatedJob) -> FederatedJob:
    """Return a stored job that reads its tables as the release that began it did."""
    if stored.status.accepted_by:
        return stored
    spec = spec_with_encodings(stored.spec, manifest_folder(stored))
    if spec == stored.spec:
        return stored
    record = stored.status.accepted_spec and spec_record(spec)
    status = stored.status.model_copy(update={"accepted_spec": record})
    return stored.model_copy(update={"spec": spec, "status": status})


def spec_with_encodings(spec: FederatedJobSpec, home: Path) -> FederatedJobSpec:
    """Return a spec with ``encoding`` for each local file that needs it. Relative paths start at ``home``."""
    data = spec.data
    has_members = any(group.external for group in spec.client_groups)  # they refuse a job that names an encoding
    if data and not has_members and (encoding := _needed(data, home)):
        data = data.model_copy(update={"parameters": {**data.parameters, "encoding": encoding}})

    def migrated(override: DataOverride | None, group: ClientGroup) -> DataOverride | None:
        if override is None:
            return None
        is_united = is_surveyed(spec, group)  # then an override has only the parameters that differ
        replacing = None if is_united else override
        own = with_replaced_parameters(effective_data(spec.data, override), replacing)
        inherited = with_replaced_parameters(effective_data(data, override), replacing)
        encoding = own.parameters.get("encoding") or _needed(own, home)
        if encoding == inherited.parameters.get("encoding"):
            return override
        stated = (override.parameters or {}) if is_united else own.parameters
        return override.model_copy(update={"parameters": {**stated, "encoding": encoding}})

    groups = tuple(
        group if group.external else group.model_copy(update={"data": migrated(group.data, group)})
        for group in spec.client_groups
    )
    evaluation = spec.evaluation.model_copy(update={"data": migrated(spec.evaluation.data, spec.client_groups[0])})
    return spec.model_copy(update={"data": data, "client_groups": groups, "evaluation": evaluation})


def _needed(data: DataSpec, home: Path) -> str | None:
    return former_encoding(home, data.path, data.parameters) if data.name in (CSV, *SURVEYED) else None
