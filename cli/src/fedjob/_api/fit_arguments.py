"""Refuse the usual slips in a call of `fedjob.fit`, in the words of that call and not of a manifest."""

from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

from pydantic.alias_generators import to_snake

from fedjob._errors import UsageError
from fedjob_operator._api.problems import field_names
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol._tables.summary import TABLE

_COMMON: Final = ("by", "subset", "model", "positive", "robust", "sites", "privacy", "clients", "dir")


def check_arguments(formula: object, parameter_names: Iterable[str]) -> None:
    """Raise `UsageError` if the formula is no text, or a keyword is no parameter of studies or tables."""
    if formula is not None and not isinstance(formula, str):
        example = 'fit("ill ~ age", ["north.csv", "south.csv"])'
        raise UsageError(f"the first argument must be the formula, but is a {type(formula).__name__}; write {example}")
    known = {to_snake(name) for name in (*field_names(StudyParameters), *field_names(DATA_SETS[TABLE]))}
    for name in parameter_names:
        if to_snake(name) not in known:
            raise UsageError(f"fit has no argument {name}; {_remedy(name, {*known, *_COMMON})}")


def _remedy(name: str, known: Iterable[str]) -> str:
    if name == "family":  # as in R's glm
        return 'the outcome chooses the model, and model="poisson" sets another'
    if name in FederatedJobSpec.model_fields:
        return f"to set this field of the job, use Job.from_tables(…).replace({name}=…).run()"
    if matches := get_close_matches(name, sorted(known), n=1, cutoff=0.75):
        return f"did you mean {matches[0]}?"
    return f"the usual ones are {', '.join(_COMMON)}"
