"""Decide whether a listed analysis covers the one that a job asks for. Everything here is pure.

Both are reduced to a *canonical form*, which has all that decides their sums, but neither spelling nor order, nor the
words for a report. A setting counts unless this module says otherwise. When in doubt, the answer is no, and a person
is asked.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from fedjob_protocol._federation.analyses import Analysis
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import has_words, spellings
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import UNUSABLE, Kind
from fedjob_workloads._studies.schemas.families import ORDINAL
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.tree import Node

_PRESENTATIONAL: Final = frozenset({"labels", "units"})
_OF_PLAN: Final = frozenset({"models", "describe", "derived"})
"""The first two are compared apart from any one model. Derived columns are written out wherever they are used."""
_COLUMN_LISTS: Final = ("ignore", "categorical", "numeric")


@dataclass(frozen=True)
class Sample:
    """What a project's document says about its table. Outside a project, nothing is known."""

    columns: Mapping[str, OfferedColumn] = field(default_factory=dict)
    """By key."""
    complete: frozenset[str] = frozenset()
    """The keys of the columns without missing values."""


def covers(listed: Analysis, asked: Analysis, sample: Sample) -> bool:
    """Return whether a job that asks for one analysis sends nothing that the listed one would not."""
    if listed.study and asked.study and not _covers_study(listed.study, asked.study, sample):
        return False
    has_more_rounds = (asked.rounds or 0) > (listed.rounds or asked.rounds or 0)
    if has_more_rounds and asked.grows:
        return False
    return _frame(listed, sample) == _frame(asked, sample)


def _covers_study(listed: StudyParameters, asked: StudyParameters, sample: Sample) -> bool:
    models = [_model_form(model) for model in listed.plan.values()]
    main, *further = (_model_form(model) for model in asked.plan.values())
    if further:  # a part of a plan would tell how many rows just these models use
        is_fitted = main == models[0] and set(further) == set(models[1:])
    else:
        is_fitted = main == models[0] or (main in models and not asked.has_dot and not listed.has_dot)
    return is_fitted and _covers_table_one(listed.selection(), asked.selection(), sample)


def _covers_table_one(listed: Selection, asked: Selection, sample: Sample) -> bool:
    """Compare what two main models describe. A further model has no Table 1, until it runs alone."""

    def rows_and_groups(model: Selection) -> tuple[object, ...]:
        required = {node.key for node in model.required if not _is_complete(node, sample)}
        settings = model.parameters
        outcome = (model.formula.outcome.key, set(map(value_key, settings.positive)))
        return required, _conditions(settings.subset), model.by and model.by.key, outcome

    is_described = {node.key for node in asked.variables} <= {node.key for node in listed.variables}
    return is_described and rows_and_groups(listed) == rows_and_groups(asked)


def _is_complete(variable: Node, sample: Sample) -> bool:
    return variable.kind == "Column" and variable.columns <= sample.complete


def _model_form(model: StudyParameters) -> str:
    """Return the canonical form of a resolved model."""
    form = model.model_dump(mode="json", exclude={*_PRESENTATIONAL, *_OF_PLAN})
    form |= {name: value.key for name in form if isinstance(value := getattr(model, name), Node)}
    form |= {name: model.variable(form[name]).key for name in ("by", "effect") if form[name]}
    form |= {name: sorted(map(value_key, form[name])) for name in ("positive", "competing")}
    form |= {name: _terms(tree) for name in ("formula", "propensity") if (tree := getattr(model, name))}
    form["subset"] = _conditions(model.subset)
    if model.model is None and model.formula.arguments[0].is_call("ordered"):  # a draft states it
        form["model"] = ORDINAL
    return _text(form)


def _terms(formula: Node) -> list[str]:
    """Return the outcome and the terms. They are sorted, unless their order matters as in ``a - b + c``."""
    outcome, right = formula.arguments
    terms = right.arguments if right.is_call("+") and len(right.arguments) > 1 else (right,)
    keys = [term.key for term in terms]
    has_order = any(term.kind == "Number" or term.is_call("-", "(") for term in terms)
    return [outcome.key, *(keys if has_order else sorted(keys))]


