"""Turn the arguments of `Project.fit` into a drafted analysis. They may name an analysis that the project lists."""

import json
from collections.abc import Mapping
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pydantic.alias_generators import to_camel

from fedjob._errors import UsageError
from fedjob._tables import RequestDraft
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.analyses import ListedAnalysis
from fedjob_protocol._federation.names import Label
from fedjob_protocol._federation.project_api import ProjectView
from fedjob_protocol._federation.projects import Project
from fedjob_workloads._tables.api.arguments import check_project_arguments, request_without_files
from fedjob_workloads._tables.drafting.federation.project_draft import draft_request
from fedjob_workloads._tables.drafting.request import TablesRequest


def requested_analysis(federation: str, view: ProjectView, call: Mapping[str, Any]) -> RequestDraft:
    """Draft the analysis for all keywords of a call; raise `FedjobError`."""
    arguments = dict(call)
    name = arguments.pop("name")
    exception = arguments.pop("exception")
    local_baseline = arguments.pop("local_baseline", False)
    check_project_arguments(arguments, exception)
    request, name = requested_tables(view.project, arguments, name)
    return draft_request(federation, view, request, name=name, local_baseline=local_baseline)


def requested_tables(
    project: Project, arguments: Mapping[str, Any], name: str | None
) -> tuple[TablesRequest, str | None]:
    """Return the request, and the beginning of the job's name; raise `UsageError`."""
    formula = arguments.get("formula")
    is_name = formula is not None and "~" not in formula and bool(project.analyses)
    if is_name:
        entry = _entry(project, formula, "; or write a formula such as ill ~ age")
    elif name is not None and formula is None and "label" not in arguments:
        entry = _entry(project, name, "; or give a formula or a label")
    else:
        return request_without_files(arguments), name
    if entry.job:
        raise UsageError(f"{entry.name!r} has settings in job, which only a manifest can have; ask the coordinator")
    listed = {"formula": None, "model": entry.model, **entry.arguments}
    if entry.privacy:
        listed["privacy"] = entry.privacy.model_dump(mode="json", by_alias=True, exclude_none=True)
    given = {to_camel(key): value for key, value in arguments.items() if value is not None and key != "formula"}
    overrides = [f"spec.model.parameters.{key}={json.dumps(value)}" for key, value in entry.parameters.items()]
    overrides += [f"spec.rounds={entry.rounds}"] if entry.rounds else []
    return request_without_files(listed | given, overrides), name if is_name and name else _job_name(entry)


def _entry(project: Project, name: str | None, otherwise: str) -> ListedAnalysis:
    for entry in project.analyses:
        if entry.name == name:
            return entry
    names = shortened([repr(entry.name) for entry in project.analyses], 20) or "none"
    raise UsageError(f"{project.name} lists no analysis {name!r}; it lists {names}{otherwise}")


def _job_name(entry: ListedAnalysis) -> str | None:
    try:
        return TypeAdapter(Label).validate_python(entry.name)
    except ValidationError:
        return None
