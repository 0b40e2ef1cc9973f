"""Turn the arguments of `fedjob.fit`, `Job.from_tables` and their like into the request for a draft.

The usual slips are refused in the words of that call, and not of a manifest.
"""

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final

from pydantic.alias_generators import to_camel, to_snake

from fedjob._errors import UsageError
from fedjob._local.locations import data_location, local_path, location, without_slash
from fedjob._manifest.fields import merged
from fedjob_operator._api.problems import field_names
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._federation.requests import MAX_EXCEPTION
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._tables.summary import TABLE
from fedjob_workloads._tables.drafting.request import ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.workload import all_draftings
from fedjob_workloads._tables.formula.unsupported import refusal_of_settings

_COMMON: Final = ("by", "subset", "model", "positive", "robust", "sites", "privacy", "clients", "dir")
_COMMON_IN_PROJECT: Final = ("by", "subset", "model", "positive", "describe", "exception", "timeout")
_ONLY_FOR_FILES: Final = {
    "tables": "a project has its own sample",
    "sites": "every analysis has all sites of its project",
    "clients": "every analysis has all sites of its project",
    "dir": "the hub keeps the report, and Report.save writes it to a file",
}


def tables_request(tables: Any, arguments: Mapping[str, Any], site_names: Sequence[str] = ()) -> TablesRequest:
    """Return the request for the files of `Job.from_tables` or `fit`, given the other keywords of the call."""
    others = dict(arguments)
    clients = others.pop("clients", None)
    sites = others.pop("sites", None)
    request = request_without_files(others)
    files = _paths(tables, "tables are files, since each client reads its own; save a DataFrame with to_parquet")
    is_by_site = isinstance(sites, Mapping) and all(isinstance(value, Mapping) for value in sites.values())
    if sites is not None and not is_by_site:
        raise UsageError('sites has the parameters of each site by its name, as in {"south": {"ignore": ["ward"]}}')
    return replace(
        request,
        tables=[data_location(file) for file in files],
        site_names=site_names,
        clients=clients,
        sites={site: _table_parameters(values) for site, values in (sites or {}).items()},
    )


def request_without_files(arguments: Mapping[str, Any], overrides: Sequence[str] = ()) -> TablesRequest:
    """Return the request for keywords that apply to files and to a federation's tables alike."""
    others = dict(arguments)
    model = others.pop("model", None)
    privacy = others.pop("privacy", None)
    table, study = split_parameters(others)
    return TablesRequest(
        tables=(), parameters=table, folder=Path.cwd(), model=model, privacy=privacy, study=study, overrides=overrides
    )


def examples_request(data: str, paths: Any, arguments: Mapping[str, Any]) -> ExamplesRequest:
    """Return the request of `Job.from_images` or `from_texts`, given the other keywords of the call."""
    parameters = dict(arguments)
    base = parameters.pop("base")
    fields = {name: parameters.pop(name) for name in ("lora", "clients", "privacy")}
    _refuse_fields(parameters, data)
    listed = _paths(paths, f"{data} is a list of paths, one for each site, since each client reads its own")
    return ExamplesRequest(
        data=data,
        paths=[location(without_slash(path)) for path in listed],
        base=base if isinstance(base, str) else str(local_path(base).absolute()),
        folder=Path.cwd(),
        parameters=merged({}, parameters, DATA_SETS[data]),
        **fields,
    )


def offered_request(arguments: Mapping[str, Any]) -> TablesRequest | OfferedExamplesRequest:
    """Return the request for the keywords of `Federation.job`."""
    others = dict(arguments)
    base = others.pop("base")
    lora = others.pop("lora")
    request = request_without_files(others)
    if base is None:
        if lora:
            raise UsageError("lora needs the model to fine-tune; name it with base=")
        return request
    table_options = [*request.parameters, *request.study]
    if request.model is not None:
        table_options.append("model")
    if table_options:
        raise UsageError(f"{table_options[0]} cannot be used with base, since the sites describe their data; omit it")
    return OfferedExamplesRequest(base=base, lora=lora, privacy=request.privacy)


def _paths(paths: Any, refusal: str) -> list[Any]:
    # A mapping or a DataFrame is kept whole and refused; listing it would take its keys for paths.
    is_single = isinstance(paths, str | os.PathLike | Mapping) or hasattr(paths, "to_csv")
    listed = [paths] if is_single else list(paths)
    if not all(isinstance(path, str | os.PathLike) for path in listed):
        raise UsageError(refusal)
    return listed


