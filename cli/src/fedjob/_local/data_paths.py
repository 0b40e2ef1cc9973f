"""Adapt the paths of a job's data to this machine, which has no claims, and where they start at the manifest."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final, TypeVar

from fedjob._observer import observer
from fedjob_operator._api.data_claims import data_of_programs
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._runtime.connection_strings import is_connection_string
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts
from fedjob_protocol.config import DataOverride, DataSpec

_Data = TypeVar("_Data", DataSpec, DataOverride)
_SHARED: Final = "spec.data"
_PLAIN_PATH: Final = re.compile(r"[\w./-]+")
"""Needs no quotes in an override, which is read as YAML."""


def anchored(job: FederatedJob, home: Path) -> FederatedJob:
    """Return a job whose relative paths of data and of the initial model are absolute, starting at ``home``."""
    spec = job.spec
    local = local_sections(spec)

    def data_in(field: str, data: _Data | None) -> dict[str, _Data]:
        return {} if data is None or field not in local else {"data": _anchored_data(data, home)}

    changes = {
        **data_in("spec.data", spec.data),
        "evaluation": spec.evaluation.model_copy(update=data_in("spec.evaluation.data", spec.evaluation.data)),
        "client_groups": tuple(
            group.model_copy(update=data_in(f"spec.clientGroups[{position}].data", group.data))
            for position, group in enumerate(spec.client_groups)
        ),
    }
    if (origin := spec.model.init_from) and origin.file:
        origin = origin.model_copy(update={"file": _below(home, origin.file)})
        changes["model"] = spec.model.model_copy(update={"init_from": origin})
    return job.model_copy(update={"spec": spec.model_copy(update=changes)})


def _anchored_data(data: _Data, home: Path) -> _Data:
    changes: dict[str, object] = {"path": _below(home, data.path)} if data.path else {}
    if test_paths := _test_paths(data):
        absolute = {key: _below(home, path) for key, path in test_paths.items()}
        changes["parameters"] = {**(data.parameters or {}), **absolute}
    return data.model_copy(update=changes)


def _test_paths(data: DataSpec | DataOverride) -> dict[str, str]:
    parameters = data.parameters or {}
    return {key: path for key in TEST_PATHS if isinstance(path := parameters.get(key), str)}


def _below(folder: Path, path: str) -> str:
    is_file = url_parts(path) is None and not is_connection_string(path, folder)
    return str(folder / path) if is_file else path


def _sections(spec: FederatedJobSpec) -> dict[str, DataSpec | DataOverride]:
    """Return the sections of a manifest that describe data, by field."""
    sections = {_SHARED: spec.data, "spec.evaluation.data": spec.evaluation.data}
    sections |= {f"spec.clientGroups[{position}].data": group.data for position, group in enumerate(spec.client_groups)}
    return {field: data for field, data in sections.items() if data is not None}


def local_sections(spec: FederatedJobSpec) -> dict[str, DataSpec | DataOverride]:
    """Return the sections whose paths are certainly not on a claim. With any claim, ``spec.data`` may serve it."""
    claims = claimed_sections(spec)
    elsewhere = {*claims, _SHARED} if claims else set()
    return {field: data for field, data in _sections(spec).items() if field not in elsewhere}


def claimed_sections(spec: FederatedJobSpec) -> dict[str, DataSpec]:
    """Return the data that are on a claim, with what they inherit, by the field of each section in the manifest."""
    sections = {
        field: data if isinstance(data, DataSpec) else effective_data(spec.data, data)
        for field, data in _sections(spec).items()
    }
    return {field: data for field, data in sections.items() if data.claim_name}


def unmounted_claims(job: FederatedJob) -> list[Problem]:
    """Return one problem if data are on claims, with the changes that name a folder in place of each."""
    if not (sections := claimed_sections(job.spec)):
        return []
    changes = list(_changes_to_folders(job, sections))
    if observer().has_terminal:
        how = "add " + shlex.join(word for change in changes for word in ("--set", change))
    else:
        how = f"use job.replace({', '.join(map(repr, changes))})"
    claims = ", ".join(dict.fromkeys(str(data.claim_name) for data in sections.values()))
    advice = f"to read a folder beside the manifest in place of each claim ({claims}), {how}"
    return [Problem(f"{next(iter(sections))}.claimName", f"only a cluster mounts claims; {advice}")]


def _changes_to_folders(job: FederatedJob, claims: dict[str, DataSpec]) -> Iterator[str]:
    """Yield the overrides that replace each claim by a folder of its name."""
    written = _sections(job.spec)
    for field, data in claims.items():
        folder = Path(data.claim_name or "")
        if written[field].claim_name:
            yield f"{field}.claimName=null"
        path = f"./{(folder / (data.path or '')).as_posix()}"
        yield f"{field}.path={path if _PLAIN_PATH.fullmatch(path) else json.dumps(path, ensure_ascii=False)}"
        if test_paths := {key: _below(folder, text) for key, text in _test_paths(data).items()}:
            yield f"{field}.parameters={json.dumps({**data.parameters, **test_paths}, ensure_ascii=False)}"
    shared = job.spec.data
    if shared is None or _SHARED in claims:
        return
    # The paths in spec.data are relative to the claims of those who inherit them, and so need not exist here.
    readers = [data for field, data in data_of_programs(job.spec).items() if field not in claims]
    if not needs_evaluator(job) and "spec.evaluation.data" not in claims:
        readers.pop()
    if shared.path and all(data.path != shared.path for data in readers):
        yield f"{_SHARED}.path=null"
