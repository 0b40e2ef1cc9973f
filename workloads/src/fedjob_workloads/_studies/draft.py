"""The choices that drafting makes for a formula, and what its census has found."""

from collections.abc import Iterator

from fedjob._manifest.rehearsal import Rehearsal
from fedjob._observer import option
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._schemas.study_parameters import COX, ORDINAL, StudyParameters
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.summary import NO, YES, Kind
from fedjob_workloads._studies.regression.heterogeneity import is_plain


def has_single_effect(study: StudyParameters) -> bool:
    """Return whether ``by`` is a main effect and in no other term, so that sites can be compared by its effect."""
    if (by := study.selection().by) is None:
        return False
    terms = [term for term in study.selection(by.columns).formula.terms if any(by.columns & at.columns for at in term)]
    variables = [variable for term in terms for variable in term]
    return len(variables) == 1 and (variables[0].key == by.key or (is_plain(by) and is_plain(variables[0])))


def has_ordered_outcome(study: StudyParameters) -> bool:
    """Return whether the formula itself asks for an ordinal model."""
    formula = study.selection().formula
    return formula.time is None and formula.outcome.is_call("ordered")


def census_notes(study: StudyParameters, found: Rehearsal) -> Iterator[str]:
    """Yield the model, the coding of its outcome, and the flow of rows."""
    if (census := found.census) is None:
        return
    outcome = census.outcome.variable
    if study.model or census.model == COX:
        yield f"the model is {census.model}"
    else:
        reason = "is an event" if census.events else "has an order" if census.model == ORDINAL else "has numbers"
        yield f"the model is {census.model}, as {outcome} {reason}; {option('--model')} sets another"
    parts = by_column(found.survey.sites).get(census.outcome.column or "", {}).values()
    names = {level.key: level.name for part in reversed([*parts]) for level in part.levels}
    if parts and all(part.kind is not Kind.CATEGORY for part in parts) and {*census.other_levels} == {NO}:
        names = {NO: "0 (no)", YES: "1 (yes)"}  # the reader takes these words as numbers
    events, others = ([names.get(key, key) for key in keys] for keys in (census.events, census.other_levels))
    if census.model == ORDINAL:
        yield f"the order of {outcome} is {shortened(others, 12, ' < ')}"
    elif events == ["TRUE"] and census.outcome.column is None:
        yield f"the event is {outcome}"
    elif events:
        against = f", against {shortened(others, 8)}" if others else ""
        is_guessed = not study.positive and study.selection().formula.outcome.kind == "Column"
        remedy = f"; {option('--positive')} sets another" if is_guessed else ""
        yield f"the event is {outcome} = {shortened(events, 8)}{against}{remedy}"
    yield _rows(census)


def _rows(census: StudyResult) -> str:
    flow = census.flow
    lost = {
        "outside the subset": flow.offered - flow.eligible,
        f"with a gap in {shortened([*flow.missing], 5)}": flow.eligible - flow.analysed,
    }
    if causes := ", and ".join(f"{rows} {cause}" for cause, rows in lost.items() if rows):
        return f"{flow.analysed} of {flow.offered} rows are analysed; left out: {causes}"
    return f"all {flow.analysed} rows are analysed"
