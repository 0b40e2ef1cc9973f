"""Turn the arguments of `Project.fit` into a request for a draft. They may name an analysis that the project lists."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pydantic.alias_generators import to_camel

from fedjob._api.job import split_parameters
from fedjob._errors import UsageError
from fedjob._manifest.request import TablesRequest
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.analyses import ListedAnalysis
from fedjob_protocol._federation.names import Label
from fedjob_protocol._federation.projects import Project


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
        return _request(arguments), name
    if entry.job:
        raise UsageError(f"{entry.name!r} has settings in job, which only a manifest can have; ask the coordinator")
    listed = {"formula": None, "model": entry.model, **entry.arguments}
    if entry.privacy:
        listed["privacy"] = entry.privacy.model_dump(mode="json", by_alias=True, exclude_none=True)
    given = {to_camel(key): value for key, value in arguments.items() if value is not None and key != "formula"}
    overrides = [f"spec.model.parameters.{key}={json.dumps(value)}" for key, value in entry.parameters.items()]
    overrides += [f"spec.rounds={entry.rounds}"] if entry.rounds else []
    return _request(listed | given, tuple(overrides)), name if is_name and name else _job_name(entry)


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


def _request(arguments: Mapping[str, Any], overrides: tuple[str, ...] = ()) -> TablesRequest:
    others = dict(arguments)
    model = others.pop("model", None)
    privacy = others.pop("privacy", None)
    table, study = split_parameters(others)
    return TablesRequest(
        tables=(), parameters=table, folder=Path.cwd(), model=model, privacy=privacy, study=study, overrides=overrides
    )
