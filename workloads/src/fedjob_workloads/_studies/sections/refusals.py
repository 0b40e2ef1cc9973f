"""Refuse a model whose census leaves open what the user means, before anything is fitted.

Each refusal names the setting that settles it. It ends a whole plan, since the plan has to be corrected.
"""

import re
from collections.abc import Iterator
from typing import Final

from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._studies.design.formula_problems import formula_problems
from fedjob_workloads._studies.design.guesses import guess_problems
from fedjob_workloads._studies.design.outcome import has_no_stated_order
from fedjob_workloads._studies.rounds.census import withheld_gaps
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.survey.events import event_problems
from fedjob_workloads._tables.survey.rules import has_many_gaps

_CONTROL: Final = re.compile(r"(placebo|control|untreated|unexposed|usual|standard|sham|never|none|no|not|non)\b.*")


class UnsettledError(FormulaError):
    """The settings of a model do not say what is meant."""


def check_settled(view: View) -> None:
    """Raise `UnsettledError` with the first reason to refuse a model that has rows."""
    for problem in _problems(view):
        raise UnsettledError(problem)


def _problems(view: View) -> Iterator[str]:
    yield from formula_problems(view.selection)
    if not view.clearance:  # in a project, a word may be common only at all sites together
        yield from unknown_words(view)
    yield from _empty_events(view)
    yield from _empty_intervals(view)
    yield from _event_problems(view)
    yield from guess_problems(view.selection, view.outcome, view.codes, view.plan_outcome)
    yield from _treated_controls(view)
    if view.is_clustered and not view.formula.cluster:
        yield from _unsupported_clusters(view)


def unknown_words(view: View) -> Iterator[str]:
    """Describe each test such as ``arm == "plcebo"``."""
    for (node, word), is_common in zip(view.census.words, view.counts["words"], strict=True):
        if not is_common:
            problem = f"{node.text} is compared with {word!r}, which is no common value at any site"
            yield f"{problem}; check its spelling, or remove it"


def _empty_events(view: View) -> Iterator[str]:
    formula = view.formula
    if not formula.time or formula.time in withheld_gaps(view.selection, view.clearance):
        return
    _offered, eligible, _analysed = view.counts["rows"]
    if has_many_gaps(view.gaps.get(formula.outcome.key, 0) - view.gaps.get(formula.time.key, 0), eligible):
        name = formula.outcome.text
        problem = f"{name} is missing in many rows that have a time, which may be the censored ones"
        remedy = 'if so, give them a value in data.parameters.recode, as with values: {"": censored, NA: censored}'
        yield f"{problem}; {remedy}; to leave them out, use the subset !is.na({name})"


def _empty_intervals(view: View) -> Iterator[str]:
    """Refuse rows that end when they start. R drops them, and with them every death on the day of entry."""
    formula = view.formula
    if not formula.start or not formula.time:
        return
    _missing, undefined = view.counts["gaps"]
    if any(rows for node, rows in zip(view.selection.required, undefined, strict=True) if node == formula.time):
        start = formula.start.text
        stop = formula.time.text
        problem = f"{stop} is not after {start} in some rows, whose events would be lost"
        remedy = f"to count them, give them a short time, as with pmax({stop}, {start} + 0.5) in place of {stop}"
        yield f"{problem}; {remedy}; to leave them out, use the subset {stop} > {start}"


def _event_problems(view: View) -> Iterator[str]:
    outcome = view.outcome
    if not outcome.events:
        return
    competing = set(map(value_key, view.parameters.competing))
    others = [level for level in outcome.levels if level not in outcome.events and value_key(level) not in competing]
    column = source_column(outcome.variable)  # None for an expression such as status == 2
    is_convention = view.formula.time is not None and outcome.events == ("2",)  # R's Surv() with the codes 1 and 2
    is_ordered = column is None or column in view.census.referenced or not has_no_stated_order(outcome.variable)
    is_stated = bool(view.parameters.positive) or is_convention or is_ordered
    name = label((outcome.variable,))
    yield from event_problems(name, outcome.events, others, is_stated=is_stated, parameters="strategy.parameters")


def _treated_controls(view: View) -> Iterator[str]:
    model = view.selection.treatment_model
    if model is None or view.parameters.estimand != "ATT" or source_column(model.outcome) in view.census.referenced:
        return
    *_, treated = view.levels(model.outcome)
    if _CONTROL.fullmatch(treated.replace("_", " ")):
        problem = f"{model.outcome.text}={treated} would count as treated, and ATT as the effect in these patients"
        yield f"{problem}; name the value of the untreated in data.parameters.reference"


def _unsupported_clusters(view: View) -> Iterator[str]:
    problem = "by data.parameters.group, patients have several rows"
    remedy = "or select one row of each with a subset"
    is_pooled = view.clearance is not None and view.clearance.is_pooled
    if is_pooled:  # the sites have not judged any sums by patient
        ways = "robust=True in fit, or `robust: true` in an entry of the project's analyses"
        yield f"{problem}, so the errors have to be clustered; ask for that with {ways}"
    elif view.formula.has_random_intercept:
        yield f"{problem}, but (1 | .site) has no clustered errors; use strata(.site), {remedy}"
    elif view.parameters.validation:
        yield f"{problem}, but validation needs one row for each; remove it, {remedy}"