def _study_names() -> set[str]:
    return {name for drafting in all_draftings() for name in drafting.argument_names()}


def _table_parameters(parameters: Mapping[str, Any]) -> dict[str, Any]:
    """Return parameters as a manifest has them, where a single name may stand for a list."""
    data: dict[str, Any] = merged({}, parameters, DATA_SETS[TABLE])
    for name in data.keys() & {"positive", "ignore", "categorical", "describe"}:
        if not isinstance(data[name], list):
            data[name] = [data[name]]
    return data


def split_parameters(parameters: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the parameters of the tables, and those of the study."""
    _refuse_fields(parameters, "tables")
    _check_methods(parameters.get("formula"), parameters)
    try:
        for drafting in all_draftings():
            parameters = drafting.arguments_in_full(parameters)
    except ValueError as error:
        raise UsageError(str(error)) from None
    data = _table_parameters(parameters)
    of_study = _study_names() - {"positive"}  # tables have a parameter of that name too
    study = {to_camel(key): data.pop(key) for key in [*data] if to_camel(key) in of_study}
    return data, study


def _refuse_fields(parameters: Mapping[str, Any], data: str) -> None:
    if fields := sorted(parameters.keys() & FederatedJobSpec.model_fields.keys()):
        raise UsageError(f"{fields[0]} is a field of the job, not of its {data}; add .replace({fields[0]}=…)")


def check_arguments(arguments: Mapping[str, object]) -> None:
    """Raise `UsageError` if the formula is no text, or a keyword is no parameter of studies or tables."""
    formula = arguments["formula"]
    parameters = _without(arguments, "formula", "model", "privacy", "clients", "sites")
    _check_formula(formula, 'fit("ill ~ age", ["north.csv", "south.csv"])')
    _check_methods(formula, parameters)
    _check_names(parameters, _COMMON)


def check_project_arguments(arguments: Mapping[str, object], exception: object) -> None:
    """Raise `UsageError` for such slips in a call of `Project.fit`."""
    formula = arguments["formula"]
    parameters = _without(arguments, "formula", "model", "privacy")
    _check_formula(formula, 'fit("ill ~ age")')
    is_reason = isinstance(exception, str) and bool(exception.strip()) and len(exception) <= MAX_EXCEPTION
    if exception is not None and not is_reason:
        raise UsageError(f"exception must tell the stewards your reason; write up to {MAX_EXCEPTION} characters")
    for name in parameters:
        if name in _ONLY_FOR_FILES or name in FederatedJobSpec.model_fields:
            why = _ONLY_FOR_FILES.get(name, "the project sets the job's other fields")
            raise UsageError(f"a project's fit has no argument {name}, since {why}; omit it")
    _check_methods(formula, parameters)
    _check_names(parameters, _COMMON_IN_PROJECT)


def _without(arguments: Mapping[str, object], *names: str) -> dict[str, object]:
    return {name: value for name, value in arguments.items() if name not in names}


def _check_formula(formula: object, example: str) -> None:
    if formula is not None and not isinstance(formula, str):
        raise UsageError(f"the first argument must be the formula, but is a {type(formula).__name__}; write {example}")


def _check_methods(formula: object, parameters: Mapping[str, object]) -> None:
    """Raise `UsageError` if the arguments of a study ask for a method that does not exist, such as matching."""
    if formula is not None and (refusal := refusal_of_settings(parameters)):
        raise UsageError(refusal)


def _check_names(parameter_names: Iterable[str], common: Sequence[str]) -> None:
    known = {to_snake(name) for name in (*_study_names(), *field_names(DATA_SETS[TABLE]))}
    for name in parameter_names:
        if to_snake(name) not in known:
            raise UsageError(f"fit has no argument {name}; {_remedy(name, {*known, *common}, common)}")


def _remedy(name: str, known: Iterable[str], common: Sequence[str]) -> str:
    if name == "family":  # as in R's glm
        return 'the outcome chooses the model, and model="poisson" sets another'
    if name in FederatedJobSpec.model_fields:
        return f"to set this field of the job, use Job.from_tables(…).replace({name}=…).run()"
    if matches := get_close_matches(name, sorted(known), n=1, cutoff=0.75):
        return f"did you mean {matches[0]}?"
    return f"the usual ones are {', '.join(common)}"
