"""Join what the models of a plan have found about their outcomes, so that no subgroup decides alone.

With the status 1 for alive and 2 for dead, a subgroup without deaths has only the code 1. The main model has seen both,
so the event stays 2. A model's view has the totals of its census, which all models of a plan take in the same round.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace

from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.outcome import PlanOutcome, selects_by_outcome
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._tables.formula.tree import FormulaError


def plan_outcomes(views: Mapping[str, View]) -> dict[str, PlanOutcome]:
    """Return each model's outcome over the whole plan, given the views of the single models in their order."""
    alone = dict(_known_outcomes(views))
    outcomes = {}
    for name in alone:
        view = views[name]
        sharing = [other for other in alone if views[other].formula.outcome.key == view.formula.outcome.key]
        if name == MAIN and view.formula.time is None and not view.parameters.positive:
            sharing = [MAIN]  # a further model must not change the kind of the main one
        outcome = PlanOutcome(
            values=frozenset(value for other in sharing for value in alone[other].values),
            is_worded=any(alone[other].is_worded for other in sharing),
            has_whole_file=any(alone[other].has_whole_file for other in sharing),
        )
        if MAIN in sharing:
            outcome = replace(outcome, is_logistic=name != MAIN and _is_taken_for_events(views[MAIN]))
        else:
            earlier = None if name == sharing[0] else views[sharing[0]].parameters
            outcome = replace(outcome, earlier=earlier, is_beside_counts=MAIN in alone and _has_counts(views[MAIN]))
        outcomes[name] = outcome
    return outcomes


def _known_outcomes(views: Mapping[str, View]) -> Iterator[tuple[str, PlanOutcome]]:
    for name, view in views.items():
        with suppress(FormulaError):  # the model fails with it by itself
            yield name, view.plan_outcome


def _is_taken_for_events(view: View) -> bool:
    is_guessed = view.parameters.model is None and view.formula.time is None
    return is_guessed and view.codes == {NO, YES} and not selects_by_outcome(view.selection)


def _has_counts(view: View) -> bool:
    """Return whether a model is one of counts. A project does not tell whether other outcomes have whole numbers."""
    return view.parameters.family.is_count and view.codes != {NO, YES} and not view.clearance
