"""Compare studies with the listed ones, and write them as entries of a list. Everything here is pure.

A model's *canonical form* has all that decides its sums, but neither spelling nor order, nor the words for a report. A
setting counts unless this module says otherwise.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._federation.analyses import validated
from fedjob_protocol._federation.workload import ListedStudy, Sample, WorkloadAnalyses
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_workloads._studies.design.factors import declared_factors
from fedjob_workloads._studies.schemas.families import ORDINAL
from fedjob_workloads._studies.schemas.groups import named_groups
from fedjob_workloads._studies.schemas.needed import needed_columns
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.listing.covering import canonical_text
from fedjob_workloads._tables.listing.derived import with_derived

_PRESENTATIONAL: Final = frozenset({"labels", "units"})
_OF_PLAN: Final = frozenset({"models", "describe", "derived"})
"""The first two are compared apart from any one model. Derived columns are written out wherever they are used."""


@dataclass(frozen=True)
class ComparedStudy(ListedStudy):
    """A study in a list, or in a job that is compared with one."""

    parameters: StudyParameters

    @override
    def stated(self) -> dict[str, Any]:
        return dict(_as_text(self.parameters.for_sites()))

    @override
    def for_sites(self) -> dict[str, Any]:
        return dict(self.parameters.for_sites())

    @override
    def covers(self, asked: ListedStudy, sample: Sample) -> bool:
        return isinstance(asked, ComparedStudy) and _covers_study(self.parameters, asked.parameters, sample)

    @override
    def columns(self) -> set[str]:
        return {key for model in self.parameters.selections().values() for key in model.read | model.grouping}

    @override
    def inputs(self, available: Collection[str]) -> tuple[set[str], set[str]]:
        models = self.parameters.selections(available).values()
        surveyed = {key for model in models for key in model.surveyed}
        return surveyed, {key for model in models for key in declared_factors(model)}

    @override
    def required(self, available: Collection[str]) -> list[frozenset[str]]:
        return [frozenset(needed_columns(model)) for model in self.parameters.selections(available).values()]

    @override
    def with_site_estimates(self) -> ListedStudy:
        return ComparedStudy(StudyParameters.model_validate(self.parameters.for_sites() | {"siteEstimates": True}))


class StudyAnalyses(WorkloadAnalyses):
    """The part ``analyses`` of studies."""

    @override
    def study(self, parameters: Mapping[str, Any]) -> ListedStudy:
        return ComparedStudy(StudyParameters.model_validate(parameters))

    @override
    def listed_study(
        self, settings: Mapping[str, Any], columns: Collection[str] | None, derived: Mapping[str, str]
    ) -> ListedStudy:
        settings = as_in_manifest(with_derived(settings, derived))
        if columns is not None:
            settings, _ = named_groups(settings, lambda name: name_key(name) in map(name_key, columns))
        return ComparedStudy(validated(StudyParameters, settings))


ANALYSES: Final = StudyAnalyses()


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
    return canonical_text(form)


def _terms(formula: Node) -> list[str]:
    """Return the outcome and the terms. They are sorted, unless their order matters as in ``a - b + c``."""
    outcome, right = formula.arguments
    terms = right.arguments if right.is_call("+") and len(right.arguments) > 1 else (right,)
    keys = [term.key for term in terms]
    has_order = any(term.kind == "Number" or term.is_call("-", "(") for term in terms)
    return [outcome.key, *(keys if has_order else sorted(keys))]


def _conditions(subset: Node | None) -> list[str]:
    """Return the conditions that a row has to meet."""
    return sorted({condition.key for condition in functions.joined_conditions(subset)})


def _as_text(sent: Any) -> Any:
    """Return a study's JSON with a text in place of each tree, and without the empty lists of its further models."""
    if isinstance(sent, list):
        return list(map(_as_text, sent))
    if not isinstance(sent, dict):
        return sent
    if isinstance(sent.get("kind"), str):
        return Node.model_validate(sent).text
    return {name: _as_text(value) for name, value in sent.items() if (name, value) != ("without", [])}
