"""Turn an expression in ``by``, such as ``age >= 50``, into a derived column.

In a manifest ``by`` is always a name, since a file may have a column called ``age>65``. Only somebody who knows the
columns can tell the two apart.
"""

from collections.abc import Callable, Mapping
from copy import deepcopy
from itertools import count
from typing import Any

from pydantic import TypeAdapter, ValidationError

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.schemas.derived import Derived
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.derived import resolved
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import DerivedColumn, FormulaError


def named_groups(settings: Mapping[str, Any], is_column: Callable[[str], bool]) -> tuple[dict[str, Any], list[str]]:
    """Return a study's settings with a name in each ``by``, and notes; raise `FormulaError`."""
    study = deepcopy(as_in_manifest(settings))
    notes = []
    for model in models_with_expression(study):
        text = model["by"]
        try:
            derived: Derived = TypeAdapter(Derived).validate_python(study.get("derived") or ())
        except ValidationError:
            break  # the check of the study words this error
        if any(name_key(each.alias) == name_key(text) for each in derived) or is_column(text):
            continue
        model["by"] = _existing_name(text, derived) or _define(study, text, derived)
        notes.append(f"{text} is not a column at every site, so it is computed, as the derived column {model['by']}")
    return study, notes


def models_with_expression(study: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the settings of the models whose ``by`` could be an expression."""
    further = study.get("models")
    models = [study, *further] if isinstance(further, list) else [study]
    return [model for model in models if isinstance(model, dict) and _forms_groups(model.get("by"))]


def _forms_groups(text: object) -> bool:
    """Return true for ``age >= 50``, and false for ``Arm (ITT)`` or ``treat-arm``."""
    if not isinstance(text, str):
        return False
    try:
        tree = parse(text)
    except FormulaError:
        return False
    return tree.is_call("I") or functions.unwrapped(tree).is_call(*functions.WITH_LEVELS, "ifelse")


def _existing_name(text: str, derived: tuple[DerivedColumn, ...]) -> str | None:
    try:
        tree = resolved(parse(text), derived)
        functions.check(tree)
    except FormulaError as error:
        raise FormulaError(f"by: {error}") from None
    key = functions.as_variable(tree).key
    return next((each.alias for each in derived if each.key == key), None)


def _define(study: dict[str, Any], text: str, derived: tuple[DerivedColumn, ...]) -> str:
    """Add a derived column, which the report calls by its expression; return its name."""
    taken = {name_key(each.alias) for each in derived}
    names = (f"by_{number}" for number in count(1))
    name = next(name for name in names if name_key(name) not in taken)
    study["derived"] = [*(study.get("derived") or ()), {"name": name, "expression": text}]
    labels = study.get("labels") or {}
    if isinstance(labels, Mapping):
        study["labels"] = {name: parse(text).text, **labels}
    return name
