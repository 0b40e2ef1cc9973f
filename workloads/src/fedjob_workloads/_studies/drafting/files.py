"""Draft a study from tables on this machine, for ``fedjob init --table --formula`` and `Job.from_tables`.

A *rehearsal* reads the files as the job would. It includes the *census*, a study's first round, which counts the rows
and chooses the model and the event. The draft's notes tell the user these results before the job runs.

The rehearsal's *survey* has each site's summary of its columns. A private job gets no such summaries, so its manifest
has to *declare* the columns and their values.
"""

from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from fedjob._errors import DataError
from fedjob._manifest.reading import check_document
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Kind, Sign, TableSurvey
from fedjob_workloads._studies.drafting.document import formula_document
from fedjob_workloads._studies.drafting.groups import with_named_groups
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.schemas.result import StudyResult, study_result_in
from fedjob_workloads._tables.drafting.declared_columns import (
    DECLARED_NOTE,
    level_names,
    rare_value_notes,
    surveyed_values,
)
from fedjob_workloads._tables.drafting.document import check_privacy
from fedjob_workloads._tables.drafting.rehearsal import rehearse, with_workload_errors, without_privacy
from fedjob_workloads._tables.drafting.request import Draft, TablesRequest
from fedjob_workloads._tables.formula.tree import column as column_node
from fedjob_workloads._tables.survey.columns import by_column, level_rows

_NO_VALUE: Final = "(no value)"
"""The only category of a column whose models have no rows. A manifest has to list one."""


def draft_study(request: TablesRequest) -> Draft:
    """Draft the study; raise `FedjobError` if its options are wrong, or a table cannot be read."""
    request, by_notes = with_named_groups(request, cache(partial(_has_column, request)))
    document, notes, study = formula_document(request, len(request.tables))
    job = check_document(document)
    privacy = client_privacy(job.spec)
    has_declared_columns = privacy is not None and bool(privacy.columns)
    rehearsal = rehearse(job if has_declared_columns else without_privacy(job), request.folder)
    if privacy and not rehearsal.survey.errors:
        if not has_declared_columns:
            notes += _declare_columns(document["spec"], rehearsal.survey, is_plan=bool(study.models))
        check_privacy(document)
        rehearsal = with_workload_errors(job, rehearsal)  # such as too few sites with rows for secure aggregation
    if census := study_result_in([rehearsal.census]):
        notes = [*_census_notes(study, census, rehearsal.survey), *notes]
    return Draft(document, rehearsal, (*notes, *by_notes), is_private=privacy is not None)


def _has_column(request: TablesRequest, name: str) -> bool:
    """Return whether all files have a column, by rehearsing a study of it alone."""
    overrides = [override for override in request.overrides if "strategy" not in override.partition("=")[0]]
    alone = replace(request, study={"formula": f"{column_node(name).text} ~ 1"}, model=None, overrides=overrides)
    document, _, _ = formula_document(alone, len(request.tables))
    try:
        errors = rehearse(without_privacy(check_document(document)), request.folder).survey.errors
    except DataError as error:  # the study's own rehearsal reports any other fault
        errors = (str(error),)
    return not any(f"has no column {name_key(name)!r}" in line for line in errors)


def _census_notes(study: StudyParameters, census: StudyResult, survey: TableSurvey) -> list[str]:
    """Describe the main model, and each further one where it differs. The survey warns of those that cannot run."""

    def notes_on(model: StudyParameters, result: StudyResult) -> list[str]:
        return [_model_note(model, result), *_outcome_notes(model, result, survey), _rows_note(result)]

    main_notes = [] if census.failure else notes_on(study, census)
    notes = list(main_notes)
    for further in census.models or ():
        if further.result:
            own_notes = notes_on(study.plan[further.name], further.result)
            notes += [in_model(further.name, note) for note in own_notes if note not in main_notes]
    return notes


def _declare_columns(spec: dict[str, Any], survey: TableSurvey, *, is_plan: bool) -> list[str]:
    """List in ``privacy.columns`` each column that the study uses, with all its values; return notes."""
    notes = [DECLARED_NOTE]
    declared: list[dict[str, Any]] = []
    for key, column in by_column(survey.sites).items():
        summaries = column.values()
        kinds = {summary.kind for summary in summaries}
        is_unused = all(Sign.UNUSED in (summary.signs or ()) for summary in summaries)  # empty at every site
        is_unusable = bool(kinds & UNUSABLE)  # dates, identifiers or free text at some site
        if is_unusable or is_unused:
            continue
        name = next((summary.name for summary in summaries if name_key(summary.name) == key), key)
        if Kind.CATEGORY not in kinds:
            declared.append({"name": name})
            continue
        if is_plan and not level_rows(summaries):  # an empty model must not cost the others
            declared.append({"name": name, "categories": [_NO_VALUE]})
            notes.append(f"column {name!r} has no value in the rows of its models, so privacy.columns lists none")
            continue
        if not level_rows(summaries):
            raise DataError(f"column {name!r} has no value in the rows that are analysed; leave it out of the study")
        declared.append({"name": name, "categories": surveyed_values(column)})
        notes += rare_value_notes(name, column)
    spec["privacy"]["columns"] = declared
    return notes


def _model_note(study: StudyParameters, census: StudyResult) -> str:
    if study.model or family_traits(census.model).has_baseline_hazard:
        return f"the model is {study.model or census.model}"
    if census.events:
        reason = "is an event"
    elif family_traits(census.model).has_thresholds:
        reason = "has an order"
    else:
        reason = "has numbers"
    return f"the model is {census.model}, as {census.outcome.variable} {reason}; {option('--model')} sets another"


def _outcome_notes(study: StudyParameters, census: StudyResult, survey: TableSurvey) -> list[str]:
    """Say how the outcome is coded: the order of its values, or those that count as the event."""
    outcome = census.outcome.variable
    names = _outcome_level_names(census, survey)
    events = [names.get(key, key) for key in census.events]
    others = [names.get(key, key) for key in census.other_levels]
    if family_traits(census.model).has_thresholds:
        return [f"the order of {outcome} is {shortened(others, 12, ' < ')}"]
    if not events:
        return []
    if events == ["TRUE"] and census.outcome.column is None:  # a condition, such as I(crp > 5)
        return [f"the event is {outcome}"]
    note = f"the event is {outcome} = {shortened(events, 8)}"
    if others:
        note += f", against {shortened(others, 8)}"
    is_guessed = not study.positive and study.selection().formula.outcome.kind == "Column"
    if is_guessed:
        note += f"; {option('--positive')} sets another"
    return [note]


def _outcome_level_names(census: StudyResult, survey: TableSurvey) -> dict[str, str]:
    column = by_column(survey.sites).get(census.outcome.column or "")
    if not column:
        return {}
    is_numeric = all(summary.kind is not Kind.CATEGORY for summary in column.values())
    if is_numeric and set(census.other_levels) == {NO}:
        return {NO: "0 (no)", YES: "1 (yes)"}  # a site reads these words as numbers, so the file may have either
    return level_names(column)


def _rows_note(census: StudyResult) -> str:
    flow = census.flow  # the numbers of rows: offered by the sites, eligible by the subset, and analysed
    losses = []
    if outside := flow.offered - flow.eligible:
        losses.append(f"{outside} outside the subset")
    if incomplete := flow.eligible - flow.analysed:
        losses.append(f"{incomplete} with a missing value in {shortened(list(flow.missing), 5)}")
    if not losses:
        return f"all {flow.analysed} rows are analysed"
    return f"{flow.analysed} of {flow.offered} rows are analysed; left out: {', and '.join(losses)}"
