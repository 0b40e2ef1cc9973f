"""Refuse the usual slips in a call of `fedjob.fit`, in the words of that call and not of a manifest."""

from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from typing import Final

from pydantic.alias_generators import to_snake

from fedjob._errors import UsageError
from fedjob_operator._api.problems import field_names
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._federation.requests import MAX_EXCEPTION
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._tables.summary import TABLE
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.formula.unsupported import refusal_of_settings

_COMMON: Final = ("by", "subset", "model", "positive", "robust", "sites", "privacy", "clients", "dir")
_COMMON_IN_PROJECT: Final = ("by", "subset", "model", "positive", "describe", "exception", "timeout")
_ONLY_FOR_FILES: Final = {
    "tables": "a project has its own sample",
    "sites": "every analysis has all sites of its project",
    "clients": "every analysis has all sites of its project",
    "dir": "the hub keeps the report, and Report.save writes it to a file",
}


def check_arguments(formula: object, parameters: Mapping[str, object]) -> None:
    """Raise `UsageError` if the formula is no text, or a keyword is no parameter of studies or tables."""
    if formula is not None and not isinstance(formula, str):
        example = 'fit("ill ~ age", ["north.csv", "south.csv"])'
        raise UsageError(f"the first argument must be the formula, but is a {type(formula).__name__}; write {example}")
    check_methods(formula, parameters)
    _check_names(parameters, _COMMON)


def check_project_arguments(formula: object, parameters: Mapping[str, object], exception: object) -> None:
    """Raise `UsageError` for such slips in a call of `Project.fit`."""
    if formula is not None and not isinstance(formula, str):
        example = 'fit("ill ~ age")'
        raise UsageError(f"the first argument must be the formula, but is a {type(formula).__name__}; write {example}")
    is_reason = isinstance(exception, str) and bool(exception.strip()) and len(exception) <= MAX_EXCEPTION
    if exception is not None and not is_reason:
        raise UsageError(f"exception must tell the stewards your reason; write up to {MAX_EXCEPTION} characters")
    for name in parameters:
        if name in _ONLY_FOR_FILES or name in FederatedJobSpec.model_fields:
            why = _ONLY_FOR_FILES.get(name, "the project sets the job's other fields")
            raise UsageError(f"a project's fit has no argument {name}, since {why}; omit it")
    check_methods(formula, parameters)
    _check_names(parameters, _COMMON_IN_PROJECT)


def check_methods(formula: object, parameters: Mapping[str, object]) -> None:
    """Raise `UsageError` if the arguments of a study ask for a method that does not exist, such as matching."""
    if formula is not None and (refusal := refusal_of_settings(parameters)):
        raise UsageError(refusal)


def _check_names(parameter_names: Iterable[str], common: Sequence[str]) -> None:
    known = {to_snake(name) for name in (*field_names(StudyParameters), *field_names(DATA_SETS[TABLE]))}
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