def _conditions(subset: Node | None) -> list[str]:
    """Return the conditions that a row has to meet."""
    if subset is None:
        return []
    if subset.is_call("&", "("):
        return sorted({key for part in subset.arguments for key in _conditions(part)})
    return [subset.key]


def _frame(analysis: Analysis, sample: Sample) -> str:
    """Return the canonical form of all but the study and the rounds."""
    parameters = analysis.parameters
    if analysis.is_built_in and (schema := MODELS.get(analysis.model)):
        parameters = schema.model_validate(parameters).model_dump(mode="json")
    table = _table_form(analysis.table, sample)
    privacy = {}
    if analysis.privacy:  # the policy or the project decides on masks
        privacy = analysis.privacy.model_dump(mode="json", exclude={"tls", "secure_aggregation"}, exclude_none=True)
        if _follow_from_sample(analysis.privacy.columns or (), analysis, table, sample):
            privacy.pop("columns", None)
    return _text([analysis.data, analysis.algorithm, analysis.model, parameters, table, privacy, analysis.other])


def _table_form(table: Mapping[str, Any], sample: Sample) -> dict[str, Any]:
    form = dict(table)
    form |= {name: sorted(set(map(name_key, form[name]))) for name in _COLUMN_LISTS if isinstance(form.get(name), list)}
    if isinstance(form.get("label"), str):  # a number is a position
        form["label"] = name_key(form["label"])
    if label := sample.columns.get(str(form.get("label"))):  # under masks, a draft says what the label is
        if not has_words(label):
            form["numeric"] = [key for key in form.get("numeric", ()) if key != form["label"]]
        if isinstance(classes := form.get("classes"), list) and _are_values_of(label, map(str, classes)):
            del form["classes"]
    return {name: value for name, value in form.items() if value not in (None, [])}


def _follow_from_sample(
    declared: tuple[DeclaredColumn, ...], analysis: Analysis, table: Mapping[str, Any], sample: Sample
) -> bool:
    """Return whether ``privacy.columns`` only repeats the project's document. Otherwise it could choose inputs."""
    available = {key for key in _inputs(sample) if key != table.get("label") and key not in table.get("ignore", ())}
    factors = {*table.get("categorical", ()), *map(name_key, table.get("reference", ()))}
    used = available
    if analysis.study:
        models = analysis.study.selections(available).values()
        used = {key for model in models for key in model.surveyed}
        factors.update(key for model in models for key in _factors(model))
    keys = {name_key(column.name) for column in declared}
    if not used & available <= keys <= used & sample.columns.keys():
        return False
    return all(_is_plain(column, sample.columns[name_key(column.name)], factors) for column in declared)


def _inputs(sample: Sample) -> Iterator[str]:
    """Yield the columns that a model can take as they are."""
    for key, column in sample.columns.items():
        if column.kind not in UNUSABLE and (not has_words(column) or len(column.categories or ()) > 1):
            yield key


def _factors(model: Selection) -> frozenset[str]:
    calls = (node for tree in model.variables for node in tree.walk() if node.is_call(*functions.FACTORS))
    return model.categorical | ({key for call in calls for key in call.columns} - model.plain)


def _is_plain(declared: DeclaredColumn, column: OfferedColumn, factors: set[str]) -> bool:
    if declared.model_dump(exclude={"name", "categories"}, exclude_none=True):
        return False
    if declared.categories is None:
        return not has_words(column)
    is_factor = column.kind is Kind.CATEGORY or name_key(column.name) in factors
    return is_factor and _are_values_of(column, declared.categories)


def _are_values_of(column: OfferedColumn, values: Any) -> bool:
    return spellings(values).keys() == spellings(column.categories).keys()


def _text(form: object) -> str:
    """Return JSON in which 30 and 30.0 are the same, but not 1 and true."""
    numbers_alike = json.loads(json.dumps(form, default=dict), parse_int=float)
    return json.dumps(numbers_alike, sort_keys=True)
