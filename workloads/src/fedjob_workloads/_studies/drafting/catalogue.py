"""Draft a study for a federation, for ``fedjob init --federation --formula`` and `Federation.job`.

No file can be read. The draft relies on the catalogue, in which each site lists its columns with their common values. A
comparison holds the manifest against them, and is made anew when the manifest's columns change. Notes tell the user
which model and event the study will choose, where the catalogue shows that.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from fedjob._errors import DataError
from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.findings import MAX_NAMED
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._observer import option
from fedjob_operator._api.resolve import is_secure
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.offered_values import all_values, spellings
from fedjob_protocol._federation.requested_analysis import MAX_ROUNDS
from fedjob_protocol._federation.units import OUTCOME, listed_keys, offered_columns, used_columns
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.consent.rules import withholds_curves
from fedjob_workloads._studies.design.outcome import PlanOutcome, outcome_of
from fedjob_workloads._studies.drafting.declarations import needed_declarations
from fedjob_workloads._studies.drafting.document import formula_document
from fedjob_workloads._studies.drafting.groups import with_named_groups
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._tables.catalogue.offered_values import is_textual
from fedjob_workloads._tables.drafting.federation.table_draft import (
    declare_columns,
    finished_draft,
    ignore_partial_columns,
    unknown_values_error,
    with_sites,
)
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.survey.events import event_problems

_PARAMETERS: Final = "strategy.parameters"


def draft_study(request: TablesRequest, source: CatalogueSource) -> FederationDraft:
    """Draft the study; raise `FedjobError` if the sites would not run it."""
    request, group = with_sites(request, source)
    offered = offered_columns({site: offer for site, offer in source.offers.items() if offer}, request.data)
    request, by_notes = with_named_groups(request, lambda name: name_key(name) in offered)
    document, formula_notes, _ = formula_document(request, group.size)
    if source.project:
        document["spec"]["rounds"] = min(document["spec"]["rounds"], MAX_ROUNDS)
    notes = [*group.notes, *by_notes, *formula_notes]
    job = check_document(document)
    study = StudyParameters.model_validate(job.spec.strategy.parameters)

    comparison = CatalogueComparison(job, source.offers)
    named_in_study = frozenset(key for each in study.selections().values() for key in each.read | each.grouping)
    notes += ignore_partial_columns(document["spec"], comparison, named=named_in_study)  # which only some sites have

    comparison = CatalogueComparison(check_document(document), source.offers)
    comparison.check_columns()
    notes += _plan_notes(study, comparison)
    if is_secure(job.spec):
        notes += declare_columns(document["spec"], _declarations(study, comparison))
    draft = finished_draft(document, source.offers, notes)
    return replace(draft, warnings=(*draft.warnings, *_curve_warnings(study, comparison)))


def _plan_notes(study: StudyParameters, comparison: CatalogueComparison) -> list[str]:
    """Return the notes on each model's outcome, without repeating those of an earlier model."""
    notes: dict[str, str] = {}
    for name, model in study.plan.items():
        try:
            lines = _outcome_notes(model, comparison)
        except FormulaError as error:
            raise DataError(in_model(name, str(error))) from None
        for line in lines:
            notes.setdefault(line, in_model(name, line))
    return list(notes.values())


def _outcome_notes(study: StudyParameters, comparison: CatalogueComparison) -> list[str]:
    """Choose model and event as the study's first round will, if the catalogue has the values of the outcome."""
    selection = study.selection()
    variable = selection.formula.outcome
    may_be_reordered = "reference" in comparison.config.data.parameters
    if variable.kind != "Column" or may_be_reordered:
        return []
    key = name_key(variable.name)
    column = comparison.columns.get(key, {})
    values = spellings(all_values(column))
    if len(values) < 2 or not all(offered.categories for offered in column.values()):
        return []
    if study.subset and len(values) > 2:  # the subset may leave only two of them
        return []
    is_made_categorical = key in listed_keys(comparison.config, "categorical") or key not in selection.plain
    is_factor = is_textual(column) or is_made_categorical
    levels = tuple(values) if is_factor else None
    # Among numbers, only 0, 1 and 2 can code an event.
    codes = list(values) if set(values) <= {"0", "1", "2"} else ["other"]
    outcome = outcome_of(selection, levels, codes, PlanOutcome(has_whole_file=True))
    events = shortened([values[level] for level in outcome.events], 8)
    if not events:
        return []
    if len(values) == 2 and not study.positive:  # the study would fail only after every site has approved it
        others = [level for level in values if level not in outcome.events]
        problems = event_problems(variable.text, outcome.events, others, is_stated=False, parameters=_PARAMETERS)
        for problem in problems:
            raise DataError(problem)
    choice = f"the model is {outcome.model}, and the event is {variable.text} = {events}"
    return [f"{choice}; {option('--positive')} sets another"]


def _declarations(study: StudyParameters, comparison: CatalogueComparison) -> Iterator[dict[str, Any]]:
    """Yield the entry of ``privacy.columns`` for each column that the study uses."""
    config = comparison.config
    columns = comparison.columns
    columns_of_dot = used_columns(config, columns) - listed_keys(config, *OUTCOME)  # as in y ~ .
    selections = study.selections(columns_of_dot).values()
    for entry in needed_declarations(selections, config, columns).values():
        if entry.get("categories") == []:
            raise unknown_values_error(entry["name"])
        yield entry


def _curve_warnings(study: StudyParameters, comparison: CatalogueComparison) -> list[str]:
    models = study.plan.values()
    sites = [
        site for site, offer in comparison.offers.items() if any(withholds_curves(model, offer) for model in models)
    ]
    if not sites:
        return []
    problem = f"{shortened(sites, MAX_NAMED)}: exact event times are not allowed, so there will be no survival curves"
    remedy = f"set {option('--time-grid')} so wide that each site has five events in an average step"
    return [f"{problem}; {remedy}, or ask for statistics.allowEventTimes"]
